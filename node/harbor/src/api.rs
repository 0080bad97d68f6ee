//! A client for Harbor's API. It sends only GET requests, and follows no redirect.

mod models;

use roadstead_cluster::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use reqwest::StatusCode;
use reqwest::header::{ACCEPT, HeaderMap, LOCATION, RETRY_AFTER};
use roadstead_base::error::with_causes;
use roadstead_base::format::count;
use roadstead_base::net::outbound;
use roadstead_client::error::CliError;
use serde::de::DeserializeOwned;
use serde_json::Value;
use url::Url;

use self::models::Chart;
pub(crate) use self::models::{Allowlist, Item, Project, Repository};
use crate::limits::{
    BACKOFF, FIRST_RETRIES, LOGIN_PAUSE, LOGIN_RETRIES, PAGE_ITEMS, PAGES_MAX, PASSES_MAX,
    PAUSE_MAX, QUOTED_MAX, RESPONSE_BYTES_MAX, RESPONSE_TIMEOUT, RETRIES,
};

/// Harbor counts a manifest request as a pull unless it has exactly this user agent.
pub(crate) const USER_AGENT: &str = "harbor-registry-client";

/// The first release that lists signatures as accessories.
const OLDEST: (u32, u32) = (2, 5);

/// Why Harbor cannot be read. The text is safe for a terminal, and never contains the password.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Setup(String),
    #[error("Harbor is unavailable: {0}; run the command again when it responds")]
    Unavailable(String),
    #[error(
        "Harbor refused the password of {0}; check the user name and password. \
         If Harbor uses OpenID Connect, log in as admin"
    )]
    Password(String),
    #[error(
        "{0} is not a Harbor administrator, and would see only part of the registry; \
         use an administrator's account"
    )]
    NotAdministrator(String),
    #[error("Harbor {0} is not supported; the import needs version 2.5 or a later 2.x")]
    Version(String),
    #[error(
        "no Harbor 2 API at {0}; give the address of Harbor's portal. \
         The import needs version 2.5 or a later 2.x"
    )]
    NotHarbor(Url),
    #[error("Harbor returned {status} for {path}{detail}")]
    Status {
        path: String,
        status: StatusCode,
        detail: String,
    },
    #[error("invalid response from Harbor for {path}: {reason}")]
    Invalid { path: String, reason: String },
    #[error("Harbor's list {0} changed each time it was read; run the command again")]
    Unsettled(String),
}

impl Error {
    fn has_status(&self, code: u16) -> bool {
        matches!(self, Self::Status { status, .. } if status.as_u16() == code)
    }

    pub(crate) fn is_not_found(&self) -> bool {
        self.has_status(404)
    }

    /// Whether Harbor kept responding with 500, which may concern only one object.
    pub(crate) fn is_internal(&self) -> bool {
        matches!(self, Self::Unavailable(reason) if reason.contains("returned 500"))
    }

    fn invalid(path: &str, reason: impl ToString) -> Self {
        Self::Invalid {
            path: printable(path),
            reason: printable(&reason.to_string()),
        }
    }
}

/// Where Harbor is, and who reads it.
#[derive(Clone)]
pub struct Account {
    /// The portal's address. Ends with a slash, and contains no credentials.
    pub url: Url,
    pub username: String,
    pub password: String,
    /// A PEM file of additional trusted certificates.
    pub ca: Option<PathBuf>,
}

/// A connection to Harbor as an administrator. Clones share their connections.
#[derive(Clone)]
pub struct Harbor {
    http: outbound::Client,
    pub account: Account,
    /// As Harbor reports it. A build from source may report none.
    pub version: String,
    /// Before 2.8, Harbor may also keep charts outside its registry.
    has_chartmuseum: bool,
    /// Before 2.9, content trust means Notary v1, which is a server of its own.
    pub(crate) has_notary: bool,
    /// The address at which clients reach it, which may be another than the account's.
    pub external_url: Option<Url>,
    /// Whether Harbor has accepted the password.
    is_verified: bool,
}

/// A response of any status.
struct Reply {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl Harbor {
    /// Connects, and checks the password, the account's role and Harbor's version.
    #[boxed]
    pub async fn connect(account: Account) -> Result<Self, Error> {
        let http = outbound::http1_client(account.ca.as_deref(), |builder| {
            builder.user_agent(USER_AGENT).timeout(RESPONSE_TIMEOUT)
        });
        let mut harbor = Self {
            http: http.map_err(|error| Error::Setup(with_causes(&error)))?,
            account,
            version: String::new(),
            has_chartmuseum: false,
            has_notary: false,
            external_url: None,
            is_verified: false,
        };
        match harbor.require_administrator().await {
            Err(error) if error.is_not_found() || matches!(error, Error::Invalid { .. }) => {
                return Err(Error::NotHarbor(harbor.account.url));
            }
            checked => checked?,
        }
        harbor.is_verified = true;
        let system = harbor.system().await?;
        harbor.external_url = system["external_url"]
            .as_str()
            .and_then(|it| it.parse().ok());
        harbor.version = printable(system["harbor_version"].as_str().unwrap_or_default());
        harbor.has_chartmuseum = system["with_chartmuseum"] == true;
        harbor.has_notary = system["with_notary"] == true;
        if !is_supported(&harbor.version) {
            return Err(Error::Version(harbor.version));
        }
        Ok(harbor)
    }

    /// If Harbor cannot check a password, it omits most fields and reports success.
    async fn system(&self) -> Result<Value, Error> {
        for _ in 0..=LOGIN_RETRIES {
            let system: Value = self.get("systeminfo", &[]).await?;
            if !system["current_time"].is_null() || !system["registry_url"].is_null() {
                return Ok(system);
            }
            tokio::time::sleep(LOGIN_PAUSE).await;
        }
        Err(Error::Password(printable(&self.account.username)))
    }

    /// Returns whether the version is known, and older than 2.`minor`.`patch`.
    pub(crate) fn is_before(&self, minor: u32, patch: u32) -> bool {
        let numbers = self.version.trim_start_matches('v').split(['.', '-']);
        let numbers = Vec::from_iter(numbers.take(3).map_while(|it| it.parse::<u32>().ok()));
        numbers.len() == 3 && numbers[..] < [2, minor, patch][..]
    }

    /// Returns one user with the details of OpenID Connect, unless Harbor has none. It responds with
    /// 500 for a user from an earlier sign-in mode.
    pub(crate) async fn user(&self, id: i64) -> Result<Option<Value>, Error> {
        self.look_up(&format!("users/{id}"), &[]).await
    }

    /// Returns whether an LDAP group passes the search that Harbor runs at each login. Harbor
    /// responds with 500 for a group that the directory has deleted.
    pub(crate) async fn finds_ldap_group(&self, dn: &str) -> Result<bool, Error> {
        let found = self
            .look_up("ldap/groups/search", &[("groupdn", dn)])
            .await?;
        Ok(found.is_some_and(|groups| groups[0].is_object()))
    }

    /// Returns `None` for a 404, and for a 500 while Harbor otherwise works.
    async fn look_up(&self, path: &str, query: &[(&str, &str)]) -> Result<Option<Value>, Error> {
        match optional(self.get(path, query).await) {
            Err(error) if error.is_internal() => self.require_administrator().await.map(|()| None),
            found => found,
        }
    }

    pub(crate) async fn require_administrator(&self) -> Result<(), Error> {
        let refused = || Error::NotAdministrator(printable(&self.account.username));
        let user: Value = match self.get("users/current", &[]).await {
            // Harbor responds to a robot in this way.
            Err(error) if error.has_status(412) || error.has_status(403) => return Err(refused()),
            user => user?,
        };
        if user["username"].is_null() {
            return Err(Error::invalid("users/current", "no user name"));
        }
        if user["sysadmin_flag"] == true || user["admin_role_in_auth"] == true {
            return Ok(());
        }
        // The flags omit a role that comes from a group of the directory.
        match self.get::<Value>("configurations", &[]).await {
            Err(error) if error.has_status(403) => Err(refused()),
            settings => settings.map(drop),
        }
    }

    /// Returns every project, in the order of creation.
    ///
    /// If Harbor cannot check a password, it lists only public projects and reports success. The
    /// list is therefore read until it has lost nothing since the previous pass.
    pub(crate) async fn projects(&self) -> Result<Vec<Project>, Error> {
        let mut known: Option<Vec<i64>> = None;
        for _ in 0..PASSES_MAX {
            // `with_detail=false` would also omit the metadata.
            let walk = self.walk("projects", &[]);
            let projects: Vec<Project> = walk.all().await?;
            self.require_administrator().await?;
            let ids = Vec::from_iter(projects.iter().map(Item::id));
            if known.is_some_and(|known| known.iter().all(|id| ids.binary_search(id).is_ok())) {
                return Ok(projects);
            }
            known = Some(ids);
        }
        Err(Error::Unsettled("projects".to_owned()))
    }

    pub(crate) fn repositories(&self, project: &Project) -> Walk<Repository> {
        let path = format!("projects/{}/repositories", segment(&project.name));
        self.walk(&path, &[])
    }

    /// Describes each chart that a project has in ChartMuseum. The project's `chart_count` would not
    /// do, because Harbor reports zero if it cannot count them.
    pub(crate) async fn charts(&self, project: &Project) -> Result<Vec<String>, Error> {
        if !self.has_chartmuseum {
            return Ok(Vec::new());
        }
        let path = format!("../chartrepo/{}/charts", segment(&project.name));
        let charts: Option<Vec<Chart>> = self.get(&path, &[]).await?;
        let describe = |chart: &Chart| {
            let versions = count(chart.total_versions, "version");
            format!("{}/{} ({versions})", project.name, chart.name)
        };
        Ok(charts.iter().flatten().map(describe).collect())
    }

    /// Starts a walk over a list that supports `q` and `sort`. A `q` in `query` is kept.
    pub(crate) fn walk<T: Item>(&self, path: &str, query: &[(&str, &str)]) -> Walk<T> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        Walk {
            harbor: self.clone(),
            path: path.to_owned(),
            query: query.iter().map(owned).collect(),
            next: Some(0),
            item: std::marker::PhantomData,
        }
    }

    /// Reads a list that can only be paged by offset. A deletion between two pages hides an item,
    /// so a list of several pages is read until two passes agree and have the stated length.
    pub(crate) async fn settled<T: Item>(&self, path: &str) -> Result<Vec<T>, Error> {
        let size = PAGE_ITEMS.to_string();
        let mut previous = BTreeSet::new();
        for _ in 0..PASSES_MAX {
            let (mut items, mut stated, mut pages) = (BTreeMap::new(), None, 0);
            let mut is_last = false;
            while !is_last {
                pages += 1;
                if pages > PAGES_MAX {
                    return Err(Error::invalid(path, "the list has too many pages"));
                }
                let number = pages.to_string();
                let query = [("page", number.as_str()), ("page_size", size.as_str())];
                let (page, total) = self.page::<T>(path, &query).await?;
                let (known, is_short) = (items.len(), page.len() < PAGE_ITEMS);
                items.extend(page.into_iter().map(|item| (item.id(), item)));
                is_last = is_short || items.len() == known;
                stated = total;
            }
            let ids = BTreeSet::from_iter(items.keys().copied());
            if pages == 1 || (ids == previous && stated.is_none_or(|total| total <= ids.len())) {
                return Ok(items.into_values().collect());
            }
            previous = ids;
        }
        Err(Error::Unsettled(printable(path)))
    }

    /// Reads one document. `path` is relative to `/api/v2.0/`, and already encoded.
    ///
    /// Fields that are `null` count as absent, because Go writes an empty list that way.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<T, Error> {
        parse(path, &self.fetch(path, query).await?.body)
    }

    /// Returns a page, and the length that Harbor states for the whole list.
    async fn page<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
    ) -> Result<(Vec<T>, Option<usize>), Error> {
        let reply = self.fetch(path, query).await?;
        let items: Option<Vec<T>> = parse(path, &reply.body)?;
        let total = reply.header("x-total-count").and_then(|it| it.parse().ok());
        Ok((items.unwrap_or_default(), total))
    }

    /// Sends a request until it succeeds, or fails in a way that a retry cannot change.
    async fn fetch(&self, path: &str, query: &[(&str, &str)]) -> Result<Reply, Error> {
        let url = self.account.url.join(&format!("api/v2.0/{path}"));
        let mut url = url.map_err(|error| Error::invalid(path, error))?;
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        let (retries_max, logins_max) = if self.is_verified {
            (RETRIES, LOGIN_RETRIES)
        } else {
            (FIRST_RETRIES, 0)
        };
        let (mut retries, mut logins) = (0, 0);
        loop {
            let (reason, pause) = match self.send(&url).await {
                Ok(Some(reply)) if reply.status.is_success() => return Ok(reply),
                // Harbor also refuses a password while its database or directory is down.
                Ok(Some(reply)) if reply.status == StatusCode::UNAUTHORIZED => {
                    if logins == logins_max {
                        return Err(Error::Password(printable(&self.account.username)));
                    }
                    logins += 1;
                    tokio::time::sleep(LOGIN_PAUSE).await;
                    continue;
                }
                Ok(Some(reply)) if reply.is_transient() => {
                    let reason = format!("it returned {} for {}", reply.status, printable(path));
                    (reason, reply.pause())
                }
                Ok(Some(reply)) => return Err(reply.refusal(path)),
                Ok(None) => return Err(Error::invalid(path, "the response is too large")),
                Err(error) => (printable(&outbound::describe(error)), None),
            };
            if reason.contains("invalid peer certificate") {
                return Err(Error::Setup(format!(
                    "cannot verify Harbor's certificate: {reason}; \
                     if a private CA issued it, pass --harbor-ca"
                )));
            }
            if retries == retries_max {
                return Err(Error::Unavailable(reason));
            }
            tokio::time::sleep(BACKOFF.delay(retries).max(pause.unwrap_or_default())).await;
            retries += 1;
        }
    }

    /// Returns `None` if the response is too large.
    async fn send(&self, url: &Url) -> Result<Option<Reply>, reqwest::Error> {
        let request = self.http.get(url.clone());
        let mut response = request
            .basic_auth(&self.account.username, Some(&self.account.password))
            .header(ACCEPT, "application/json")
            // Otherwise Harbor takes a project name that consists of digits for an ID.
            .header("X-Is-Resource-Name", "true")
            .send()
            .await?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Ok(None);
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Some(Reply {
            status: response.status(),
            headers: std::mem::take(response.headers_mut()),
            body,
        }))
    }
}

impl Reply {
    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    fn is_transient(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 429 | 500 | 502..=504)
    }

    fn pause(&self) -> Option<Duration> {
        let seconds = self.header(RETRY_AFTER.as_str())?.parse().ok()?;
        Some(Duration::from_secs(seconds).min(PAUSE_MAX))
    }

    fn refusal(&self, path: &str) -> Error {
        let document: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let moved = self.header(LOCATION.as_str());
        let detail = match (moved, document["errors"][0]["message"].as_str()) {
            (Some(target), _) => format!(": it redirects to {target}; use that server's address"),
            (None, Some(message)) => format!(": {message}"),
            (None, None) => String::new(),
        };
        Error::Status {
            path: printable(path),
            status: self.status,
            detail: printable(&detail),
        }
    }
}

/// A walk over a list in the order of its IDs.
///
/// Each request asks for the items after the last one seen, and never for an offset. Whatever is
/// pushed or deleted meanwhile, an item that exists throughout the walk is returned exactly once.
pub(crate) struct Walk<T> {
    harbor: Harbor,
    path: String,
    query: Vec<(String, String)>,
    /// The lowest ID that has not been seen, or `None` at the end.
    next: Option<i64>,
    item: std::marker::PhantomData<fn() -> T>,
}

impl<T: Item> Walk<T> {
    /// Returns the next page, which is never empty, or `None` at the end.
    pub(crate) async fn next_page(&mut self) -> Result<Option<Vec<T>>, Error> {
        let Some(from) = self.next else {
            return Ok(None);
        };
        let (size, mut filter) = (PAGE_ITEMS.to_string(), format!("{}=[{from}~]", T::COLUMN));
        let mut query = vec![("sort", T::COLUMN), ("page_size", size.as_str())];
        for (name, value) in &self.query {
            if name == "q" {
                filter = format!("{value},{filter}");
            } else {
                query.push((name, value));
            }
        }
        query.push(("q", &filter));
        let (items, total) = self.first_filled(&query).await?;
        // Harbor ignores a column that it does not know, and the walk would then skip items.
        let mut next = from;
        for item in &items {
            if item.id() < next {
                let reason = format!("the list is not sorted and filtered by {}", T::COLUMN);
                return Err(Error::invalid(&self.path, reason));
            }
            next = item.id().saturating_add(1);
        }
        let is_last = items.len() < PAGE_ITEMS && total.is_none_or(|total| total <= items.len());
        self.next = (!is_last && !items.is_empty()).then_some(next);
        Ok((!items.is_empty()).then_some(items))
    }

    /// Harbor 2.5 removes the accessories from a page after it has cut it, so an empty page may have
    /// others behind it. A change of the length may have shifted them, and restarts the search.
    async fn first_filled(&self, query: &[(&str, &str)]) -> Result<(Vec<T>, Option<usize>), Error> {
        'search: for _ in 0..PASSES_MAX {
            let (mut items, total) = self.harbor.page::<T>(&self.path, query).await?;
            // From 2.5.1, the length leaves out the accessories, so it does not bound the pages.
            let is_uncounted = self.harbor.is_before(6, 0) && !self.harbor.is_before(5, 1);
            let pages = match total.unwrap_or(0) {
                1.. if is_uncounted => PAGES_MAX,
                total => total.div_ceil(PAGE_ITEMS),
            };
            for number in (2..=pages).take(PAGES_MAX) {
                if !items.is_empty() {
                    break;
                }
                let number = number.to_string();
                let query = [query, &[("page", number.as_str())]].concat();
                let length;
                (items, length) = self.harbor.page::<T>(&self.path, &query).await?;
                if length != total {
                    continue 'search;
                }
            }
            return Ok((items, total));
        }
        Err(Error::Unsettled(printable(&self.path)))
    }

    /// Returns the rest of the list.
    pub(crate) async fn all(mut self) -> Result<Vec<T>, Error> {
        let mut all = Vec::new();
        for _ in 0..PAGES_MAX {
            match self.next_page().await? {
                Some(page) => all.extend(page),
                None => return Ok(all),
            }
        }
        Err(Error::invalid(&self.path, "the list has too many pages"))
    }
}

/// Turns a 404 into `None`.
pub(crate) fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}

/// Encodes text as one segment of a path.
pub(crate) fn segment(text: &str) -> String {
    let encoded: String = url::form_urlencoded::byte_serialize(text.as_bytes()).collect();
    encoded.replace('+', "%20")
}

/// Makes Harbor's text safe for a terminal.
pub(crate) fn printable(text: &str) -> String {
    let visible = |it: char| if it.is_control() { '?' } else { it };
    text.chars().take(QUOTED_MAX).map(visible).collect()
}

fn parse<T: DeserializeOwned>(path: &str, body: &[u8]) -> Result<T, Error> {
    let document = serde_json::from_slice(body).and_then(|mut document| {
        remove_nulls(&mut document);
        serde_json::from_value(document)
    });
    document.map_err(|error| Error::invalid(path, error))
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

/// Accepts a version without a number, which builds from source report.
fn is_supported(version: &str) -> bool {
    let mut numbers = version.trim_start_matches('v').split(['.', '-']);
    let mut number = || numbers.next()?.parse::<u32>().ok();
    match (number(), number()) {
        (Some(major), Some(minor)) => major == OLDEST.0 && minor >= OLDEST.1,
        _ => true,
    }
}

impl From<Error> for CliError {
    fn from(error: Error) -> Self {
        let message = error.to_string();
        match error {
            Error::Unavailable(_) => Self::unreachable(message),
            Error::Password(_) | Error::NotAdministrator(_) => Self::refused(message),
            _ => Self::general(message),
        }
    }
}
