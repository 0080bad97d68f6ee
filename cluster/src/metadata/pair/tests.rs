//! Two states exchange messages that are delayed, repeated and lost, while users create and revoke
//! tokens at both and operators force promotions.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use roadstead_proto::rpc::metadata::change_account::{self, CreateToken, RevokeAll, SignIn};
use roadstead_proto::rpc::metadata::command::Action;
use roadstead_proto::rpc::metadata::{ChangeAccount, Command, FoundCluster};
use roadstead_proto::rpc::sites::Report;
use roadstead_proto::rpc::state::{Account, Credential};

use super::*;
use crate::metadata::state::view::Memory;
use crate::metadata::{FEATURE_LEVEL, apply};

const USERS: [&str; 2] = ["ada", "bob"];

/// The news of a site, and its transfer if it is the primary.
type Message = (News, Option<(u64, BTreeMap<String, Account>)>);

#[derive(Default)]
struct Site {
    state: Memory,
    unix_ms: u64,
    inbox: Vec<Message>,
}

impl Site {
    fn new(role: Role, unix_ms: u64) -> Self {
        let mut site = Self {
            unix_ms,
            ..Self::default()
        };
        site.apply(Action::FoundCluster(FoundCluster {
            cluster_id: "c".into(),
            grace_ms: 100,
            feature_level: FEATURE_LEVEL,
        }));
        site.change(Change::Join(Pair {
            position: Some(Position {
                term: 1,
                role: role.into(),
                ..Position::default()
            }),
            ..Pair::default()
        }));
        site
    }

    fn apply(&mut self, action: Action) -> bool {
        self.unix_ms += 1;
        let command = Command {
            unix_ms: self.unix_ms,
            action: Some(action),
            ..Command::default()
        };
        let mut transaction = Transaction::new(&self.state);
        let response = apply(&mut transaction, &command).unwrap();
        self.state.write(transaction.into_changes());
        response == done()
    }

    fn change(&mut self, change: Change) {
        let change = Some(change);
        self.apply(Action::ChangePair(Box::new(ChangePair { change })));
    }

    fn account(&mut self, user: &str, change: change_account::Change) -> bool {
        self.apply(Action::ChangeAccount(ChangeAccount {
            user: user.into(),
            change: Some(change),
        }))
    }

    fn pair(&self) -> Pair {
        get(&self.state).unwrap().unwrap()
    }

    fn tokens(&self, user: &str) -> BTreeSet<String> {
        let account = crate::metadata::accounts::get(&self.state, user).unwrap();
        BTreeSet::from_iter(
            account
                .unwrap_or_default()
                .tokens
                .into_iter()
                .map(|it| it.id),
        )
    }

    fn create_token(&mut self, user: &str, id: &str) {
        let credential = Some(Credential {
            id: id.into(),
            ..Credential::default()
        });
        let sign_in = SignIn {
            session: credential.clone(),
            ..SignIn::default()
        };
        assert!(self.account(user, change_account::Change::SignIn(sign_in)));
        let create = CreateToken {
            session_id: id.into(),
            token: credential,
        };
        assert!(self.account(user, change_account::Change::CreateToken(create)));
    }

    fn message(&self) -> Message {
        let (pair, (changes, serial)) = (self.pair(), queue::page(&self.state).unwrap());
        let report = Report {
            position: pair.position.clone(),
            serial,
            ..Report::default()
        };
        let transfer = (own(&pair).role() == Role::Primary)
            .then(|| (pair.offered, accounts::all_shared(&self.state).unwrap()));
        let news = News {
            report: Some(report),
            changes,
            asks_to_yield: false,
        };
        (news, transfer)
    }

    fn receive(&mut self, (news, transfer): Message) {
        let report = news.report.clone().unwrap();
        self.change(Change::Receive(news));
        if let (Some((version, accounts)), Some(theirs)) = (transfer, report.position) {
            self.change(Change::Follow(Follow {
                basis: Some(TransferBasis {
                    term: theirs.term,
                    version,
                    serial: report.serial,
                    seen: theirs.seen,
                }),
                accounts: accounts::differing(&self.state, accounts).unwrap(),
                is_last: true,
                warnings: Vec::new(),
            }));
        }
    }

    fn promote(&mut self) {
        self.change(Change::Promote(own(&self.pair()).term + 1));
    }
}

fn converge(sites: &mut [Site; 2]) {
    for from in [0, 1].repeat(4) {
        let message = sites[from].message();
        sites[1 - from].receive(message);
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::with_cases(1_000) })]

    #[test]
    fn a_revoked_token_never_returns_and_no_other_is_lost(
        steps in prop::collection::vec((0..12_u8, 0..2_usize, any::<usize>()), 0..60),
        clock in 0..2_000_u64,
    ) {
        let mut sites = [Site::new(Role::Primary, 1_000), Site::new(Role::Follower, clock)];
        // The user of each token that must survive, and the tokens that each site has ended.
        let mut safe = BTreeMap::<String, &str>::new();
        let (mut ended, mut revoked_users) = ([BTreeSet::new(), BTreeSet::new()], BTreeSet::new());
        for (number, (step, at, choice)) in steps.into_iter().enumerate() {
            let (site, user) = (&mut sites[at], USERS[choice % 2]);
            match step {
                0..=2 => {
                    site.create_token(user, &number.to_string());
                    if !revoked_users.contains(user) {
                        safe.insert(number.to_string(), user);
                    }
                }
                3 => {
                    if let Some(id) = site.tokens(user).pop_first() {
                        site.account(user, change_account::Change::RevokeToken(id.clone()));
                        safe.remove(&id);
                        ended[at].insert(id);
                    }
                }
                4 => {
                    ended[at].extend(site.tokens(user));
                    site.account(user, change_account::Change::RevokeAll(RevokeAll {}));
                    safe.retain(|_, owner| *owner != user);
                    revoked_users.insert(user);
                }
                5 => site.promote(),
                6 | 7 => {
                    let message = site.message();
                    sites[1 - at].inbox.push(message);
                }
                8..=10 if !site.inbox.is_empty() => site.receive(site.inbox[choice % site.inbox.len()].clone()),
                _ => {
                    converge(&mut sites);
                    revoked_users.clear();
                }
            }
            for (site, ended) in sites.iter().zip(&ended) {
                prop_assert!(USERS.iter().all(|it| site.tokens(it).is_disjoint(ended)));
            }
        }
        converge(&mut sites);
        sites[0].promote();
        converge(&mut sites);
        for user in USERS {
            let tokens = sites[0].tokens(user);
            prop_assert_eq!(&tokens, &sites[1].tokens(user));
            prop_assert!(ended.iter().all(|it| it.is_disjoint(&tokens)));
            prop_assert!(safe.iter().all(|(id, owner)| *owner != user || tokens.contains(id)));
        }
        let [primary, follower] = sites.each_ref().map(Site::pair);
        prop_assert_eq!((primary.queued, follower.queued), (0, 0));
        prop_assert_eq!(own(&follower).applied, own(&primary).version);
    }
}
