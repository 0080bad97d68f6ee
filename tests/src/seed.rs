//! Seeds for randomized suites, and numeric settings from the environment.

use std::env;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::Rng;

/// A random seed. If dropped during a panic, it prints the command that reproduces the run's
/// choices.
#[derive(Debug)]
pub struct Seed {
    value: u64,
    variable: &'static str,
    target: &'static str,
    // Other variable assignments that are needed to reproduce the run.
    extra_variables: String,
}

impl Seed {
    /// Reads the seed from an environment variable, or generates one. `target` is the `make` target
    /// that runs the suite.
    pub fn from_env(variable: &'static str, target: &'static str) -> Self {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        let fresh = since.map_or(0, |since| u64::from(since.subsec_nanos()));
        Self {
            value: number(variable).unwrap_or(fresh),
            variable,
            target,
            extra_variables: String::new(),
        }
    }

    /// Adds a variable that the random choices also depend on to the reproduction command.
    pub fn extra_variables(mut self, variable: &str, value: u64) -> Self {
        self.extra_variables
            .push_str(&format!(" {variable}={value}"));
        self
    }

    /// Returns a random number generator initialized with this seed.
    pub fn rng(&self) -> Rng {
        Rng::new(self.value)
    }
}

impl Drop for Seed {
    #[expect(
        clippy::print_stderr,
        reason = "the test harness shows it with the failure"
    )]
    fn drop(&mut self) {
        let Self {
            value,
            variable,
            target,
            extra_variables,
        } = self;
        if std::thread::panicking() {
            eprintln!("to repeat its choices: {variable}={value}{extra_variables} make {target}");
        }
    }
}

/// Parses an environment variable as a number, if it is set.
pub fn number(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("{name}={text} is no number")))
}
