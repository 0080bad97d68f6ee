//! What a project shows of the content that others have put below its prefix.

use roadstead_cluster::resources::{has_repositories, is_within};
use roadstead_config::resources::visibility_name;
use roadstead_proto::rpc::resources::{Kind, Project, Visibility};

use crate::plan::removal::outer_names;
use crate::{Context, ResourceError};

/// Checks a project that is new, or becomes more visible.
pub(crate) fn check(
    context: &Context<'_>,
    name: &str,
    current: Option<&Project>,
    project: &Project,
) -> Result<(), ResourceError> {
    let (visibility, metadata) = (project.visibility(), &context.resources.metadata);
    let audience = visibility_name(visibility);
    if current.is_none() && metadata.read_local(|view| has_repositories(view, name))? {
        context.warn(format!(
            "project {name} takes over existing repositories, which are now {audience} and open to \
             its members"
        ));
    }
    let nearest = current.or_else(|| outer_names(name).find_map(|it| context.snapshot.project(it)));
    if visibility <= nearest.map_or(Visibility::Private, Project::visibility) {
        return Ok(());
    }
    let in_files = context.in_files.keys().filter(|it| it.0 == Kind::Upstream);
    let stored = context.snapshot.all(Kind::Upstream).map(|it| it.name());
    let mut upstreams = stored.chain(in_files.map(|it| it.1.as_str()));
    let Some(upstream) = upstreams.find(|it| is_within(it, name) || is_within(name, it)) else {
        return Ok(());
    };
    // An administrator chose the upstream's account, and who may pull with it.
    let effect =
        format!("what upstream {upstream} can pull becomes {audience} with project {name}");
    if !context.is_admin() {
        return Err(ResourceError::Forbidden(format!(
            "{effect}; ask an administrator to change the visibility"
        )));
    }
    context.warn(effect);
    Ok(())
}
