//! What a member of one project reads does not depend on the size of the others.

use roadstead_auth::Principal;
use roadstead_base::testing::state::State;
use roadstead_registry::audit;

use super::findings::scope::Scope;
use super::lists::{repositories, search};
use super::{Parameters, Sort};

/// Returns the number of results of each query, and the rows that it read.
fn costs(others: usize) -> [(usize, usize); 6] {
    let mut state = State::with_projects();
    for name in ["shop", "shop/app", "shop/web"] {
        state.push(name, 1);
    }
    for number in 0..others {
        for project in ["bank", "shop-2", "shopping", "zoo"] {
            state.push(&format!("{project}/app{number}"), 1);
        }
    }
    let mia = Principal::in_projects(Some("mia"), &state);
    let listing = |text| {
        let parameters = Parameters {
            text,
            ..Parameters::default()
        };
        parameters.listing(Sort::SEARCH).unwrap()
    };
    let find = |text| state.count(|it| Ok(search::search(it, &mia, &listing(text))?.items.len()));
    [
        state.count(|it| {
            Ok(repositories::list(it, &mia, "", &listing(""))?
                .0
                .items
                .len())
        }),
        find("app"),
        find("v1"),
        find("sha256:00000000"),
        state.count(|it| {
            let scope = Scope::new(&mia, "", false, Default::default()).unwrap();
            let mut images = 0;
            scope.for_each(it, true, |_| images += 1)?;
            Ok(images)
        }),
        state.count(|it| {
            let (events, _) = audit::window(it, Some("shop"), u64::MAX, 50)?;
            Ok(events.iter().filter(|it| it.tag == "v1").count())
        }),
    ]
}

#[test]
fn a_member_reads_as_many_rows_in_a_large_registry_as_in_a_small_one() {
    let costs_in_small = costs(100);
    assert_eq!(costs_in_small.map(|it| it.0), [3, 1, 3, 3, 3, 3]);
    assert_eq!(costs(1_000), costs_in_small);
}
