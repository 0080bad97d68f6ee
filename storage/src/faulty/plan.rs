//! Selects the fault for each call, as a pure function of the plan, the action and the call count.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use crate::action::Action;
use crate::error::Error;

/// The error that an injected failure returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedError {
    /// [`Error::Unavailable`]
    Unavailable,
    /// [`Error::NoSpace`]
    NoSpace,
    /// [`Error::PermissionDenied`]
    PermissionDenied,
    /// [`Error::NotFound`]
    NotFound,
    /// [`Error::Corrupt`]
    Corrupt,
}

impl InjectedError {
    pub(super) fn error(self, action: Action) -> Error {
        let system = |kind: io::ErrorKind| {
            let injected = io::Error::new(kind, "an injected fault");
            Error::from_io(action.as_str(), Path::new("a faulty store"), injected)
        };
        match self {
            Self::Unavailable => system(io::ErrorKind::TimedOut),
            Self::NoSpace => system(io::ErrorKind::StorageFull),
            Self::PermissionDenied => system(io::ErrorKind::PermissionDenied),
            Self::NotFound => system(io::ErrorKind::NotFound),
            Self::Corrupt => Error::corrupt(action.as_str(), "an injected fault"),
        }
    }
}

/// The fault injected into one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Returns an error without making the call.
    Fail(InjectedError),
    /// Makes the call and then returns an error, as if the response were lost.
    FailAfter(InjectedError),
    /// Makes the call after this delay.
    Delay(Duration),
}

/// An assignment of faults to calls.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    scripted: BTreeMap<(Action, u64), Fault>,
    always: BTreeMap<Action, Fault>,
    seeded: Option<Seeded>,
}

#[derive(Clone, Debug)]
struct Seeded {
    seed: u64,
    per_thousand: u64,
    faults: Vec<Fault>,
}

impl Plan {
    /// Returns a plan without faults.
    pub fn none() -> Self {
        Self::default()
    }

    /// Returns a plan with pseudorandom faults that are reproducible from the seed. For every
    /// action, about `per_thousand` in 1,000 calls get one of `faults`.
    pub fn seeded(seed: u64, per_thousand: u64, faults: &[Fault]) -> Self {
        let seeded = Seeded {
            seed,
            per_thousand,
            faults: faults.to_vec(),
        };
        Self {
            seeded: Some(seeded),
            ..Self::default()
        }
    }

    /// Injects `fault` into the `nth` call of the action, counting from 1.
    #[must_use]
    pub fn on(mut self, action: Action, nth: u64, fault: Fault) -> Self {
        self.scripted.insert((action, nth), fault);
        self
    }

    /// Injects `fault` into every call of the action that has no scripted fault of its own.
    #[must_use]
    pub fn always(mut self, action: Action, fault: Fault) -> Self {
        self.always.insert(action, fault);
        self
    }

    pub(super) fn fault(&self, action: Action, nth: u64) -> Option<Fault> {
        let scripted = self
            .scripted
            .get(&(action, nth))
            .or_else(|| self.always.get(&action));
        scripted
            .copied()
            .or_else(|| self.seeded.as_ref()?.fault(action, nth))
    }
}

impl Seeded {
    fn fault(&self, action: Action, nth: u64) -> Option<Fault> {
        let mut state = self.seed;
        for byte in action.as_str().bytes() {
            state = mixed(state ^ u64::from(byte));
        }
        let drawn = mixed(state ^ nth);
        if drawn % 1000 >= self.per_thousand || self.faults.is_empty() {
            return None;
        }
        let chosen = mixed(drawn) % self.faults.len() as u64;
        self.faults.get(usize::try_from(chosen).ok()?).copied()
    }
}

/// Diffuses every input bit over the output, using the splitmix64 finalizer.
fn mixed(input: u64) -> u64 {
    let mut value = input.wrapping_add(0x9e37_79b9_7f4a_7c15);
    value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// The number of calls of each action, and the number of injected faults.
#[derive(Debug, Default)]
pub(super) struct Calls {
    counted: BTreeMap<Action, u64>,
    pub(super) injected: u64,
}

impl Calls {
    pub(super) fn count(&mut self, action: Action) -> u64 {
        let count = self.counted.entry(action).or_default();
        *count += 1;
        *count
    }

    pub(super) fn of(&self, action: Action) -> u64 {
        self.counted.get(&action).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAULTS: [Fault; 2] = [
        Fault::Fail(InjectedError::Unavailable),
        Fault::FailAfter(InjectedError::Unavailable),
    ];

    fn drawn(plan: &Plan) -> Vec<Option<Fault>> {
        (1..=10_000)
            .map(|nth| plan.fault(Action::Write, nth))
            .collect()
    }

    #[test]
    fn same_seed_gives_the_same_faults() {
        let faults = drawn(&Plan::seeded(7, 100, &FAULTS));
        assert_eq!(faults, drawn(&Plan::seeded(7, 100, &FAULTS)));
        assert_ne!(faults, drawn(&Plan::seeded(8, 100, &FAULTS)));
    }

    #[test]
    fn seeded_plan_matches_its_rate_and_uses_every_fault() {
        let faults: Vec<_> = drawn(&Plan::seeded(7, 100, &FAULTS))
            .into_iter()
            .flatten()
            .collect();
        assert!((800..1200).contains(&faults.len()), "{}", faults.len());
        assert!(FAULTS.iter().all(|fault| faults.contains(fault)));
        assert!(
            drawn(&Plan::seeded(7, 0, &FAULTS))
                .iter()
                .all(Option::is_none)
        );
        assert!(
            drawn(&Plan::seeded(7, 1000, &FAULTS))
                .iter()
                .all(Option::is_some)
        );
        assert!(
            drawn(&Plan::seeded(7, 1000, &[]))
                .iter()
                .all(Option::is_none)
        );
    }

    #[test]
    fn script_comes_before_always_before_seed() {
        let [first, second] = FAULTS;
        let third = Fault::Delay(Duration::ZERO);
        let plan = Plan::seeded(1, 1000, &[third])
            .always(Action::Write, second)
            .on(Action::Write, 2, first);
        assert_eq!(plan.fault(Action::Write, 1), Some(second));
        assert_eq!(plan.fault(Action::Write, 2), Some(first));
        assert_eq!(plan.fault(Action::Read, 2), Some(third));
    }

    #[test]
    fn failures_map_to_the_matching_error_kind() {
        let table = [
            (InjectedError::Unavailable, "unavailable"),
            (InjectedError::NoSpace, "no_space"),
            (InjectedError::PermissionDenied, "permission_denied"),
            (InjectedError::NotFound, "not_found"),
            (InjectedError::Corrupt, "corrupt"),
        ];
        for (failure, expected) in table {
            assert_eq!(failure.error(Action::Read).kind(), expected);
        }
    }
}
