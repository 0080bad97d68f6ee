//! The reason why a policy refuses a request.

use std::fmt;

/// Starts the message of every exceeded quota, before its prefix.
pub const QUOTA_EXCEEDED: &str = "quota exceeded for `";

/// A message for the client that a policy has refused.
#[derive(Clone, Debug)]
pub struct Denial {
    message: String,
    quota: Option<Box<Quota>>,
}

#[derive(Clone, Debug)]
struct Quota {
    prefix: String,
    /// The message for a client that may not see the usage of the prefix.
    without_figures: String,
}

impl Denial {
    /// Describes an exceeded quota. Only `figures` may reveal its usage. `cause` directly follows
    /// the prefix in a message without figures.
    pub fn of_quota(prefix: &str, cause: &str, figures: &str, remedy: &str) -> Self {
        let quota = Quota {
            prefix: prefix.to_owned(),
            without_figures: format!("{QUOTA_EXCEEDED}{prefix}`{cause}; {remedy}"),
        };
        Self {
            message: format!("{QUOTA_EXCEEDED}{prefix}`: {figures}; {remedy}"),
            quota: Some(Box::new(quota)),
        }
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    /// Rewrites the message, both with and without figures.
    pub fn reworded(mut self, reword: impl Fn(String) -> String) -> Self {
        self.message = reword(self.message);
        if let Some(quota) = &mut self.quota {
            quota.without_figures = reword(std::mem::take(&mut quota.without_figures));
        }
        self
    }

    /// Removes the figures of an exceeded quota, unless the client may see those of its prefix.
    pub(crate) fn conceal_quota(&mut self, may_see: impl FnOnce(&str) -> bool) {
        if let Some(quota) = self.quota.take_if(|quota| !may_see(&quota.prefix)) {
            self.message = quota.without_figures;
        }
    }
}

impl From<String> for Denial {
    fn from(message: String) -> Self {
        let quota = None;
        Self { message, quota }
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_shown_only_for_a_visible_prefix() {
        let shown = |visible: &str| {
            let denial = Denial::of_quota("shop", " by manifests", "3 of 4 used", "wait; retry");
            let mut denial = denial.reworded(|text| format!("SBOM: {text}"));
            denial.conceal_quota(|prefix| prefix == visible);
            denial.to_string()
        };
        assert_eq!(
            shown("shop"),
            "SBOM: quota exceeded for `shop`: 3 of 4 used; wait; retry"
        );
        assert_eq!(
            shown("bank"),
            "SBOM: quota exceeded for `shop` by manifests; wait; retry"
        );
    }
}
