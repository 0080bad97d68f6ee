//! Finds the images that patterns and references select.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::path::Path;
use std::rc::Rc;
use std::str::FromStr;

use futures::{FutureExt, StreamExt, stream};
use roadstead_proto::digest_tag::cosign_subject;
use roadstead_proto::selector::{TagSelector, check_pattern, is_expression};
use roadstead_proto::{Digest, Reference, RepositoryGlob, RepositoryName, Tag};
use roadstead_remote::{Client, optional};

use crate::contents::Entry;
use crate::limits::{LIST_BYTES_MAX, LOOKUPS_MAX};
use crate::{Error, Row, read_text, unthrottled};

/// `REPOSITORY`, `REPOSITORY:TAG` or `REPOSITORY@DIGEST`. Names and tags may be patterns.
#[derive(Debug, Clone)]
pub struct Selector {
    text: String,
    repositories: RepositoryGlob,
    tags: Option<String>,
    /// With `versions`, narrows a pattern. See [`Self::narrow`].
    except: Vec<String>,
    versions: String,
    digest: Option<Digest>,
    /// Whether the digest is selected by the tags that point to it, if it has any.
    prefers_tags: bool,
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, digest) = text
            .split_once('@')
            .map_or((text, None), |it| (it.0, Some(it.1)));
        let (name, tags) = name
            .split_once(':')
            .map_or((name, None), |it| (it.0, Some(it.1)));
        if let Some(pattern) = tags
            && let Err(error) = check_pattern(pattern)
        {
            // The colon of a host's port or of a URL is followed by a path.
            let has_host =
                pattern.contains('/') && !pattern.ends_with('/') && !pattern.starts_with("/^");
            return Err(match has_host {
                true => "expected REPOSITORY, REPOSITORY:TAG or REPOSITORY@DIGEST, without a host"
                    .into(),
                false => error.to_string(),
            });
        } else if digest.is_some() && (text.contains(['*', '?']) || tags.is_some_and(is_expression))
        {
            return Err("a reference with a digest cannot have wildcards".into());
        }
        let (repositories, digest) = (name.parse::<RepositoryGlob>(), digest.map(Digest::from_str));
        Ok(Self {
            text: text.to_owned(),
            repositories: repositories.map_err(|error| error.to_string())?,
            tags: tags.map(str::to_owned),
            except: Vec::new(),
            versions: String::new(),
            digest: digest.transpose().map_err(|error| error.to_string())?,
            prefers_tags: false,
        })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl Selector {
    fn tag_selector(&self) -> TagSelector<'_> {
        TagSelector {
            tags: self.tags.as_slice(),
            except: &self.except,
            versions: &self.versions,
        }
    }

    /// Returns whether it has a tag or a digest, and no pattern for it.
    fn is_exact(&self) -> bool {
        self.digest.is_some()
            || self
                .tags
                .as_ref()
                .is_some_and(|it| it.parse::<Tag>().is_ok())
    }

    /// Leaves out some of the tags that a pattern matches. An image that is named stays selected.
    pub fn narrow(&mut self, except: &[String], versions: Option<&str>) {
        if !self.is_exact() {
            except.clone_into(&mut self.except);
            versions.unwrap_or_default().clone_into(&mut self.versions);
        }
    }

    pub(crate) fn matches(&self, entry: &Entry) -> bool {
        let (selector, tag) = (self.tag_selector(), entry.tag.as_ref());
        self.repositories.matches(entry.repository.as_str())
            && (selector.is_empty() || tag.is_some_and(|it| selector.selects(it.as_str())))
            && self.digest.as_ref().is_none_or(|it| *it == entry.digest)
    }

    /// Returns whether it selects all tags of a repository.
    pub(crate) fn covers(&self, repository: &str) -> bool {
        self.digest.is_none()
            && self.tags.as_deref().is_none_or(|it| it == "*")
            && self.except.is_empty()
            && self.versions.is_empty()
            && self.repositories.matches(repository)
    }

    /// Returns whether it names this tag or digest, without a pattern for it.
    pub(crate) fn names(&self, entry: &Entry) -> bool {
        self.is_exact() && self.matches(entry)
    }

    /// Like [`Self::names`], without a pattern for the repository either.
    pub(crate) fn names_only(&self, entry: &Entry) -> bool {
        self.repositories.as_str() == entry.repository.as_str() && self.names(entry)
    }

    /// Selects a digest that an in-use source reports.
    pub fn in_use(reference: &str) -> Result<Self, Error> {
        Ok(Self {
            prefers_tags: true,
            ..reference.parse().map_err(Error::Usage)?
        })
    }

    pub fn load(path: &Path) -> Result<Vec<Self>, Error> {
        let selectors = Self::parse_lines(&read_text(path, LIST_BYTES_MAX)?);
        selectors.map_err(|reason| Error::Usage(format!("{}: {reason}", path.display())))
    }

    pub(crate) fn parse_lines(text: &str) -> Result<Vec<Self>, String> {
        let mut selectors = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.split('#').next().unwrap_or_default().trim();
            if !line.is_empty() {
                let selector = line.parse::<Self>();
                selectors.push(selector.map_err(|reason| format!("line {number}: {reason}"))?);
            }
        }
        Ok(selectors)
    }
}

/// A selected image.
pub(crate) struct Wanted {
    pub(crate) repository: RepositoryName,
    pub(crate) reference: Reference,
    /// The digest that a tag must have.
    pub(crate) pinned: Option<Digest>,
    /// All tags of the repository.
    pub(crate) tags: Rc<BTreeSet<Tag>>,
}

impl Wanted {
    pub(crate) fn name(&self) -> String {
        match &self.reference {
            Reference::Tag(tag) => format!("{}:{tag}", self.repository),
            Reference::Digest(digest) => format!("{}@{digest}", self.repository),
        }
    }
}

struct Search<'a> {
    /// Patterns select only what a pull-through cache has stored, and not all of its upstream.
    client: Client,
    /// Also lists the signatures that a cache has yet to fetch.
    through: &'a Client,
    catalog: Option<Vec<RepositoryName>>,
    tags: HashMap<RepositoryName, Rc<BTreeSet<Tag>>>,
    all_tags: HashMap<RepositoryName, Rc<BTreeSet<Tag>>>,
    tags_by_digest: HashMap<RepositoryName, HashMap<Digest, Vec<Tag>>>,
    found: BTreeMap<String, Wanted>,
}

pub(crate) async fn catalog(client: &Client) -> Result<Vec<RepositoryName>, Error> {
    let names = unthrottled(|| client.catalog()).await?;
    Ok(names.iter().filter_map(|it| it.parse().ok()).collect())
}

impl Search<'_> {
    async fn repositories(&mut self, glob: &RepositoryGlob) -> Result<Vec<RepositoryName>, Error> {
        if let Ok(name) = glob.as_str().parse() {
            return Ok(vec![name]);
        } else if self.catalog.is_none() {
            self.catalog = Some(catalog(&self.client).await?);
        }
        let names = self.catalog.iter().flatten();
        Ok(names
            .filter(|it| glob.matches(it.as_str()))
            .cloned()
            .collect())
    }

    /// Lists the tags of many repositories at once. A failure is repeated and reported later.
    async fn read_ahead(&mut self, names: &[RepositoryName]) {
        let client = &self.client;
        let unread = names.iter().filter(|name| !self.tags.contains_key(name));
        let read = async |name: &RepositoryName| {
            Some((name.clone(), Rc::new(client.tags(name).await.ok()?)))
        };
        let found: Vec<_> = stream::iter(unread)
            .map(&read)
            .buffered(LOOKUPS_MAX)
            .collect()
            .await;
        let found = Vec::from_iter(found.into_iter().flatten());
        // Only a cache has tags beyond those that it has stored, and it has no listing.
        let is_own = async |(name, tags): &(RepositoryName, Rc<BTreeSet<Tag>>)| {
            let tag = Reference::Tag(tags.first()?.clone());
            client
                .listing(name, &[tag], None)
                .await
                .ok()?
                .map(|_| (name.clone(), Rc::clone(tags)))
        };
        let own: Vec<_> = stream::iter(&found)
            .map(&is_own)
            .buffered(LOOKUPS_MAX)
            .collect()
            .await;
        self.all_tags.extend(own.into_iter().flatten());
        self.tags.extend(found);
    }

    async fn tags(&mut self, name: &RepositoryName) -> Result<Rc<BTreeSet<Tag>>, Error> {
        if let Some(tags) = self.tags.get(name) {
            return Ok(Rc::clone(tags));
        }
        let tags = optional(unthrottled(|| self.client.tags(name)).await)?;
        let tags = Rc::new(tags.unwrap_or_default());
        self.tags.insert(name.clone(), Rc::clone(&tags));
        Ok(tags)
    }

    async fn tags_of(&mut self, name: &RepositoryName, digest: &Digest) -> Result<Vec<Tag>, Error> {
        if !self.tags_by_digest.contains_key(name) {
            let (client, tags) = (&self.client.clone(), self.tags(name).await?);
            let heads = stream::iter(tags.iter()).map(|tag| async move {
                let reference = Reference::Tag(tag.clone());
                (tag, unthrottled(|| client.resolve(name, &reference)).await)
            });
            let (mut heads, mut found) = (heads.buffered(LOOKUPS_MAX), HashMap::<_, Vec<_>>::new());
            while let Some((tag, head)) = heads.next().await {
                match head {
                    Ok(head) => found.entry(head.digest).or_default().push(tag.clone()),
                    // If the gate refuses an image in use, its digest is reported.
                    Err(error) if error.is_denied() || error.is_not_found() => {}
                    Err(error) => return Err(error.into()),
                }
            }
            self.tags_by_digest.insert(name.clone(), found);
        }
        let tags = self.tags_by_digest.get(name).and_then(|it| it.get(digest));
        Ok(tags.cloned().unwrap_or_default())
    }

    /// cosign's tags travel with their image, unless that is stored elsewhere.
    async fn is_attached(&self, name: &RepositoryName, tag: &Tag) -> Result<bool, Error> {
        let Some(subject) = cosign_subject(tag.as_str()).map(Reference::Digest) else {
            return Ok(false);
        };
        match unthrottled(|| self.client.resolve(name, &subject)).await {
            Err(error) if error.is_outage() => Err(error.into()),
            head => Ok(!head.is_err_and(|it| it.is_not_found())),
        }
    }

    /// Returns whether the selector matches anything in a repository.
    async fn add(&mut self, selector: &Selector, name: &RepositoryName) -> Result<bool, Error> {
        let (tags, mut references) = (self.tags(name).await?, Vec::new());
        let pattern = selector.tags.as_deref().unwrap_or("*");
        if let Ok(tag) = pattern.parse() {
            references.push(Reference::Tag(tag));
        } else if let Some(digest) = &selector.digest {
            if selector.prefers_tags {
                let tags = self.tags_of(name, digest).await?;
                references.extend(tags.into_iter().map(Reference::Tag));
            }
            if references.is_empty() {
                references.push(Reference::Digest(digest.clone()));
            }
        } else {
            let tag_selector = selector.tag_selector();
            let selected = tags.iter().filter(|it| tag_selector.selects(it.as_str()));
            let checks = stream::iter(selected)
                .map(|tag| self.is_attached(name, tag).map(move |it| (tag, it)));
            let mut checks = checks.buffered(LOOKUPS_MAX);
            while let Some((tag, is_attached)) = checks.next().await {
                if !is_attached? {
                    references.push(Reference::Tag(tag.clone()));
                }
            }
        }
        if selector.repositories.as_str() != name.as_str() {
            references.retain(|it| matches!(it, Reference::Tag(tag) if tags.contains(tag)));
        }
        let is_match = !references.is_empty();
        if is_match && !self.all_tags.contains_key(name) {
            let all = optional(unthrottled(|| self.through.tags(name)).await)?;
            self.all_tags
                .insert(name.clone(), Rc::new(all.unwrap_or_default()));
        }
        let tags = self.all_tags.get(name).unwrap_or(&tags);
        for reference in references {
            let wanted = Wanted {
                repository: name.clone(),
                reference,
                pinned: selector.digest.clone(),
                tags: Rc::clone(tags),
            };
            if wanted.pinned.is_some() || !self.found.contains_key(&wanted.name()) {
                self.found.insert(wanted.name(), wanted);
            }
        }
        Ok(is_match)
    }
}

/// Returns the images, and a failure for each selector that matches none.
pub(crate) async fn select(
    client: &Client,
    selectors: &[Selector],
) -> Result<(Vec<Wanted>, Vec<Row>), Error> {
    let mut search = Search {
        client: client.stored(),
        through: client,
        catalog: None,
        tags: HashMap::new(),
        all_tags: HashMap::new(),
        tags_by_digest: HashMap::new(),
        found: BTreeMap::new(),
    };
    let mut failures = Vec::new();
    for selector in selectors {
        let mut is_reported = false;
        let names = search.repositories(&selector.repositories).await?;
        search.read_ahead(&names).await;
        for name in names {
            is_reported |= match search.add(selector, &name).await {
                Ok(is_match) => is_match,
                Err(error) => {
                    let reason = error.into_reason(client).await?;
                    failures.push(Row::new(name.as_str(), None, Err(reason)));
                    true
                }
            };
        }
        if !is_reported {
            failures.push(Row::new(&selector.text, None, Err(NO_MATCH.to_owned())));
        }
    }
    Ok((search.found.into_values().collect(), failures))
}

pub(crate) const NO_MATCH: &str = "no such image";
