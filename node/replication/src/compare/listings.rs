//! Obtains the listings that a rule compares. For a site that has none, it builds one from `HEAD`s.

use std::collections::BTreeSet;

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use roadstead_proto::digest_tag::is_attachment_tag;
use roadstead_proto::{Reference, RepositoryName};
use roadstead_remote::sites::listing::{Entry, Listing};
use roadstead_remote::sites::sync::NAMES_MAX;

use super::listed::Listed;
use crate::Error;
use crate::copy::copier::Pair;
use crate::limits::{FOCUS_MAX, QUESTIONS_AT_ONCE};
use crate::rule::route::Route;
use crate::site::RuleSite;

/// The names that a comparison begins with. Without any, it covers the whole repository.
pub(crate) type Focus = BTreeSet<Reference>;

/// The tags that could not be resolved. Neither listing has them.
pub(crate) type Failures = Vec<(Reference, Error)>;

async fn whole(site: &dyn RuleSite, name: &RepositoryName) -> Result<Option<Listing>, Error> {
    let mut listing = Listing::default();
    loop {
        let Some(page) = site.listing(name, &[], listing.next.as_deref()).await? else {
            return Ok(None);
        };
        if page.next.is_some() && page.next == listing.next {
            return Err(Error::Other("the listing repeats a page".to_owned()));
        }
        listing.extend(page);
        if listing.next.is_none() {
            return Ok(Some(listing));
        }
    }
}

/// One site's part of a focused comparison.
struct Side<'a> {
    site: &'a dyn RuleSite,
    name: &'a RepositoryName,
    /// `None` once the site has not answered.
    listing: Option<Listing>,
    asked: Focus,
}

impl Side<'_> {
    /// Returns whether it had to ask, or `None` if a whole listing is cheaper.
    async fn cover(&mut self, names: &Focus) -> Result<Option<bool>, Error> {
        let Some(listing) = &mut self.listing else {
            return Ok(Some(false));
        };
        let is_new = |it: &&Reference| !listing.knows(it) && self.asked.insert((*it).clone());
        let names = Vec::from_iter(names.iter().filter(is_new).cloned());
        if names.len() > FOCUS_MAX {
            return Ok(None);
        }
        let asked = Vec::from_iter(
            names
                .chunks(NAMES_MAX)
                .map(|it| self.site.listing(self.name, it, None)),
        );
        for page in futures::future::try_join_all(asked).await? {
            match (page, &mut self.listing) {
                (Some(page), _) if page.next.is_some() => return Ok(None),
                (Some(page), Some(listing)) => listing.extend(page),
                _ => self.listing = None,
            }
        }
        Ok(Some(!names.is_empty()))
    }
}

/// Extends the listings until they cover the same names. Returns `None` if there are too many.
async fn focused(
    rule: &Route,
    pair: &Pair,
    focus: &Focus,
) -> Result<Option<[Option<Listing>; 2]>, Error> {
    let ends = [(rule.source(), &pair.source), (rule.target(), &pair.target)];
    let mut sides = ends.map(|(site, name)| Side {
        site,
        name,
        listing: Some(Listing::default()),
        asked: Focus::new(),
    });
    // This site is asked first, which saves a round trip.
    let (mut names, first) = (focus.clone(), usize::from(!rule.is_push()));
    for turn in first.. {
        let side = &mut sides[turn % 2];
        match side.cover(&names).await? {
            None => return Ok(None),
            Some(false) if turn > first => break,
            Some(_) => names.extend(side.listing.iter().flat_map(Listing::names).cloned()),
        }
    }
    Ok(Some(sides.map(|it| it.listing)))
}

async fn resolved(
    rule: &Route,
    (site, name): (&dyn RuleSite, &RepositoryName),
    tags: Vec<Reference>,
    failures: &mut Failures,
) -> Result<Listing, Error> {
    let resolve = |tag: Reference| {
        let head = async move {
            match site.resolve(name, &tag).await {
                Err(error) if rule.is_outage(&error).await => Err(error),
                head => Ok((tag, head)),
            }
        };
        head.boxed()
    };
    let mut heads = stream::iter(tags)
        .map(resolve)
        .buffer_unordered(QUESTIONS_AT_ONCE)
        .boxed();
    let mut listing = Listing {
        exists: true,
        ..Listing::default()
    };
    while let Some((tag, head)) = heads.try_next().await? {
        match head {
            Ok(head) => listing
                .entries
                .extend(head.map(|it| (tag.clone(), Entry::of(&tag, &it)))),
            Err(error) => failures.push((tag, error)),
        }
    }
    failures.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(listing)
}

/// Returns both listings, and sets the tags of `pair`.
pub(crate) async fn read(
    rule: &Route,
    pair: &mut Pair,
    focus: &Focus,
) -> Result<(Listed, Failures), Error> {
    let found = match focus.is_empty() {
        true => None,
        false => focused(rule, pair, focus)
            .await?
            .filter(|it| it[0].is_some()),
    };
    let is_whole = found.is_none();
    let [source, target] = match found {
        Some(found) => found,
        None => tokio::try_join!(
            whole(rule.source(), &pair.source),
            whole(rule.target(), &pair.target)
        )?
        .into(),
    };
    let is_relevant = |name: &Reference| matches!(name, Reference::Tag(tag) if rule.config.selects(tag) || is_attachment_tag(tag.as_str()));
    let mut failures = Failures::new();
    // The tag list of a remote reports a missing repository as an error.
    let mut source =
        match source.filter(|it| it.exists || !it.deletions.is_empty() || rule.is_push()) {
            Some(listing) => {
                let tags = listing
                    .entries
                    .keys()
                    .filter_map(|it| it.to_string().parse().ok());
                pair.tags = Some(tags.collect());
                listing
            }
            None => {
                let tags = pair.tags.insert(rule.source().tags(&pair.source).await?);
                let tags = tags
                    .iter()
                    .cloned()
                    .map(Reference::Tag)
                    .filter(is_relevant)
                    .collect();
                resolved(rule, (rule.source(), &pair.source), tags, &mut failures).await?
            }
        };
    let mut hidden = BTreeSet::new();
    let mut target = match target {
        Some(listing) if is_whole || source.is_complete() => listing,
        Some(_) => whole(rule.target(), &pair.target)
            .await?
            .unwrap_or_default(),
        None => {
            let mut tags = Vec::from_iter(source.names().filter(|it| is_relevant(it)).cloned());
            if is_whole && !tags.is_empty() {
                match rule.target().tags(&pair.target).await {
                    Ok(present) => {
                        tags.retain(|it| matches!(it, Reference::Tag(tag) if present.contains(tag)))
                    }
                    Err(Error::Remote(error)) if error.is_not_found() => tags.clear(),
                    Err(error) if error.is_outage() => return Err(error),
                    Err(_) => {}
                }
            }
            let listing =
                resolved(rule, (rule.target(), &pair.target), tags, &mut failures).await?;
            // Registries deny reads of repositories that a push would create.
            let denied = failures.extract_if(
                ..,
                |it| matches!(&it.1, Error::Remote(error) if error.is_denied()),
            );
            hidden.extend(denied.map(|it| it.0));
            listing
        }
    };
    if source.is_complete() && source.registry == target.registry && pair.source == pair.target {
        return Err(Error::Itself);
    }
    for (tag, _) in &failures {
        for listing in [&mut source, &mut target] {
            listing.entries.remove(tag);
            listing.deletions.remove(tag);
        }
    }
    let mut listed = Listed::new(source, target, &rule.config.platforms);
    listed.hidden = hidden;
    Ok((listed, failures))
}
