//! Harbor's settings, as its API describes them.

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use serde::Deserialize;
use serde_json::Value;

use crate::api::{Allowlist, Error, Harbor, Item, Project, optional, segment};
use crate::limits::PROJECTS_IN_FLIGHT;

/// Everything that a plan translates.
#[derive(Debug, Default)]
pub struct Source {
    configuration: Value,
    pub(crate) has_notary: bool,
    /// Whether Harbor may split a pattern at its slashes before it reads braces, as before 2.11.
    pub(crate) has_old_patterns: bool,
    pub(crate) projects: Vec<ProjectSettings>,
    /// Projects that were deleted while they were read.
    pub(crate) vanished: Vec<String>,
    pub(crate) users: BTreeMap<i64, User>,
    pub(crate) groups: BTreeMap<i64, Group>,
    /// The LDAP groups among the members that Harbor puts no user in.
    pub(crate) inactive_groups: BTreeSet<i64>,
    /// The system robots.
    pub(crate) robots: Vec<Robot>,
    /// Bytes by project. Harbor writes -1 for no limit.
    pub(crate) quotas: BTreeMap<i64, i64>,
    pub(crate) allowlist: Allowlist,
    pub(crate) registries: BTreeMap<i64, Registry>,
    pub(crate) replications: Vec<Replication>,
}

#[derive(Debug)]
pub(crate) struct ProjectSettings {
    pub(crate) project: Project,
    pub(crate) members: Vec<Member>,
    pub(crate) robots: Vec<Robot>,
    pub(crate) immutability: Vec<Rule>,
    pub(crate) retention: Retention,
    /// Whether the project names a policy that cannot be read, or that is another project's.
    pub(crate) is_retention_lost: bool,
    pub(crate) webhooks: Vec<Webhook>,
    /// What the project has in ChartMuseum.
    pub(crate) charts: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct User {
    #[serde(rename = "user_id")]
    pub(crate) id: i64,
    pub(crate) username: String,
    pub(crate) realname: String,
    pub(crate) sysadmin_flag: bool,
    pub(crate) creation_time: String,
    pub(crate) update_time: String,
    /// The `sub` claim of an OpenID Connect user, if it was read.
    #[serde(skip)]
    pub(crate) subject: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Group {
    pub(crate) id: i64,
    pub(crate) group_name: String,
    pub(crate) group_type: i64,
    pub(crate) ldap_group_dn: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Member {
    pub(crate) id: i64,
    pub(crate) role_id: i64,
    pub(crate) entity_id: i64,
    pub(crate) entity_name: String,
    /// `u` for a user, or `g` for a group.
    pub(crate) entity_type: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Robot {
    pub(crate) id: i64,
    /// The login name, with the prefix.
    pub(crate) name: String,
    pub(crate) description: String,
    pub(crate) disable: bool,
    /// Seconds since 1970, or -1 for never.
    pub(crate) expires_at: i64,
    pub(crate) creation_time: String,
    pub(crate) update_time: String,
    pub(crate) permissions: Vec<Permission>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Permission {
    /// `project` or `system`.
    pub(crate) kind: String,
    /// A project's name, or `*` for all.
    pub(crate) namespace: String,
    pub(crate) access: Vec<Access>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Access {
    pub(crate) resource: String,
    pub(crate) action: String,
    pub(crate) effect: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Quota {
    id: i64,
    #[serde(rename = "ref")]
    project: Value,
    hard: Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Retention {
    pub(crate) rules: Vec<Rule>,
    scope: Value,
    trigger: Value,
}

impl Retention {
    pub(crate) fn is_scheduled(&self) -> bool {
        self.trigger["settings"]["cron"]
            .as_str()
            .is_some_and(|it| !it.is_empty())
    }
}

/// A rule of retention or immutability.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Rule {
    pub(crate) id: i64,
    pub(crate) disabled: bool,
    pub(crate) template: String,
    pub(crate) params: Value,
    pub(crate) tag_selectors: Vec<Selector>,
    scope_selectors: BTreeMap<String, Vec<Selector>>,
}

impl Rule {
    pub(crate) fn repository_selectors(&self) -> &[Selector] {
        self.scope_selectors
            .get("repository")
            .map_or(&[], Vec::as_slice)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Selector {
    pub(crate) kind: String,
    pub(crate) decoration: String,
    pub(crate) pattern: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Webhook {
    pub(crate) id: i64,
    pub(crate) name: String,
    pub(crate) enabled: bool,
    pub(crate) event_types: Vec<String>,
    pub(crate) targets: Vec<Target>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Target {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) address: String,
    pub(crate) auth_header: String,
    pub(crate) skip_cert_verify: bool,
    pub(crate) payload_format: String,
}

impl std::fmt::Debug for Target {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Target").finish_non_exhaustive()
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Registry {
    /// Zero is Harbor itself.
    pub(crate) id: i64,
    pub(crate) name: String,
    pub(crate) url: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) insecure: bool,
    pub(crate) ca_certificate: String,
    pub(crate) credential: Credential,
    status: String,
}

impl Registry {
    /// Whether Harbor cannot reach it. A proxy cache then serves only what it has stored.
    pub(crate) fn is_unhealthy(&self) -> bool {
        self.status == "unhealthy"
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Credential {
    pub(crate) access_key: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Replication {
    pub(crate) id: i64,
    pub(crate) name: String,
    pub(crate) enabled: bool,
    pub(crate) src_registry: Registry,
    pub(crate) dest_registry: Registry,
    pub(crate) dest_namespace: String,
    /// The leading components that `dest_namespace` replaces, or -1 for all but the last.
    pub(crate) dest_namespace_replace_count: Option<i64>,
    pub(crate) filters: Vec<Filter>,
    pub(crate) trigger: Value,
    pub(crate) replicate_deletion: bool,
    #[serde(rename = "override")]
    pub(crate) overwrites: bool,
    /// KiB per second.
    pub(crate) speed: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Filter {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) value: Value,
    pub(crate) decoration: String,
}

macro_rules! items {
    ($($item:ty),*) => {$(
        impl Item for $item {
            fn id(&self) -> i64 {
                self.id
            }
        }
    )*};
}

items!(
    Group,
    Member,
    Robot,
    Quota,
    Rule,
    Webhook,
    Registry,
    Replication
);

impl Item for User {
    const COLUMN: &'static str = "user_id";

    fn id(&self) -> i64 {
        self.id
    }
}

fn by_id<T: Item>(items: Vec<T>) -> BTreeMap<i64, T> {
    items.into_iter().map(|it| (it.id(), it)).collect()
}

impl Source {
    /// Reads all settings, and calls `progress` with the numbers of read and of all projects.
    #[boxed(?Send)]
    pub async fn read(harbor: &Harbor, progress: &dyn Fn(u64, u64)) -> Result<Self, Error> {
        let mut source = Self {
            configuration: harbor.get("configurations", &[]).await?,
            has_notary: harbor.has_notary,
            has_old_patterns: harbor.is_before(11, 0),
            ..Self::default()
        };
        let projects = harbor.projects().await?;
        let (mut done, total) = (0, projects.len() as u64);
        let reads = stream::iter(projects).map(|project| async move {
            let name = project.name.clone();
            (name, Box::pin(read_project(harbor, project)).await)
        });
        let (mut reads, mut refused) = (reads.buffered(PROJECTS_IN_FLIGHT), Vec::new());
        while let Some((name, read)) = reads.next().await {
            match read {
                Ok(settings) => source.projects.push(settings),
                Err(error @ Error::Status { .. }) => refused.push((name, error)),
                Err(error) => return Err(error),
            }
            done += 1;
            progress(done, total);
        }
        if !refused.is_empty() {
            // The calls about a deleted project fail in several ways, so only the list can tell.
            let remaining = harbor.projects().await?;
            for (name, error) in refused {
                if remaining.iter().any(|it| it.name == name) {
                    return Err(error);
                }
                source.vanished.push(name);
            }
        }
        // These come after the projects, so that they have everything that a project refers to.
        source.users = by_id(harbor.walk("users", &[]).all().await?);
        // The list omits the built-in administrator.
        let administrator = optional(harbor.get::<User>("users/1", &[]).await)?;
        source.users.extend(administrator.map(|it| (it.id, it)));
        source.groups = by_id(harbor.settled("usergroups").await?);
        source.robots = harbor.walk("robots", &[]).all().await?;
        source.registries = by_id(harbor.walk("registries", &[]).all().await?);
        source.replications = harbor.walk("replication/policies", &[]).all().await?;
        source.allowlist = harbor.get("system/CVEAllowlist", &[]).await?;
        let quotas: Vec<Quota> = harbor.settled("quotas").await?;
        let limit = |it: &Quota| it.project["id"].as_i64().zip(it.hard["storage"].as_i64());
        source.quotas = quotas.iter().filter_map(limit).collect();
        if source.text("auth_mode") == "oidc_auth" {
            source.read_subjects(harbor).await?;
        }
        if source.text("auth_mode") == "ldap_auth" {
            let inactive = Box::pin(source.read_inactive_groups(harbor)).await?;
            source.inactive_groups = inactive;
        }
        Ok(source)
    }

    /// Harbor ignores the groups that its base DN or filter rejects, and all if it has no filter.
    async fn read_inactive_groups(&self, harbor: &Harbor) -> Result<BTreeSet<i64>, Error> {
        let has_filter = !self.text("ldap_group_search_filter").is_empty();
        let members = self.projects.iter().flat_map(|project| &project.members);
        let members = members.filter(|member| member.entity_type == "g");
        let ids = BTreeSet::from_iter(members.map(|member| member.entity_id));
        let groups = ids.iter().filter_map(|id| self.groups.get(id));
        let groups = groups.filter(|group| !group.ldap_group_dn.is_empty());
        let reads = stream::iter(groups).map(|group| async move {
            let is_active = has_filter && harbor.finds_ldap_group(&group.ldap_group_dn).await?;
            Ok::<_, Error>((!is_active).then_some(group.id))
        });
        let inactive: Vec<Option<i64>> = reads
            .buffer_unordered(PROJECTS_IN_FLIGHT)
            .try_collect()
            .await?;
        Ok(inactive.into_iter().flatten().collect())
    }

    /// Reads the `sub` claim of each member and administrator, which Harbor stores joined with the issuer.
    async fn read_subjects(&mut self, harbor: &Harbor) -> Result<(), Error> {
        let members = self.projects.iter().flat_map(|it| &it.members);
        let members = members.filter(|it| it.entity_type == "u");
        let administrators = self.users.values().filter(|it| it.sysadmin_flag);
        let ids = members.map(|it| it.entity_id);
        let ids = BTreeSet::from_iter(ids.chain(administrators.map(|it| it.id)));
        let reads = stream::iter(ids).map(|id| async move {
            let user = harbor.user(id).await?;
            Ok::<_, Error>((id, user.unwrap_or_default()))
        });
        let found: Vec<_> = reads.buffered(PROJECTS_IN_FLIGHT).try_collect().await?;
        let issuer = self.text("oidc_endpoint").to_owned();
        for (id, details) in found {
            let joined = details["oidc_user_meta"]["subiss"].as_str();
            let subject = joined
                .filter(|_| !issuer.is_empty())
                .and_then(|it| it.strip_suffix(&issuer));
            if let Some(user) = self.users.get_mut(&id) {
                user.subject = subject.map(str::to_owned);
            }
        }
        Ok(())
    }

    /// Returns a value of Harbor's configuration.
    pub(crate) fn setting(&self, key: &str) -> &Value {
        &self.configuration[key]["value"]
    }

    pub(crate) fn text(&self, key: &str) -> &str {
        self.setting(key).as_str().unwrap_or_default()
    }
}

async fn read_project(harbor: &Harbor, project: Project) -> Result<ProjectSettings, Error> {
    let path = |rest: &str| format!("projects/{}/{rest}", segment(&project.name));
    let own_robots = format!("Level=project,ProjectID={}", project.id);
    // An outage would also fail the requests that follow.
    let retention = read_retention(harbor, &project).await;
    let members = harbor.settled(&path("members")).await?;
    let robots = harbor.walk("robots", &[("q", &own_robots)]).all().await?;
    let immutability = harbor.walk(&path("immutabletagrules"), &[]).all().await?;
    let webhooks = harbor.walk(&path("webhook/policies"), &[]).all().await?;
    let unlisted = |error| vec![format!("{}: cannot list its charts: {error}", project.name)];
    Ok(ProjectSettings {
        charts: harbor.charts(&project).await.unwrap_or_else(unlisted),
        project,
        members,
        robots,
        immutability,
        is_retention_lost: retention.is_none(),
        retention: retention.unwrap_or_default(),
        webhooks,
    })
}

/// A project can name any policy, and Harbor responds with 500 for one that does not exist.
async fn read_retention(harbor: &Harbor, project: &Project) -> Option<Retention> {
    let id = project.metadata.get("retention_id");
    let Some(id) = id.filter(|it| !matches!(it.as_str(), "" | "0")) else {
        return Some(Retention::default());
    };
    let path = format!("retentions/{}", id.parse::<u64>().ok()?);
    let retention: Retention = harbor.get(&path, &[]).await.ok()?;
    (retention.scope["ref"] == project.id).then_some(retention)
}
