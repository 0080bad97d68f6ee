//! The one table that decides who may call each method, and which node runs it.

use roadstead_config::Role;

use self::Node::{Any, Leader, This};

/// The node that runs a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Node {
    /// The node that received it, because the call is about that node.
    This,
    /// The node that received it, unless it is sick and forwards its clients.
    Any,
    /// The leader, to which other nodes forward it.
    Leader,
}

/// What a caller needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Need {
    /// `None` if the method needs no credentials.
    pub(crate) role: Option<Role>,
    /// False if the method returns a credential, which could outlive the caller's token.
    pub(crate) accepts_tokens: bool,
    /// Whether members and creators of projects may call it without the role. The handler must then
    /// confine them to their projects.
    pub(crate) admits_members: bool,
    /// Whether `http.ratelimit` applies, because the method does what a registry client does.
    pub(crate) is_rate_limited: bool,
}

const fn need(role: Option<Role>) -> Need {
    Need {
        role,
        accepts_tokens: true,
        admits_members: false,
        is_rate_limited: false,
    }
}

const fn or_member(need: Need) -> Need {
    Need {
        admits_members: true,
        ..need
    }
}

const fn rate_limited(need: Need) -> Need {
    Need {
        is_rate_limited: true,
        ..need
    }
}

const PUBLIC: Need = need(None);
/// Reads status and listings.
const VIEWER: Need = need(Some(Role::Viewer));
/// Keeps the registry running, but cannot choose what it stores or who may use it.
const OPERATOR: Need = need(Some(Role::Operator));
const ADMIN: Need = need(Some(Role::Admin));
const ADMIN_LOGIN: Need = Need {
    accepts_tokens: false,
    ..ADMIN
};

type Methods = &'static [(&'static str, Need, Node)];

#[rustfmt::skip]
pub(crate) const SERVICES: &[(&str, Methods)] = &[
    ("grpc.health.v1.Health", &[
        ("Check", PUBLIC, This),
        ("Watch", PUBLIC, This),
    ]),
    ("grpc.reflection.v1.ServerReflection", &[
        ("ServerReflectionInfo", PUBLIC, This),
    ]),
    ("grpc.reflection.v1alpha.ServerReflection", &[
        ("ServerReflectionInfo", PUBLIC, This),
    ]),
    ("roadstead.admin.v1.Administration", &[
        ("GetCollectionStatus", VIEWER, Any),
        ("RunCollection", OPERATOR, Leader),
        ("PauseCollection", OPERATOR, Any),
        ("ResumeCollection", OPERATOR, Any),
        ("ExplainDigest", VIEWER, Any),
        ("ListRepositories", or_member(VIEWER), Any),
        ("DeleteRepository", or_member(ADMIN), Any),
        ("ListUploads", VIEWER, Any),
        ("CancelUpload", OPERATOR, Any),
        ("Verify", OPERATOR, Leader),
        ("GetClusterStatus", VIEWER, This),
        ("AddNode", ADMIN, Any),
        ("PromoteNode", ADMIN, Any),
        ("RemoveNode", ADMIN, Any),
        ("TransferLeadership", OPERATOR, Any),
        ("DrainNode", OPERATOR, Any),
        ("TakeSnapshot", OPERATOR, This),
        ("RaiseFeatureLevel", ADMIN, Any),
        ("SetLogLevel", OPERATOR, This),
        ("Backup", OPERATOR, Any),
        ("DownloadBackup", OPERATOR, Any),
        ("HashState", OPERATOR, This),
    ]),
    ("roadstead.admin.v1.Browse", &[
        ("ListTags", or_member(VIEWER), Any),
        ("ListSearchResults", or_member(VIEWER), Any),
        ("ListImages", or_member(VIEWER), Any),
        ("GetImage", or_member(VIEWER), Any),
        ("GetUsageReport", or_member(VIEWER), Any),
    ]),
    ("roadstead.admin.v1.Cache", &[
        ("GetCacheStatus", VIEWER, Any),
        ("WarmCache", OPERATOR, Any),
    ]),
    ("roadstead.admin.v1.Credentials", &[
        ("RenewRobot", or_member(ADMIN_LOGIN), Any),
        ("OverlapRobotSecret", or_member(ADMIN_LOGIN), Any),
        ("CreateToken", or_member(VIEWER), Any),
        ("RenewToken", or_member(VIEWER), Any),
        ("ChangePassword", or_member(VIEWER), Any),
    ]),
    ("roadstead.admin.v1.Descriptions", &[
        ("GetDescription", or_member(VIEWER), Any),
        ("SetDescription", or_member(ADMIN), Any),
    ]),
    ("roadstead.admin.v1.Diagnostics", &[
        ("GetDiagnostics", VIEWER, This),
    ]),
    ("roadstead.admin.v1.Images", &[
        ("DeleteImages", or_member(ADMIN), Any),
        ("CopyImage", rate_limited(or_member(ADMIN)), Any),
        ("CopyRepositories", rate_limited(or_member(ADMIN)), Any),
        ("BlockImage", ADMIN, Leader),
        ("UnblockImage", ADMIN, Leader),
    ]),
    ("roadstead.admin.v1.InUse", &[
        ("BindSource", ADMIN, Any),
        ("ReportInUse", ADMIN, Any),
        ("ListSources", VIEWER, Any),
        ("ListImagesInUse", VIEWER, Any),
        ("ForgetSource", ADMIN, Any),
    ]),
    ("roadstead.admin.v1.Migration", &[
        ("GetImportStatus", VIEWER, Any),
        ("RunImport", ADMIN, Any),
        ("FinalizeImport", ADMIN, Any),
        ("Export", ADMIN, Any),
        ("GetBlob", ADMIN, Any),
        ("ListContents", ADMIN, Any),
        ("SetOriginTimes", ADMIN, Any),
    ]),
    ("roadstead.admin.v1.Probe", &[
        ("GetQuorum", PUBLIC, This),
    ]),
    ("roadstead.admin.v1.Recovery", &[
        ("ListBackupPrefixes", VIEWER, Any),
        ("GetRestoreReview", ADMIN, Any),
        ("AcceptRestoreReview", ADMIN, Any),
    ]),
    ("roadstead.admin.v1.Robots", &[
        ("CreateRobot", or_member(ADMIN_LOGIN), Any),
        ("ListRobots", or_member(ADMIN), Any),
        ("RotateRobot", or_member(ADMIN_LOGIN), Any),
        ("RevokeRobot", or_member(ADMIN), Any),
    ]),
    ("roadstead.admin.v1.Sessions", &[
        ("GetIdentity", or_member(VIEWER), Any),
        ("SignIn", or_member(VIEWER), Any),
        ("SignOut", or_member(VIEWER), Any),
    ]),
    ("roadstead.admin.v1.Space", &[
        ("GetPendingGarbage", VIEWER, Any),
        ("FreeSpace", ADMIN, Leader),
    ]),
    ("roadstead.admin.v1.StoreMoves", &[
        ("StartMove", ADMIN, Leader),
        ("GetMoveStatus", VIEWER, Leader),
        ("PauseMove", OPERATOR, Leader),
        ("AbortMove", ADMIN, Leader),
        ("FinishMove", ADMIN, Leader),
        ("GetMoveReadiness", ADMIN, This),
    ]),
    ("roadstead.admin.v1.Trash", &[
        ("ListTrash", or_member(VIEWER), Any),
        ("RestoreFromTrash", or_member(ADMIN), Any),
        ("PurgeFromTrash", ADMIN, Any),
    ]),
    ("roadstead.admin.v1.Users", &[
        ("ListUsers", ADMIN, Any),
        ("GetUser", or_member(ADMIN), Any),
        ("RevokeUserCredentials", or_member(ADMIN), Any),
        ("ForgetUser", ADMIN, Any),
    ]),
    ("roadstead.admin.v1.WebLogin", &[
        ("GetLoginPage", PUBLIC, Any),
        ("RedeemLoginCode", PUBLIC, Any),
    ]),
    ("roadstead.events.v1.Events", &[
        ("ListEndpoints", VIEWER, Any),
        ("TestEndpoint", or_member(OPERATOR), Any),
        ("ListDeliveries", or_member(OPERATOR), Any),
        ("SkipEvents", or_member(OPERATOR), Any),
        ("ListAuditEntries", or_member(OPERATOR), Any),
        ("ListTagHistory", or_member(VIEWER), Any),
        ("RestoreTag", or_member(ADMIN), Any),
    ]),
    ("roadstead.policy.v1.Policies", &[
        ("ApplyPolicy", ADMIN, Any),
        ("GetPolicy", VIEWER, Any),
        ("ListDeniedImages", or_member(VIEWER), Any),
        ("ListUsage", or_member(VIEWER), Any),
        ("ListExpiredTags", or_member(VIEWER), Any),
        ("RunRetention", OPERATOR, Any),
    ]),
    ("roadstead.replication.v1.Remotes", &[
        ("TestRemote", ADMIN, This),
    ]),
    ("roadstead.replication.v1.Replication", &[
        ("ListReplicationRules", VIEWER, Any),
        ("RunReplication", OPERATOR, Leader),
        ("CheckReplication", OPERATOR, Any),
        ("ExplainReplicationResume", OPERATOR, Any),
        ("ResumeReplication", ADMIN, Any),
        ("ForgetReplicationRule", ADMIN, Any),
    ]),
    ("roadstead.scans.v1.Vulnerabilities", &[
        ("ListAffectedImages", or_member(VIEWER), Any),
        ("GetScanStatus", VIEWER, Any),
        ("GetImageScans", or_member(VIEWER), Any),
        ("ScanImage", OPERATOR, Any),
        ("ScanAllImages", OPERATOR, Any),
        ("GetOverview", or_member(VIEWER), Any),
        ("RetireScanner", ADMIN, Any),
    ]),
    ("roadstead.sites.v1.Sites", &[
        ("GetSiteStatus", VIEWER, Any),
        ("PairSite", ADMIN_LOGIN, Any),
        ("PromoteSite", ADMIN, Any),
        ("UnpairSite", ADMIN, Any),
    ]),
    ("roadstead.resources.v1.Resources", &[
        ("ApplyResources", or_member(ADMIN), Any),
        ("ListResources", or_member(VIEWER), Any),
        ("GetResource", or_member(VIEWER), Any),
        ("DeleteResource", or_member(ADMIN), Any),
        ("ExplainProjectAccess", or_member(VIEWER), Any),
        ("ListAccess", or_member(VIEWER), Any),
        ("ExportAccounts", ADMIN_LOGIN, Any),
        ("ApplyAccounts", ADMIN_LOGIN, Any),
    ]),
];

/// Looks up the request path `/SERVICE/METHOD`. A method that is not in the table needs the admin
/// role.
pub(crate) fn find(path: &str) -> (Need, Node) {
    let row = || {
        let (service, method) = path.strip_prefix('/')?.split_once('/')?;
        let (_, methods) = SERVICES.iter().find(|(name, _)| *name == service)?;
        methods.iter().find(|(name, ..)| *name == method)
    };
    row().map_or((ADMIN, Any), |(_, need, node)| (*need, *node))
}
