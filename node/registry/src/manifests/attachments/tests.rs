use roadstead_base::testing::state::State;
use roadstead_proto::media_type;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{DeleteManifest, DeleteTag, ExpireTrash, PutManifest};
use roadstead_proto::rpc::state::Caller;

use super::*;

fn digest(number: usize) -> Digest {
    format!("sha256:{number:064x}").parse().unwrap()
}

fn client() -> Option<Caller> {
    Some(Caller {
        method: "PUT".to_owned(),
        ..Caller::default()
    })
}

fn delete(state: &mut State, number: usize) {
    let action = Action::DeleteManifest(DeleteManifest {
        repository: "app".into(),
        digest: digest(number).to_string(),
        ..DeleteManifest::default()
    });
    state.apply_after(5, client(), action);
}

fn untag(state: &mut State, tag: &str) {
    let action = Action::DeleteTag(DeleteTag {
        repository: "app".into(),
        tag: tag.into(),
        ..DeleteTag::default()
    });
    state.apply_after(5, client(), action);
}

fn put(state: &mut State, number: usize, tag: Option<String>, subject: Option<Digest>) {
    let action = Action::PutManifest(PutManifest {
        repository: "app".into(),
        digest: digest(number).to_string(),
        media_type: media_type::OCI_IMAGE_MANIFEST.into(),
        body: r#"{"layers":[{"digest":"payload"}]}"#.into(),
        tags: Vec::from_iter(tag),
        subject: subject.map(|it| it.to_string()).unwrap_or_default(),
        ..PutManifest::default()
    });
    state.apply_after(5, client(), action);
}

/// Returns the image `v1`, whose signatures in both forms a client has deleted.
fn revoked() -> (State, [Attachment; 2]) {
    let mut state = State::with_projects();
    state.push("app", 1);
    let tag = format!("sha256-{}.sig", digest(1).hex());
    put(&mut state, 2, Some(tag.clone()), None);
    put(&mut state, 3, None, Some(digest(1)));
    delete(&mut state, 2);
    delete(&mut state, 3);
    let list = Attachment::tag(&tag.parse().unwrap()).unwrap();
    (state, [list, Attachment::referrer(&digest(3), &digest(1))])
}

fn holds(state: &State, signatures: &[Attachment; 2]) -> [bool; 2] {
    signatures.each_ref().map(|signature| {
        let traces = history(state, "app", signature).unwrap().traces;
        assert_eq!(traces.len(), 1);
        traces
            .values()
            .all(|it| matches!(it, Trace::Deleted { .. }))
    })
}

fn empty_trash(state: &mut State) {
    state.apply_after(
        100 * 3_600_000,
        None,
        Action::ExpireTrash(ExpireTrash::default()),
    );
    assert_eq!(trash::attachments(state, "app").unwrap(), []);
}

#[test]
fn a_deletion_holds_until_its_image_is_dropped() {
    for is_by_tag in [false, true] {
        let (mut state, signatures) = revoked();
        assert_eq!(holds(&state, &signatures), [true; 2]);
        match is_by_tag {
            true => untag(&mut state, "v1"),
            false => delete(&mut state, 1),
        }
        assert_eq!(holds(&state, &signatures), [false; 2]);
        state.push("app", 1);
        assert_eq!(holds(&state, &signatures), [false; 2]);
    }
}

#[test]
fn an_image_is_not_dropped_by_a_moved_tag_or_by_one_of_two() {
    let (mut state, signatures) = revoked();
    put(&mut state, 1, Some("latest".into()), None);
    untag(&mut state, "v1");
    assert_eq!(holds(&state, &signatures), [true; 2]);
    put(&mut state, 4, Some("latest".into()), None);
    assert_eq!(holds(&state, &signatures), [true; 2]);
}

#[test]
fn a_deletion_and_its_end_outlast_the_trash() {
    let (mut state, signatures) = revoked();
    empty_trash(&mut state);
    assert_eq!(holds(&state, &signatures), [true; 2]);
    assert!(
        history(&state, "app", &signatures[0])
            .unwrap()
            .unread
            .is_some()
    );
    untag(&mut state, "v1");
    empty_trash(&mut state);
    assert_eq!(holds(&state, &signatures), [false; 2]);
}
