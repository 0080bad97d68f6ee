//! Deleting manifests, in bounded steps when they have many tags.

use expect_test::expect;
use roadstead_cluster::metadata::limits::TAGS_PER_DELETION_STEP;
use roadstead_cluster::{garbage, read};
use roadstead_proto::rpc::metadata::response::Outcome;

use super::blobs::mark_deleting;
use super::machine::{Machine, check};
use super::render;

#[test]
fn deleting_a_manifest_removes_its_tags_and_releases_its_blobs() {
    check(
        "push d in a
         put m in a of d tags x y
         put other in a tags z",
        "@7 delete m in a",
        expect![[r#"
            finished
            + candidates 207 a/d
            + clock = 7
            - contents a/m
            ~ links a/d = hold 207 u1000
            - manifest_bodies a/m
            - manifest_in m/a
            - manifests a/m
            - references a/d/m
            ~ repositories a = manifests 1 tags 1 links 1 created u1000
            - tagged_by a/m/x
            - tagged_by a/m/y
            - tags a/x
            - tags a/y
        "#]],
    );
}

#[test]
fn a_blob_that_another_manifest_references_stays_retained() {
    check(
        "push d in a
         put m1 in a of d
         put m2 in a of d",
        "@7 delete m1 in a",
        expect![[r#"
            finished
            + clock = 7
            - contents a/m1
            - manifest_bodies a/m1
            - manifest_in m1/a
            - manifests a/m1
            - references a/d/m1
            ~ repositories a = manifests 1 tags 0 links 1 created u1000
            - unheld 0 a/m1
        "#]],
    );
}

#[test]
fn deleting_a_missing_manifest_is_refused() {
    check(
        "put m in a",
        "delete x in a
         delete m in b",
        expect![[r#"
            > delete x in a
            refused MANIFEST_UNKNOWN
            > delete m in b
            refused MANIFEST_UNKNOWN
        "#]],
    );
}

#[test]
fn continuing_a_completed_or_unknown_deletion_reports_finished() {
    check(
        "put m in a
         put n in a tags x
         delete m in a",
        "continue m in a
         continue n in a
         continue x in b",
        expect![[r#"
            > continue m in a
            finished
            > continue n in a
            finished
            > continue x in b
            finished
        "#]],
    );
}

/// Returns a state in which a manifest with `count` tags has had one deletion step.
fn partly_deleted(count: usize) -> Machine {
    let mut machine = Machine::after(&format!(
        "push d in a
         put m in a of d tags t*{count}"
    ));
    assert_eq!(tags(&machine), count);
    let response = machine.apply("delete m in a");
    assert_eq!(render::response(&response), "to be continued");
    machine
}

fn tags(machine: &Machine) -> usize {
    let page = read::tags(&machine.state, "a", None, usize::MAX).expect("a look");
    let page = page.expect("a page");
    let repository = read::repository(&machine.state, "a").expect("a look");
    let counted = repository.expect("a repository").tags;
    assert_eq!(counted, page.items.len() as u64);
    page.items.len()
}

#[test]
fn tags_up_to_the_step_limit_are_removed_in_one_command() {
    let count = TAGS_PER_DELETION_STEP;
    let mut machine = Machine::after(&format!("put m in a tags t*{count}"));
    let response = machine.apply("delete m in a");
    assert_eq!(render::response(&response), "finished");
    assert_eq!(tags(&machine), 0);
}

#[test]
fn many_tags_are_removed_in_steps_and_the_manifest_last() {
    let mut machine = partly_deleted(2 * TAGS_PER_DELETION_STEP + 1);
    assert_eq!(tags(&machine), TAGS_PER_DELETION_STEP + 1);
    let response = machine.apply("continue m in a");
    assert_eq!(render::response(&response), "to be continued");
    assert_eq!(tags(&machine), 1);
    expect![[r#"
        finished
        + candidates 207 a/d
        + clock = 7
        - contents a/m
        - deletions a/m
        ~ links a/d = hold 207 u1000
        - manifest_bodies a/m
        - manifest_in m/a
        - manifests a/m
        - references a/d/m
        ~ repositories a = manifests 0 tags 0 links 1 created u1000
        - tagged_by a/m/t512
        - tags a/t512
    "#]]
    .assert_eq(&machine.steps("@7 continue m in a"));
}

/// A scan from the start has to skip the tombstones of earlier steps, so each step would be slower
/// than the previous one.
#[test]
fn a_step_resumes_its_scan_after_the_removed_rows() {
    let machine = partly_deleted(2 * TAGS_PER_DELETION_STEP + 1);
    let searches = machine.searches("continue m in a");
    assert!(
        searches < 10,
        "{searches} for {TAGS_PER_DELETION_STEP} tags"
    );
    let mut machine = Machine::after("push d in a");
    machine.given_many((0..400).map(|number| format!("put m{number} in a of d tags t{number}")));
    machine.apply("delete-repository a");
    for _ in 0..4 {
        let searches = machine.searches("continue-repository a");
        assert!(searches < 10, "{searches} for a step");
        machine.apply("continue-repository a");
    }
}

#[test]
fn expiring_images_that_share_a_layer_does_not_rescan_its_pins() {
    let mut machine = Machine::after("push d in a");
    machine.apply("start 1 instance1 3");
    machine.given("start 2 instance2 3\nlevel 3");
    machine.given_many((0..1_200).map(|number| format!("put m{number} in a of d")));
    machine.apply("delete-repository a");
    machine.given_many((0..40).map(|_| "continue-repository a".to_owned()));
    for _ in 0..3 {
        let searches = machine.searches("@10000 expire-trash");
        assert!(searches < 10, "{searches} for a step");
        let response = machine.apply("@10000 expire-trash");
        assert!(matches!(response.outcome, Some(Outcome::TrashChanged(it)) if it.manifests > 0));
    }
}

#[test]
fn a_manifest_that_is_being_deleted_reads_as_absent_and_refuses_writes() {
    let mut machine = partly_deleted(TAGS_PER_DELETION_STEP + 1);
    assert_eq!(read::manifest(&machine.state, "a", "m").unwrap(), None);
    let deletions = read::deletions(&machine.state, 10).unwrap();
    assert_eq!(deletions, [("a".to_owned(), "m".to_owned())]);
    let text = machine.steps(
        "put m in a tags x
         delete m in a
         put index in a of m*
         unlink d in a
         condemn a/d",
    );
    expect![[r#"
        > put m in a tags x
        refused DELETING
        > delete m in a
        refused MANIFEST_UNKNOWN
        > put index in a of m*
        refused BLOB_UNKNOWN m
        > unlink d in a
        refused STILL_REFERENCED m
        > condemn a/d
        condemned links 0 objects 0
    "#]]
    .assert_eq(&text);
}

#[test]
fn a_tag_can_be_moved_or_deleted_during_its_manifests_deletion() {
    let mut machine = partly_deleted(TAGS_PER_DELETION_STEP + 2);
    let text = machine.steps(
        "put other in a tags t256
         untag t257 in a
         continue m in a",
    );
    expect![[r#"
        > put other in a tags t256
        done
        + contents a/other
        + manifest_bodies a/other = body of other
        + manifest_in other/a
        + manifests a/other = image size 13 u1000
        ~ repositories a = manifests 2 tags 2 links 1 created u1000
        - tagged_by a/m/t256
        + tagged_by a/other/t256
        ~ tags a/t256 = other u1000
        > untag t257 in a
        done
        ~ manifests a/m = image size 9 u1000 unheld 0 deleting
        ~ repositories a = manifests 2 tags 1 links 1 created u1000
        - tagged_by a/m/t257
        - tags a/t257
        + unheld 0 a/m
        > continue m in a
        finished
        + candidates 200 a/d
        - contents a/m
        - deletions a/m
        - manifest_bodies a/m
        - manifest_in m/a
        - manifests a/m
        - references a/d/m
        ~ repositories a = manifests 1 tags 1 links 1 created u1000
        - unheld 0 a/m
    "#]]
    .assert_eq(&text);
    let tagged = read::tag(&machine.state, "a", "t256").unwrap();
    assert_eq!(tagged.unwrap().digest, "other");
}

#[test]
fn a_new_index_does_not_stop_the_deletion_of_an_optional_child() {
    let mut machine = partly_deleted(TAGS_PER_DELETION_STEP + 1);
    let text = machine.steps(
        "put index in a of m*?
         continue m in a",
    );
    expect![[r#"
        > put index in a of m*?
        done
        + contents a/index = m
        + manifest_bodies a/index = body of index
        + manifest_in index/a
        + manifests a/index = image size 13 u1000 unheld 0
        + references a/m/index
        ~ repositories a = manifests 2 tags 1 links 1 created u1000
        + unheld 0 a/index
        > continue m in a
        finished
        + candidates 200 a/d
        - contents a/m
        - deletions a/m
        - manifest_bodies a/m
        - manifest_in m/a
        - manifests a/m
        - references a/d/m
        ~ repositories a = manifests 1 tags 0 links 1 created u1000
        - tagged_by a/m/t256
        - tags a/t256
    "#]]
    .assert_eq(&text);
}

#[test]
fn deletions_of_one_digest_in_two_repositories_are_independent() {
    let mut machine = partly_deleted(TAGS_PER_DELETION_STEP + 1);
    machine.given("put m in b");
    assert!(read::manifest(&machine.state, "b", "m").unwrap().is_some());
    machine.given("continue m in a");
    let body = read::manifest_body(&machine.state, "b", "m").unwrap();
    assert_eq!(body, &b"body of m"[..]);
}

#[test]
fn explain_reports_deletions_in_progress() {
    let mut machine = partly_deleted(TAGS_PER_DELETION_STEP + 1);
    machine.given("put m in b");
    machine.given("put m in c");
    mark_deleting(&mut machine, "c");
    let explained = garbage::explain(&machine.state, "m", 9).unwrap();
    let kept = explained.kept.iter();
    let kept: Vec<_> = kept
        .map(|kept| (&*kept.repository, kept.is_deleting))
        .collect();
    assert_eq!(kept, [("a", true), ("b", false), ("c", true)]);
}
