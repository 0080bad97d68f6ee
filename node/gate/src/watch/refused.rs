//! Finds the images that are in use, and that the gate refuses.

use std::collections::{BTreeMap, BTreeSet};

use roadstead_base::conditions::catalog::IN_USE_REFUSED;
use roadstead_base::conditions::{CLUSTER, Found};
use roadstead_base::error::RegistryError;
use roadstead_cluster::metadata::events::notices;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::ViewExt;
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::{in_use, scans};
use roadstead_proto::rpc::state::{InUseImage, Notice};
use roadstead_proto::{Reference, RepositoryName};

use super::some_of;
use crate::{Admission, Gate};

/// The workloads of each source, and whether each names the image's repository. A project must not
/// learn the others, which may be those of another project.
type Users = BTreeMap<String, BTreeMap<String, bool>>;

/// Lists the sources with their workloads.
fn describe(users: &Users, only_own: bool) -> String {
    some_of(users.iter().map(|(source, workloads)| {
        let shown = workloads.iter().filter(|(_, is_own)| **is_own || !only_own);
        let names = Vec::from_iter(shown.map(|(name, _)| name.clone()));
        if names.is_empty() {
            return source.clone();
        }
        format!("{source} ({})", some_of(names.into_iter()))
    }))
}

pub(super) struct InUse {
    repository: String,
    digest: String,
    users: Users,
}

/// Returns whether the workloads pull an image from this repository, as far as the report says.
/// Otherwise a digest that runs in staging would count in production too.
fn is_pulled_from(image: &InUseImage, repository: &str) -> bool {
    let tagged = image.tags.iter().filter_map(|tag| tag.split(':').next());
    let names = image.by_repository.keys().map(String::as_str).chain(tagged);
    let names = BTreeSet::from_iter(names);
    names.is_empty() || names.contains(repository)
}

/// Returns the stored images in use. An index stands for its platforms.
pub(super) fn in_use(view: &dyn View) -> Result<Vec<InUse>, Fault> {
    let mut used = BTreeMap::<_, Users>::new();
    for (name, source) in in_use::sources(view)? {
        let mut images = Vec::new();
        in_use::for_each_image(view, &name, |digest, image| images.push((digest, image)))?;
        for (digest, image) in images {
            for key in view.keys(&keys::holders_of_manifest(&digest), &[], usize::MAX)? {
                let repository = keys::last_part(&key);
                if in_use::covers(&source, &repository) && is_pulled_from(&image, &repository) {
                    let own = image.by_repository.get(&repository).map(|it| &it.names);
                    let own = own.filter(|names| !names.is_empty());
                    let names = own.unwrap_or(&image.workloads).iter();
                    let workloads = names.map(|name| (name.clone(), own.is_some()));
                    let users = used.entry((repository, digest.clone())).or_default();
                    users.entry(name.clone()).or_default().extend(workloads);
                }
            }
        }
    }
    let mut outermost = BTreeMap::<_, Users>::new();
    for ((repository, digest), users) in &used {
        let around = scans::with_indexes(view, repository, digest)?;
        let mut around = around.into_iter().map(|it| (repository.clone(), it));
        let Some(image) = around.rfind(|image| used.contains_key(image)) else {
            continue;
        };
        let known = outermost.entry(image).or_default();
        for (source, workloads) in users {
            let all = known.entry(source.clone()).or_default();
            all.extend(workloads.clone());
        }
    }
    let image = |((repository, digest), users)| InUse {
        repository,
        digest,
        users,
    };
    Ok(outermost.into_iter().map(image).collect())
}

impl InUse {
    /// If the gate refuses the image, adds the condition and returns the notice with its key.
    pub(super) async fn report(
        self,
        gate: &Gate,
        found: &mut Found,
    ) -> Result<Option<(String, Notice)>, RegistryError> {
        let repository: RepositoryName = self.repository.parse()?;
        let rules = gate.registry.pull_rules();
        if !gate.has_enforced_rule(&repository)?
            && rules.upstream_refusal(&repository, &self.digest)?.is_none()
        {
            return Ok(None);
        }
        let reference = Reference::Digest(self.digest.parse()?);
        let decision = gate.decision(&repository, &reference, &self.digest).await?;
        // The registry's policy comes first, because a project's condition fails no check.
        let breach = decision.deciding().min_by_key(|breach| &breach.project);
        let Some(breach) = breach.filter(|_| decision.result == Admission::Refused) else {
            return Ok(None);
        };
        let tags = keys::tags_of(&self.repository, &self.digest);
        let tags = gate.registry.read_local(|view| view.keys(&tags, &[], 1))?;
        let tag = tags.first().map(|key| keys::last_part(key));
        let image = format!("{repository}@{}", self.digest);
        let name = match &tag {
            Some(tag) => format!("{repository}:{tag}@{}", self.digest),
            None => image.clone(),
        };
        let (users, own_users) = (describe(&self.users, false), describe(&self.users, true));

        let cause = format!(
            "{name} is in use by {users}, but cannot be pulled; {}",
            breach.rule
        );
        let condition = found.add(&IN_USE_REFUSED, CLUSTER, cause);
        condition.key.clone_from(&image);
        condition.project = breach.project.clone().unwrap_or_default();
        let reason = breach.reason.replace(char::is_control, " ");
        condition.remedy = format!("it {reason:.512}. {}", breach.remedy.trim_end_matches('.'));

        let texts = [
            ("check", breach.check.to_owned()),
            ("rule", format!("{:.512}", breach.rule)),
            ("reason", format!("{reason:.512}")),
            ("used_by", format!("{own_users:.512}")),
        ];
        let notice = Notice {
            action: notices::IMAGE_REFUSED.to_owned(),
            scope: self.repository.clone(),
            repository: self.repository,
            digest: self.digest,
            tag: tag.unwrap_or_default(),
            texts: texts.map(|(key, text)| (key.to_owned(), text)).into(),
            ..Notice::default()
        };
        Ok(Some((image, notice)))
    }
}
