//! Every kind of condition. The names are stable, because alerts and scripts match them.

/// The usual severity of a kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Severity {
    Warning,
    Error,
    /// An error for which a node leaves clients and leadership to healthy members.
    Sickness,
}

#[derive(Debug)]
pub struct Kind {
    pub name: &'static str,
    /// The check under which `roadstead doctor` lists it.
    pub check: &'static str,
    pub severity: Severity,
    /// The heading in the web UI.
    pub title: &'static str,
    /// For the generated reference.
    pub meaning: &'static str,
    pub remedy: &'static str,
}

macro_rules! kinds {
    ($($kind:ident: $name:literal, $check:literal, $severity:ident, $title:literal, $meaning:literal, $remedy:literal;)*) => {
        $(
            #[doc = $meaning]
            pub const $kind: Kind = Kind {
                name: $name,
                check: $check,
                severity: Severity::$severity,
                title: $title,
                meaning: $meaning,
                remedy: $remedy,
            };
        )*
        pub const KINDS: &[Kind] = &[$($kind),*];
    };
}

kinds! {
    NO_QUORUM: "no_quorum", "quorum", Error, "No quorum",
        "No majority of the voters responds.",
        "start the missing nodes; if they run, check the network, and ask one of them. For nodes \
         that have lost their data, see docs/runbook.md#roadsteadnoleader";
    NODE_UNREACHABLE: "node_unreachable", "quorum", Error, "Node unreachable",
        "A member does not respond. The cause repeats the errors that it last reported.",
        "start it and check the network, or replace it (docs/guides/recovery.md)";
    NODE_FAILED: "node_failed", "quorum", Sickness, "Node failed",
        "A node's metadata is damaged, or its metadata service has failed and it is exiting.",
        "check the metadata disk and the node's log, and start it again; replace a node whose \
         metadata is damaged";
    NODE_ISOLATED: "node_isolated", "quorum", Sickness, "Node isolated",
        "A node has no contact with the leader, or most voters cannot connect to the leader.",
        "check the network between the peer ports, in both directions";
    LOG_STALLED: "log_stalled", "quorum", Sickness, "Log stalled",
        "A node has applied no log entry for 4 seconds, although some are waiting.",
        "wait if it is receiving a snapshot; otherwise check its disk, and that large packets \
         pass between it and its peers (MTU). If it is the leader, stop it";
    PEER_LINK_DOWN: "peer_link_down", "quorum", Error, "Link between nodes down",
        "A node cannot open a new connection to a running member.",
        "check the firewall, DNS and `cluster.tls` of both nodes; stop no node until then";
    PEER_LINK_SLOW: "peer_link_slow", "quorum", Warning, "Link between nodes slow",
        "A link loses many packets, or its round trip exceeds half of `cluster.election.min`; the \
         remedy then names the timeouts to set. An error without a quorum, or if the others do \
         better without the node, which is then sick.",
        "look for packet loss or congestion between the two nodes";
    NODE_DRAINING: "node_draining", "quorum", Warning, "Node draining",
        "A node is stopping, or is being removed.",
        "start it again after it has stopped";
    NODE_LEARNER: "node_learner", "quorum", Warning, "Node does not vote",
        "A member does not vote.",
        "wait for it to catch up, or run `roadstead cluster promote`";
    NODE_NOT_READY: "node_not_ready", "quorum", Warning, "Node not ready",
        "A node is starting, fails a health check or waits for an import.",
        "if this lasts, read the node's log";
    EVEN_VOTERS: "even_voters", "quorum", Warning, "Even number of voters",
        "The number of voters is even.",
        "add a node; with four or more voters, you can remove one instead";
    MIXED_VERSIONS: "mixed_versions", "versions", Warning, "Mixed versions",
        "The members run different releases.",
        "finish the upgrade, one node at a time (docs/guides/upgrades.md)";
    FEATURE_LEVEL_LOW: "feature_level_low", "versions", Warning, "Feature level can be raised",
        "All members support a higher feature level.",
        "once you no longer need to roll back, run `roadstead cluster raise-feature-level LEVEL`";
    SETTINGS_DIFFER: "settings_differ", "drift", Warning, "Settings differ",
        "A setting differs between members.",
        "give every member the same valid settings and files, and restart those that change";
    RELOAD_FAILED: "reload_failed", "drift", Warning, "Reload failed",
        "A changed file is invalid, so its valid entries or its previous contents are in effect. An error for \
         `cluster.tls`, with which the node would not rejoin.",
        "correct the file before you restart the node; `roadstead config check` tests it";
    RELOAD_REQUIRED: "reload_required", "drift", Warning, "Reload required",
        "A changed setting takes effect only after SIGHUP or a restart.",
        "send SIGHUP to the node, such as with `systemctl reload roadstead`";
    RESTART_REQUIRED: "restart_required", "drift", Warning, "Restart required",
        "A changed setting takes effect only after a restart.",
        "run `roadstead config check` on that node, and restart it if that passes; in a cluster, \
         wait until `roadstead cluster ok-to-stop` allows it";
    SECRETS_KEY_DIFFERS: "secrets_key_differs", "drift", Warning, "Secret keys differ",
        "The keys in `secrets.keyfile` differ between members. An error if one cannot decrypt \
         what another encrypts.",
        "list every key that is in use in the file of every node; remove none before that";
    RESOURCE_INACTIVE: "resource_inactive", "drift", Warning, "Resource inactive",
        "A node cannot decrypt or use a webhook, upstream or replication rule.",
        "resolve the cause, or delete the resource";
    CERTIFICATE_EXPIRING: "certificate_expiring", "certificates", Warning, "Certificate expiring",
        "A certificate expires within 14 days.",
        "replace or remove it in its file, which the node reloads";
    CERTIFICATE_EXPIRED: "certificate_expired", "certificates", Error, "Certificate expired",
        "A certificate has expired. The HTTPS certificate makes its node sick; a trusted CA is \
         a warning.",
        "replace or remove it in its file, which the node reloads";
    CERTIFICATE_NOT_YET_VALID: "certificate_not_yet_valid", "certificates", Sickness, "Certificate not yet valid",
        "The validity of the HTTPS certificate has not begun.",
        "put the previous files of `http.tls` back, or correct the node's clock";
    CERTIFICATE_CHANGED: "certificate_changed", "certificates", Warning, "Certificate changed",
        "A reloaded HTTPS certificate is from another CA, or lacks a name of the previous one.",
        "put the previous files back, unless clients and proxies accept the new ones; then this \
         ends after a day, or with a restart";
    CLOCK_SKEW: "clock_skew", "clocks", Warning, "Clocks differ",
        "Two clocks differ by more than 5 seconds.",
        "synchronize the clocks with NTP; tokens, certificates and S3 depend on them";
    CLOCK_WRONG: "clock_wrong", "clocks", Sickness, "Clock wrong",
        "A node's clock is more than 30 seconds from those of a majority.",
        "synchronize the clocks with NTP; tokens, certificates and S3 depend on them";
    DISK_LOW: "disk_low", "disks", Warning, "Disk space low",
        "A disk has less than 15% free. An error below 5% on the metadata disk.",
        "enlarge that disk, or remove other files from it";
    DISK_FULL: "disk_full", "disks", Sickness, "Disk full",
        "A disk is below `storage.reserve`, so the node refuses pushes.",
        "enlarge that disk, or remove other files from it";
    DISK_SLOW: "disk_slow", "disks", Sickness, "Disk slow",
        "Flushes of the metadata disk keep taking more than a second.",
        "check the disk's health and its other users, or replace the node";
    DISK_UNWRITABLE: "disk_unwritable", "disks", Sickness, "Disk not writable",
        "No file can be created in the data directory.",
        "check the disk's mount, permissions, free space and inodes (`df -i`)";
    STORE_UNAVAILABLE: "store_unavailable", "store", Sickness, "Store unavailable",
        "The object store fails, is silent for 2 seconds, or belongs to another cluster.",
        "restore the node's route, mount, bucket or credentials, or the store's free space";
    UPLOADS_REFUSED: "uploads_refused", "store", Warning, "Uploads refused",
        "In the last 5 minutes, an upload got 503 after it had waited for buffer memory.",
        "check the store and the link to it, or run fewer pushes at a time; if the store is fast, \
         raise the driver's `buffermemory`";
    VERIFICATION_REQUIRED: "verification_required", "store", Error, "Verification required",
        "Replication, webhooks, retention and deletes are suspended, usually after a restore. \
         A warning in a rehearsal.",
        "confirm that this is the metadata to keep before you verify it, because blobs that it \
         lacks are then collected; see docs/runbook.md#roadsteadverificationrequired";
    DEPENDENCY_FAILING: "dependency_failing", "services", Warning, "Service failing",
        "Real calls to the store, LDAP, an OpenID Connect provider, an upstream or an ACME server \
         keep failing, or updates of a scanner's database do. \
         It ends when such a call succeeds on that node, or 15 minutes after the last.",
        "resolve the cause that the service reports";
    BLOB_DAMAGED: "blob_damaged", "blobs", Error, "Blob damaged",
        "A blob is missing, corrupt or unreadable, or a node's store lacks one of the newest. \
         A warning if only the trash needs it.",
        "if part of the store is down, wait for it; otherwise \
         push one of the images again, or delete them all; if the store was copied or reverted, \
         recover its objects first (docs/guides/integrity.md)";
    IN_USE_TRASHED: "in_use_trashed", "blobs", Warning, "Image in use was deleted",
        "A source reports an image that was deleted. It cannot be pulled, and does not expire.",
        "restore it with `roadstead trash restore`, or stop the workloads that use it";
    IN_USE_REFUSED: "in_use_refused", "blobs", Warning, "Image in use is refused",
        "The pull gate refuses an image that a source reports, so its workloads cannot start on \
         another node. It is a project's condition if only that project's rules refuse the image.",
        "replace the image, or change the rule; `roadstead image show` shows the reason";
    IN_USE_INCOMPLETE: "in_use_incomplete", "blobs", Warning, "In-use report incomplete",
        "A report has objects whose images could not be read, so automatic removal waits.",
        "report their images in a list under another source, and leave these objects out";
    ALLOWANCE_FULL: "allowance_full", "blobs", Warning, "Allowance full",
        "Pending blobs or manifests have filled their allowance, so pushes can fail below a quota. \
         Outside projects, the quota's prefix stands for the project.",
        "wait until the pending blobs expire, delete images, or raise the quota";
    SCRUB_DISABLED: "scrub_disabled", "blobs", Warning, "Scrub disabled",
        "`scrub.period` is zero.",
        "set `scrub.period`, or schedule `roadstead verify --hash`";
    SCRUB_OVERDUE: "scrub_overdue", "blobs", Warning, "Scrub overdue",
        "A scrub pass exceeds its period by more than a day.",
        "raise `scrub.bandwidth` or `scrub.period`";
    ARCHIVE_DISABLED: "archive_disabled", "archive", Warning, "Archive disabled",
        "The leader does not archive the metadata.",
        "set `archive.enabled: true`, or schedule `roadstead cluster backup`";
    ARCHIVE_FAILING: "archive_failing", "archive", Error, "Archive failing",
        "The metadata archive cannot be written.",
        "resolve the cause; the leader retries (docs/guides/archive.md)";
    ARCHIVE_LAG: "archive_lag", "archive", Warning, "Archive behind",
        "The metadata archive is more than 30 seconds behind.",
        "check the latency of the store (docs/guides/archive.md)";
    BACKUP_OVERDUE: "backup_overdue", "archive", Warning, "Backup overdue",
        "The daily backup on a node's machine has not succeeded for 36 hours.",
        "read `journalctl -u roadstead-backup` there, and check that `roadstead-backup.timer` is \
         active. If you have ended these backups, remove /var/lib/roadstead-backup";
    APPLY_LAG: "apply_lag", "backlogs", Warning, "Node behind",
        "A node is more than 1,000 log entries behind.",
        "check its disk latency, CPU and network";
    GC_STALLED: "gc_stalled", "backlogs", Warning, "Garbage collection stalled",
        "Garbage collection is paused, suspended or more than a day behind.",
        "follow `roadstead gc status` (docs/guides/garbage-collection.md)";
    WEBHOOK_FAILING: "webhook_failing", "backlogs", Warning, "Webhook failing",
        "A webhook fails, or is more than 15 minutes behind.",
        "read the receiver's answer with `roadstead webhook deliveries NAME`; fix it and run \
         `roadstead webhook test NAME`, or discard the oldest event with `roadstead \
         webhook skip NAME`, to which an operator can add `--all`";
    REPLICATION_FAILING: "replication_failing", "backlogs", Warning, "Replication failing",
        "A replication rule fails, is suspended, is more than 15 minutes behind, \
         or no longer sees what it has copied from. Or its target runs an image that was deleted at \
         the source, or refuses one whose signature was deleted.",
        "check the remote with `roadstead upstream test NAME`, then run `roadstead replication run`";
    SITE_PAIR_FAILING: "site_pair_failing", "backlogs", Warning, "Site pair failing",
        "For 30 seconds, the other site of a pair has been silent or behind, the sites have disagreed \
         about the primary, or their `access` sections or htpasswd files have differed.",
        "follow `roadstead site status` (docs/guides/second-site.md)";
    EXPORT_OVERDUE: "export_overdue", "backlogs", Warning, "Account export overdue",
        "This site has applied exports of accounts, and has missed three in a row.",
        "repair the timer that applies them, or replace it with `roadstead site pair`; if they have \
         ended on purpose, run `roadstead site unpair`";
    JOB_STUCK: "job_stuck", "backlogs", Warning, "Job stuck",
        "A background job has failed for a minute, hangs, or waits for a silent scan worker or \
         in-use source.",
        "resolve the cause; the job retries by itself";
    SCANNER_MISSING: "scanner_missing", "backlogs", Warning, "No scanner",
        "A vulnerability rule applies, but no scanner is running. An error if none has ever run, and \
         the registry's policy requires scans.",
        "start `roadstead scanner --registry URL --secret-file FILE` (docs/guides/scanning.md), \
         or remove the rule";
    SCANNER_BROKEN: "scanner_broken", "backlogs", Warning, "Scanner broken",
        "A scan worker has paused, because its scanner fails on a built-in test image.",
        "repair the scanner, its database or its temporary directory; the worker resumes by itself";
    SCAN_DATABASE_OLD: "scan_database_old", "backlogs", Warning, "Scanner database old",
        "A scanner's database is more than 14 days old, or older than one that it had before.",
        "read the log of `roadstead scanner`, or push a newer database to `scanning.databases`";
    NOT_CHECKED: "not_checked", "backlogs", Warning, "Check could not run",
        "A check could not run, so its result is unknown.",
        "resolve that, and run `roadstead doctor` again";
    AUTH_MISSING: "auth_missing", "access", Error, "Authentication missing",
        "A node lacks the login or the access rules that the registry has had, and serves nothing.",
        "restore its `auth` and `access` sections, or set `auth: none` to admit everyone";
    RESTORE_UNREVIEWED: "restore_unreviewed", "access", Warning, "Restore awaits review",
        "A restore withholds access or images that it brought back, or could not check for them.",
        "run `roadstead cluster review-restore`, withdraw what is unwanted, and run it again \
         with `--accept`";
    CREDENTIAL_EXPIRING: "credential_expiring", "access", Warning, "Credential expiring",
        "A robot or a personal token that is in use expires within 14 days, or has expired in the \
         last 7. A secret in use after its rotation counts too. The project of a token is `user:NAME`.",
        "run `roadstead robot renew` or `roadstead user renew`, or revoke it";
    EXCEPTION_EXPIRING: "exception_expiring", "access", Warning, "Exception expiring",
        "A stored image depends on the grace period of `END-OF-LIFE`, or on an `allow` entry that \
         expires within 14 days. Also reported for 7 days after either ends.",
        "find the images with `roadstead vulnerabilities search ID`; replace them and remove the \
         exception, or extend it on an image's page or in the policy";
    REGISTRY_OPEN: "registry_open", "access", Error, "Registry open",
        "Other machines can push without credentials. A warning with `auth: none`.",
        "configure `auth` and `access` (docs/guides/security.md), or bind `http.addr` to \
         loopback";
    ANONYMOUS_WRITES: "anonymous_writes", "access", Warning, "Anonymous writes allowed",
        "An access rule lets anonymous clients push or delete.",
        "limit the rules that have `anonymous: true` to `actions: [pull]`";
    PLAINTEXT_CREDENTIALS: "plaintext_credentials", "access", Warning, "Credentials without TLS",
        "Other machines send credentials without TLS.",
        "set `http.tls`, or list the proxy that terminates TLS in `http.trustedproxies`";
    PEER_PORT_OPEN: "peer_port_open", "access", Error, "Peer port open",
        "Other machines can reach the peer port without TLS.",
        "replace `cluster.insecure` with `cluster.tls` (docs/guides/cluster.md)";
}
