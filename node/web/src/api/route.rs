//! The paths of the JSON API, and the methods that each supports.

use actix_web::http::Method;
use roadstead_cluster::resources::{KINDS, kind_name};
use roadstead_proto::rpc::resources::Kind;

use super::{Call, Reply, content, operations, projects, resources};
use crate::WebError;
use crate::content::Editor;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Route<'a> {
    /// A path of `operations`, or an unknown one.
    Query(&'a str),
    Description,
    Image,
    ImageCopy,
    Trash,
    Restore,
    Apply,
    Collection(Kind),
    Resource(Kind, &'a str),
    ProjectSummaries,
    ProjectSummary,
    ProjectAudit,
    RetentionPreview,
    RobotAccounts,
    RobotSecret(&'a str),
    RobotRenewal(&'a str),
    Deliveries(&'a str),
    WebhookTest(&'a str),
    WebhookSkip(&'a str),
}

/// Returns the path of a kind's resources, such as `replication-rules`.
pub(super) fn collection(kind: Kind) -> String {
    let mut path = String::new();
    for letter in kind_name(kind).chars() {
        if letter.is_ascii_uppercase() && !path.is_empty() {
            path.push('-');
        }
        path.push(letter.to_ascii_lowercase());
    }
    path + "s"
}

/// Returns the safeguard that a parameter is a misspelling of. Other unknown parameters are ignored,
/// because released clients may send them.
fn misspelled_safeguard(parameter: &str) -> Option<&'static str> {
    let letters = |name: &str| name.to_ascii_lowercase().replace(['_', '-', ' '], "");
    let given = letters(parameter);
    ["dry_run", "as_team"].into_iter().find(|safeguard| {
        let meant = letters(safeguard);
        let is_close = given.len().abs_diff(meant.len()) <= 1
            && strsim::damerau_levenshtein(&given, &meant) <= 1;
        let is_shortened = given.len() > 2 && meant.starts_with(&given);
        parameter != *safeguard && (is_close || is_shortened || given.contains(&meant))
    })
}

impl<'a> Route<'a> {
    pub(crate) fn of(path: &'a str) -> Self {
        match path {
            "description" => Self::Description,
            "image" => Self::Image,
            "image/copy" => Self::ImageCopy,
            "trash" => Self::Trash,
            "trash/restore" => Self::Restore,
            "apply" => Self::Apply,
            "project-summaries" => Self::ProjectSummaries,
            "project-summary" => Self::ProjectSummary,
            "project-audit" => Self::ProjectAudit,
            "retention-preview" => Self::RetentionPreview,
            "robot-accounts" => Self::RobotAccounts,
            _ => Self::of_resource(path).unwrap_or(Self::Query(path)),
        }
    }

    fn of_resource(path: &'a str) -> Option<Self> {
        let (first, name) = match path.split_once('/') {
            Some((first, name)) => (first, Some(name)),
            None => (path, None),
        };
        let kind = *KINDS.iter().find(|kind| collection(**kind) == first)?;
        let Some(name) = name else {
            return Some(Self::Collection(kind));
        };
        // Only a project's name has slashes, and the name of a robot or webhook ends after it.
        Some(match (kind, name.rsplit_once('/')) {
            (Kind::Robot, Some((name, "secret"))) => Self::RobotSecret(name),
            (Kind::Robot, Some((name, "renew"))) => Self::RobotRenewal(name),
            (Kind::Webhook, Some((name, "deliveries"))) => Self::Deliveries(name),
            (Kind::Webhook, Some((name, "test"))) => Self::WebhookTest(name),
            (Kind::Webhook, Some((name, "skip"))) => Self::WebhookSkip(name),
            _ => Self::Resource(kind, name),
        })
    }

    /// Returns the supported methods, formatted for the `Allow` header.
    pub(crate) fn allowed(self) -> &'static str {
        match self {
            Self::Query(_)
            | Self::Trash
            | Self::Collection(_)
            | Self::ProjectSummaries
            | Self::ProjectSummary
            | Self::ProjectAudit
            | Self::RobotAccounts
            | Self::Deliveries(_) => "GET, HEAD",
            Self::Description => "GET, HEAD, PUT",
            Self::Resource(..) => "GET, HEAD, PUT, DELETE",
            Self::RetentionPreview => "GET, HEAD, POST",
            Self::Restore
            | Self::ImageCopy
            | Self::Apply
            | Self::RobotSecret(_)
            | Self::RobotRenewal(_)
            | Self::WebhookTest(_)
            | Self::WebhookSkip(_) => "POST",
            Self::Image => "DELETE",
        }
    }

    pub(super) async fn read(self, call: &Call<'_>) -> Result<Reply, WebError> {
        match self {
            Self::Query("vulnerabilities/overview") => {
                operations::vulnerability_overview(call).await
            }
            Self::Query("usage") => operations::usage(call).await,
            Self::Query("vulnerabilities/search") => operations::affected(call).await,
            Self::Query(path) => call.dispatch(path).await.map(Reply::encoded),
            Self::Description => content::description(call).await,
            Self::Trash => content::trash(call).await,
            Self::Collection(kind) => resources::list(call, kind).await,
            Self::Resource(kind, name) => resources::get(call, kind, name).await,
            Self::ProjectSummaries => projects::project_summaries(call).await,
            Self::ProjectSummary => projects::project_summary(call).await,
            Self::ProjectAudit => projects::project_audit(call).await,
            Self::RetentionPreview => projects::retention_preview(call).await,
            Self::RobotAccounts => projects::robot_accounts(call).await,
            Self::Deliveries(name) => projects::deliveries(call, name).await,
            _ => Err(WebError::NotFound),
        }
    }

    /// Refuses a parameter that the client relies on to limit a write, if this route would ignore it.
    fn check_safeguards(self, call: &Call<'_>) -> Result<(), WebError> {
        if let Some(meant) = call.query.names().find_map(misspelled_safeguard) {
            return Err(WebError::BadRequest(format!(
                "a parameter is misspelled, so nothing was changed; write `{meant}`"
            )));
        }
        let has_documents = matches!(self, Self::Apply | Self::Resource(..));
        let has_dry_run = has_documents || matches!(self, Self::Image | Self::RetentionPreview);
        let has_as_team = has_documents && call.request.method() != Method::DELETE;
        let ignored = if !has_dry_run && call.flag("dry_run")? {
            "dry_run"
        } else if !has_as_team && call.query.get("as_team").is_some() {
            "as_team"
        } else {
            return Ok(());
        };
        Err(WebError::BadRequest(format!(
            "this request does not support `{ignored}`, so nothing was changed"
        )))
    }

    pub(super) async fn write(
        self,
        call: &Call<'_>,
        editor: &Editor<'_>,
        body: &[u8],
    ) -> Result<Reply, WebError> {
        self.check_safeguards(call)?;
        match self {
            Self::Description => content::set_description(call, body).await,
            Self::Image => content::delete_image(call, editor).await,
            Self::ImageCopy => content::copy_image(call, body).await,
            Self::Restore => content::restore(call, editor).await,
            Self::Apply => resources::apply(call, body).await,
            Self::Resource(kind, name) if call.request.method() == Method::DELETE => {
                resources::delete(call, kind, name).await
            }
            Self::Resource(kind, name) => resources::put(call, kind, name, body).await,
            Self::RetentionPreview => projects::preview_policy(call, body).await,
            Self::RobotRenewal(name) => projects::renew_robot(call, name, body).await,
            Self::RobotSecret(name) => projects::issue_secret(call, name, body).await,
            Self::WebhookTest(name) => projects::test_webhook(call, name).await,
            Self::WebhookSkip(name) => projects::skip_event(call, name).await,
            _ => Err(WebError::NotFound),
        }
    }
}
