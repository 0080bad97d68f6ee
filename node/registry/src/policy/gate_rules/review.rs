//! The rules that withhold images while the review of a restore is pending.

use std::sync::Arc;

use roadstead_base::conditions::review;
use roadstead_cluster::metadata::recovery::review::Withheld;

use super::rule::{Condition, Rule};

#[derive(Debug)]
pub(super) struct ReviewRules {
    withheld: Arc<Withheld>,
    images: Arc<Rule>,
    repositories: Arc<Rule>,
    blocklists: Vec<Arc<Rule>>,
}

impl ReviewRules {
    pub(super) fn new(withheld: &Arc<Withheld>) -> Self {
        let rule = |repositories: &[String], condition| {
            let effect = format!("what the review of a restore lists {}", review::reason());
            Arc::new(Rule::new(repositories, false, condition, effect))
        };
        let suffix = format!(": it {}", review::reason());
        let blocklists = withheld.blocks().iter().map(|(project, digests)| {
            let patterns = project
                .iter()
                .flat_map(|name| [name.clone(), format!("{name}/**")]);
            let digests = digests
                .iter()
                .map(|digest| (digest.clone(), suffix.clone()));
            rule(
                &Vec::from_iter(patterns),
                Condition::Blocklist(digests.collect()),
            )
        });
        Self {
            withheld: Arc::clone(withheld),
            images: rule(&[], Condition::WithheldImages),
            repositories: rule(&[], Condition::WithheldRepository),
            blocklists: blocklists.collect(),
        }
    }

    /// `needs_verdicts` is whether the repository has an enforced `vulnerabilities` rule.
    pub(super) fn matching(
        &self,
        repository: &str,
        needs_verdicts: bool,
    ) -> impl Iterator<Item = &Arc<Rule>> {
        let withheld = &self.withheld;
        let is_whole = withheld.has_pulls(repository) || needs_verdicts && withheld.has_verdicts();
        let blocklists = self.blocklists.iter();
        blocklists
            .filter(move |rule| rule.covers(repository))
            .chain(withheld.has_images_in(repository).then_some(&self.images))
            .chain(is_whole.then_some(&self.repositories))
    }
}
