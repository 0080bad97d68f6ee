//! The order and the cost of the trash's pages.

use roadstead_base::testing::state::State;
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::response::Outcome;
use roadstead_proto::rpc::metadata::{ContinueDeletion, DeleteManifest, DeleteRepository};

use super::{Filter, Page, Principal, TrashedItem, page};
use crate::browse::{Parameters, Sort};

fn delete_images(state: &mut State, repository: &str, count: usize) {
    for number in 0..count {
        state.push(repository, number);
        state.apply(Action::DeleteManifest(DeleteManifest {
            repository: repository.into(),
            digest: format!("sha256:{number:064x}"),
            ..DeleteManifest::default()
        }));
    }
}

fn delete_repository(state: &mut State, repository: &str, count: usize) {
    (0..count).for_each(|number| state.push(repository, number));
    let mut outcome = state.apply(Action::DeleteRepository(DeleteRepository {
        repository: repository.into(),
        purge: false,
    }));
    while matches!(outcome, Outcome::Deletion(it) if !it.is_finished) {
        outcome = state.apply(Action::ContinueDeletion(ContinueDeletion {
            repository: repository.into(),
            digest: String::new(),
        }));
    }
}

fn read(
    state: &State,
    principal: &Principal,
    repository: &str,
    parameters: Parameters<'_>,
) -> (Page<TrashedItem>, usize) {
    let filter = Filter {
        repositories: repository.parse().ok(),
        run: None,
    };
    let listing = parameters.listing(Sort::TRASH).unwrap();
    state.count(|view| page(view, principal, &filter, None, &listing, 0))
}

fn names(page: &Page<TrashedItem>) -> Vec<String> {
    let name = |it: &TrashedItem| format!("{}:{}", it.repository, it.tag);
    page.items.iter().map(name).collect()
}

#[test]
fn a_first_page_costs_the_same_in_a_larger_trash() {
    let costs = |count| {
        let mut state = State::with_projects();
        delete_images(&mut state, "shop/app", 2);
        delete_images(&mut state, "bank/app", count);
        delete_repository(&mut state, "zoo/app", count);
        let [mia, nobody] = [Some("mia"), None].map(|it| Principal::in_projects(it, &state));
        let admin = Principal::UNRESTRICTED;
        [(&admin, ""), (&admin, "zoo/app"), (&mia, ""), (&nobody, "")].map(|(who, repository)| {
            let (page, rows) = read(&state, who, repository, Parameters::default());
            (page.items.len(), page.is_partial, rows)
        })
    };
    let small = costs(1_500);
    assert_eq!(
        small.map(|it| (it.0, it.1)),
        [(50, true), (50, true), (2, false), (0, false)]
    );
    assert!(small[2].2 < 200 && small[3].2 < 10, "{small:?}");
    assert_eq!(costs(3_000), small);
}

#[test]
fn a_team_with_one_large_item_does_not_read_the_entries_of_others() {
    let [small, large] = [1_100, 2_200].map(|others| {
        let mut state = State::with_projects();
        delete_repository(&mut state, "shop/app", 600);
        delete_images(&mut state, "bank/app", others);
        let mia = Principal::in_projects(Some("mia"), &state);
        let (page, rows) = read(&state, &mia, "", Parameters::default());
        (names(&page), page.is_partial, rows)
    });
    assert_eq!((&*small.0, small.1), (&["shop/app:".to_owned()][..], false));
    assert_eq!(small, large);
}

#[test]
fn pages_lead_through_every_item_in_both_directions() {
    let mut state = State::with_projects();
    delete_images(&mut state, "shop/old", 3);
    delete_repository(&mut state, "shop/app", 1_200);
    delete_images(&mut state, "bank/app", 700);
    delete_repository(&mut state, "shop/app", 2);
    let numbered = |name: &str, count: usize| {
        Vec::from_iter((0..count).rev().map(|it| format!("{name}:v{it}")))
    };
    let deleted = vec!["shop/app:".to_owned()];
    let mut content = numbered("shop/app", 1_200);
    // The first two images were pushed again, and so belong to the second deletion.
    content.truncate(1_198);
    content.sort_by(|a, b| b.cmp(a));
    let (bank, old) = (numbered("bank/app", 700), numbered("shop/old", 3));
    let again = numbered("shop/app", 2);
    let (admin, mia) = (
        Principal::UNRESTRICTED,
        Principal::in_projects(Some("mia"), &state),
    );
    for (who, repository, limit, expected) in [
        (&admin, "", 234, [&deleted, &bank, &deleted, &old]),
        (&mia, "", 1, [&deleted, &deleted, &old, &Vec::new()]),
        (&mia, "shop/app", 4, [&deleted, &again, &deleted, &content]),
    ] {
        for order in ["desc", "asc"] {
            let mut expected = Vec::from_iter(expected.into_iter().flatten().cloned());
            if order == "asc" {
                expected.reverse();
            }
            let at = |cursor: &str, limit: usize| {
                let parameters = Parameters {
                    cursor,
                    order,
                    limit: Some(limit),
                    ..Parameters::default()
                };
                read(&state, who, repository, parameters).0
            };
            let mut page = at("", limit);
            let mut found = names(&page);
            assert_eq!(page.previous, None);
            while let Some(next) = &page.next {
                let following = at(next, if limit == 4 { 400 } else { limit });
                let back = at(following.previous.as_ref().unwrap(), page.items.len());
                assert_eq!(names(&back), names(&page));
                page = following;
                found.extend(names(&page));
                assert!(page.total <= expected.len() as u64);
                assert!(page.is_partial || page.total == expected.len() as u64);
            }
            assert_eq!(found, expected, "{repository} {order}");
        }
    }
}
