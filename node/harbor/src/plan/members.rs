//! Users, groups, and the members and visibility of projects.

use std::collections::BTreeMap;

use regex::Regex;
use roadstead_config::resources::BY_SUBJECT;
use roadstead_config::resources::limits::MEMBERS_MAX;
use roadstead_proto::rpc::resources::Kind;
use serde_json::{Value, json};

use super::{Document, INVALID, Planner, Topic, description};
use crate::claims::{mark, project_mark};
use crate::settings::{Group, Member, ProjectSettings, User};

/// Harbor's `admin`, who is a local user whatever the sign-in mode.
pub(super) const ADMINISTRATOR: i64 = 1;

const LDAP_GROUP: i64 = 1;
const OIDC_GROUP: i64 = 3;

/// The name here of each of Harbor's users who has one.
pub(super) type Users = BTreeMap<i64, String>;

impl Planner<'_> {
    pub(super) fn users(&mut self) -> Users {
        let (source, mut names) = (self.source, Users::new());
        let mode = source.text("auth_mode");
        for user in source.users.values() {
            let name = match mode {
                // In the other modes, Harbor stores the hash of a placeholder that anyone can know.
                _ if mode == "db_auth" || user.id == ADMINISTRATOR => self.local_user(user),
                "ldap_auth" => Some(format!("ldap:{}", user.username)),
                // Harbor knows a user by the subject. The name may be another person's by now.
                "oidc_auth" => user.subject.as_ref().map(|it| format!("oidc:{it}")),
                _ => None,
            };
            if let Some(name) = name.as_ref().filter(|it| it.starts_with("oidc:")) {
                let advice = "These users are named by their subject here, so that a new account with an old name gets nothing.";
                self.note(
                    Topic::Difference,
                    advice,
                    format!("{}: {name}", user.username),
                );
            }
            names.extend(name.map(|it| (user.id, it)));
            if user.sysadmin_flag {
                self.administrator(format!("user {}", user.username));
            }
        }
        for key in [
            "ldap_group_admin_dn",
            "oidc_admin_group",
            "http_authproxy_admin_groups",
        ] {
            if !source.text(key).is_empty() {
                self.administrator(format!("group {}", source.text(key)));
            }
        }
        self.sign_in(mode);
        names
    }

    fn administrator(&mut self, subject: String) {
        let advice = "These administer Harbor. Here they have only their roles in projects; grant more in `access.rules`.";
        self.note(Topic::Difference, advice, subject);
    }

    fn sign_in(&mut self, mode: &str) {
        let source = self.source;
        match mode {
            "db_auth" => {
                let advice =
                    "Harbor also accepts an email address at login. Here only the user name works.";
                self.note(Topic::Difference, advice, "local users");
            }
            "ldap_auth" => {
                let advice = "Set up `auth.ldap` with the same directory and user attribute. A group is named by the first part of its DN, so `groupbasedn` and `groupfilter` must not match another group of that name.";
                for key in [
                    "ldap_url",
                    "ldap_base_dn",
                    "ldap_filter",
                    "ldap_uid",
                    "ldap_group_base_dn",
                    "ldap_group_search_filter",
                ] {
                    self.note(
                        Topic::Action,
                        advice,
                        format!("Harbor's {key}: {}", source.text(key)),
                    );
                }
                self.ldap_scopes();
            }
            "oidc_auth" => {
                let advice = "Set up `auth.oidc` with these values, and add this registry's redirect URI to Harbor's client. Members match only with this `usernameclaim`. CLI secrets do not carry over: each user creates a personal token.";
                for (key, value) in [
                    ("issuer", source.text("oidc_endpoint")),
                    ("clientid", source.text("oidc_client_id")),
                    ("scopes", &format!("[{}]", source.text("oidc_scope"))),
                    ("usernameclaim", "sub"),
                    ("groupsclaim", source.text("oidc_groups_claim")),
                ] {
                    self.note(Topic::Action, advice, format!("{key}: {value}"));
                }
            }
            _ => {
                let advice = "Harbor's sign-in mode has no equivalent. Set up LDAP or OpenID Connect, and add the members by hand.";
                self.note(Topic::Action, advice, format!("auth_mode: {mode}"));
            }
        }
    }

    fn ldap_scopes(&mut self) {
        let advice = "LDAP searches here cover the whole subtree, so they admit users and groups that Harbor does not find. Exclude the deeper entries with `userfilter` and `groupfilter`, or move them out of the base DN.";
        for key in ["ldap_scope", "ldap_group_search_scope"] {
            let scope = match self.source.setting(key).as_i64() {
                Some(0) => "Base",
                Some(1) => "OneLevel",
                _ => continue,
            };
            self.note(Topic::Action, advice, format!("Harbor's {key}: {scope}"));
        }
    }

    fn local_user(&mut self, user: &User) -> Option<String> {
        let (name, mark) = (&user.username, mark("user", user.id, &user.creation_time));
        let (hash, subject) = (self.inputs.hashes.user(name), format!("user {name}"));
        self.check_hash(hash, &user.update_time, name);
        let text = description(&user.realname, &mark, &self.site);
        let fields = json!({ "description": text, "passwordhash": hash });
        let document = self.document(Kind::User, name, fields, &subject)?;
        if !self.claim(Kind::User, name, name, &mark, false) {
            return None;
        }
        self.plan.add(&document);
        if hash.is_none() {
            let advice = "The plan has no password for these users. Any password here stays as it is. Plan again with --hashes, or add a `password` to each in access/users.yaml.";
            self.note(Topic::Action, advice, subject);
        }
        Some(name.clone())
    }

    /// Returns the name here of a group, unless it could stand for another group too.
    fn group(&self, id: i64) -> Option<String> {
        let group = self.source.groups.get(&id)?;
        match (self.source.text("auth_mode"), group.group_type) {
            // Harbor puts nobody in a group that its filter rejects.
            ("oidc_auth", OIDC_GROUP) => {
                let filter = Regex::new(self.source.text("oidc_group_filter")).ok()?;
                let name = &group.group_name;
                filter.is_match(name).then(|| format!("oidc:{name}"))
            }
            // Harbor's name of such a group is a label that anyone may have chosen.
            ("ldap_auth", LDAP_GROUP) => {
                let name = common_name(group)?;
                let mut others = self.source.groups.values();
                let is_shared = others.any(|it| {
                    !it.ldap_group_dn.eq_ignore_ascii_case(&group.ldap_group_dn)
                        && common_name(it).is_some_and(|it| it.eq_ignore_ascii_case(name))
                });
                (!is_shared).then(|| format!("ldap:{name}"))
            }
            _ => None,
        }
    }

    fn member(&mut self, project: &str, member: &Member, users: &Users) -> Option<Value> {
        if member.entity_type == "g" && self.source.inactive_groups.contains(&member.entity_id) {
            let advice = "These groups are left out, because Harbor's LDAP group filter is empty or its search does not find them. They grant nothing in Harbor. If its directory was unavailable, plan again.";
            let subject = format!("project {project}: group {}", member.entity_name);
            self.note(Topic::Action, advice, subject);
            return None;
        }
        let (key, name) = match member.entity_type.as_str() {
            "u" => ("user", users.get(&member.entity_id).cloned()),
            "g" => ("group", self.group(member.entity_id)),
            _ => ("member", None),
        };
        let (role, repositories) = match member.role_id {
            1 => ("owner", None),
            // A maintainer of the whole project could change its gate.
            4 => ("maintainer", Some([format!("{project}/**")])),
            2 => ("developer", None),
            3 => ("guest", None),
            // A limited guest cannot see the other members, and neither can one with patterns.
            5 => ("guest", Some([format!("{project}/**")])),
            _ => ("unknown role", None),
        };
        let fields =
            name.map(|name| json!({ key: name, "role": role, "repositories": repositories }));
        let is_valid =
            |it: &Value| Document::new(Kind::Project, project, json!({ "members": [it] })).is_ok();
        let fields = fields.filter(is_valid);
        if fields.is_some() && role == "maintainer" {
            let advice = "These maintainers push and delete, but cannot see or change the project's policy, which includes its gate. To allow that, remove `repositories` from their entries in access/projects.yaml.";
            let subject = format!("project {project}: {key} {}", member.entity_name);
            self.note(Topic::Difference, advice, subject);
        }
        if fields.is_none() {
            let advice = "These members have no name here that is certain to be theirs. Add them to their projects by hand.";
            self.note(
                Topic::LeftOut,
                advice,
                format!("project {project}: {key} {} ({role})", member.entity_name),
            );
        }
        fields
    }

    /// Adds a project's document for the first stage. `robots` are further members.
    pub(super) fn access(&mut self, settings: &ProjectSettings, users: &Users, robots: Vec<Value>) {
        let (project, name) = (&settings.project, &settings.project.name);
        let members = settings.members.iter();
        let mut members = Vec::from_iter(members.filter_map(|it| self.member(name, it, users)));
        members.extend(robots);
        members.sort_by_key(|it| it["role"] != "owner");
        for member in members.split_off(members.len().min(MEMBERS_MAX)) {
            let advice = "These are beyond the limit of members in a project. Put them in a group.";
            self.note(Topic::LeftOut, advice, format!("project {name}: {member}"));
        }
        let is_public = project.switch("public") == Some(true);
        let is_subject = |it: &Value| {
            it["user"]
                .as_str()
                .is_some_and(|it| it.starts_with("oidc:"))
        };
        let text = if members.iter().any(is_subject) {
            BY_SUBJECT
        } else {
            ""
        };
        let text = description(text, &project_mark(project), &self.site);
        let fields = |members: &[Value]| {
            json!({
                "only": "access",
                "description": text,
                "visibility": if is_public { "public" } else { "private" },
                "members": members,
            })
        };
        let document = Document::new(Kind::Project, name, fields(&members)).or_else(|reason| {
            self.note(
                Topic::LeftOut,
                INVALID,
                format!("the members of project {name}: {reason}"),
            );
            Document::new(Kind::Project, name, fields(&[]))
        });
        if let Ok(document) = document {
            self.plan.add(&document);
        }
    }
}

/// Returns the value of a DN's first component, if it is a plain `cn`.
fn common_name(group: &Group) -> Option<&str> {
    let (attribute, value) = group.ldap_group_dn.split(',').next()?.split_once('=')?;
    let is_plain =
        attribute.trim().eq_ignore_ascii_case("cn") && !value.contains(['\\', '+', '"', '#']);
    is_plain.then(|| value.trim())
}
