use roadstead_policy::blocks;
use roadstead_proto::rpc::policy::{Policy, Quota};
use roadstead_proto::rpc::resources::{AccountsExport, ApplyAccountsRequest};
use roadstead_proto::rpc::state::Robot;

use super::plan::{Site, make};

const NOW: u64 = 1_000_000;

/// Returns a site that has applied an earlier export of the same origin as the request.
fn routine(edit: impl FnOnce(&mut AccountsExport)) -> (Site, ApplyAccountsRequest) {
    let mut site = Site {
        now_unix_ms: NOW,
        ..Site::default()
    };
    site.accounts.origin = "west/1".to_owned();
    site.last_applied.origin = "east/1".to_owned();
    site.last_applied.exported_at_unix_ms = NOW;
    let mut export = AccountsExport {
        origin: "east/1".to_owned(),
        exported_at_unix_ms: NOW,
        ..AccountsExport::default()
    };
    edit(&mut export);
    (
        site,
        ApplyAccountsRequest {
            export: Some(export),
            ..ApplyAccountsRequest::default()
        },
    )
}

fn digest(digit: char) -> String {
    format!("sha256:{}", String::from(digit).repeat(64))
}

fn policy(quota: u64, blocked: &str) -> Option<Policy> {
    Some(Policy {
        quotas: vec![Quota {
            prefix: "shop".to_owned(),
            size: quota,
        }],
        blocklist: blocked
            .chars()
            .flat_map(|it| blocks::entries(&[digest(it)], "leak"))
            .collect(),
        ..Policy::default()
    })
}

#[test]
fn an_export_is_refused_by_its_origin_time_and_level() {
    for ((site, request), reason) in [
        (routine(|it| it.origin.clear()), "is empty"),
        (
            routine(|it| it.origin = "west/1".to_owned()),
            "from this registry",
        ),
        (
            routine(|it| it.exported_at_unix_ms -= 1),
            "older than the last",
        ),
        (routine(|it| it.exported_at_unix_ms *= 2), "in the future"),
        (routine(|it| it.feature_level = 7), "feature level 7"),
    ] {
        let error = make(&site, &request).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn an_export_unblocks_only_what_an_export_has_blocked() {
    let (mut site, request) = routine(|it| it.policy = policy(2, "c"));
    site.accounts.policy = policy(1, "ab");
    site.last_applied.blocked_images = vec![digest('a')];
    for (has_file, quota) in [(false, 2), (true, 1)] {
        site.has_policy_file = has_file;
        let plan = make(&site, &request).unwrap();
        assert_eq!(plan.command.policy, policy(quota, "cb"));
        assert_eq!(plan.command.export.unwrap().blocked_images, [digest('c')]);
        assert_eq!(plan.results.results[0].is_partial, has_file);
    }
}

#[test]
fn names_follow_their_subjects_unless_they_are_kept() {
    let subjects = |pairs: &[(&str, &str)]| {
        pairs
            .iter()
            .map(|(name, subject)| (format!("oidc:{name}"), (*subject).to_owned()))
            .collect()
    };
    let (mut site, mut request) =
        routine(|it| it.subjects = subjects(&[("same", "1"), ("reused", "5"), ("new", "6")]));
    site.accounts.subjects =
        subjects(&[("same", "1"), ("reused", "2"), ("gone", "3"), ("kept", "4")]);
    request.keep = vec!["oidc:kept".to_owned()];
    let changed = make(&site, &request).unwrap().command.subjects;
    assert_eq!(
        changed,
        subjects(&[("reused", "5"), ("new", "6"), ("gone", "")])
    );
}

#[test]
fn a_kept_robot_cannot_share_its_login_name() {
    let robot = Robot {
        login: "robot$ci".to_owned(),
        ..Robot::default()
    };
    let (mut site, mut request) =
        routine(|it| it.robots = [("theirs".to_owned(), robot.clone())].into());
    site.accounts.robots.insert("ours".to_owned(), robot);
    assert!(make(&site, &request).is_ok());
    request.keep = vec!["robot+ours".to_owned()];
    assert!(
        make(&site, &request)
            .unwrap_err()
            .to_string()
            .contains("already logs in")
    );
}
