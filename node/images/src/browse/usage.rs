//! Reports of usage over time.

mod document;
mod reader;

use roadstead_cluster::boxed;
use std::collections::BTreeMap;
use std::ops::Range;

use roadstead_auth::Principal;
use roadstead_base::error::RegistryError;
use roadstead_base::format::parse_time;
use roadstead_cluster::metadata::policies::traffic;
use roadstead_cluster::metadata::policies::traffic::sizes;
use roadstead_cluster::metadata::{Fault, Reach, Table, View};
use roadstead_cluster::read;
use roadstead_cluster::resources::is_within;
use roadstead_proto::RepositoryName;
use roadstead_proto::rpc::state::{AccountTraffic, TrafficCounts};
use roadstead_registry::meter::{DAY_MS, today};

pub use self::document::{Grouping, UsageReport, UsageRow};
use self::reader::{Access, Reader};
use super::findings::scope::HashMap;
use super::limits::USAGE_DAYS;
use super::{Browser, Error, present, walk_within};

/// What a report covers.
#[derive(Debug, Clone)]
pub struct UsageQuery {
    /// A name, which includes those below it. Empty for the whole registry.
    prefix: String,
    /// Whether the names below `prefix` are excluded.
    is_repository: bool,
    since: u64,
    today: u64,
    pub by: Grouping,
}

impl UsageQuery {
    /// Empty texts select the defaults.
    pub fn parse(prefix: &str, since: &str, by: &str) -> Result<Self, Error> {
        let (prefix, today) = (prefix.trim_end_matches('/'), today());
        if !prefix.is_empty() {
            (prefix.parse::<RepositoryName>()).map_err(RegistryError::NameInvalid)?;
        }
        let since = match present(since).map(parse_time).transpose() {
            Ok(unix_ms) => unix_ms.map_or(today.saturating_sub(USAGE_DAYS), |it| it / DAY_MS),
            Err(error) => return Err(Error::Invalid(format!("invalid `since`: {error}"))),
        };
        if since > today {
            return Err(Error::Invalid("`since` is in the future".to_owned()));
        }
        Ok(Self {
            prefix: prefix.to_owned(),
            is_repository: false,
            since: since.max(traffic::oldest_day(today)),
            today,
            by: Grouping::parse(by)?,
        })
    }

    /// Excludes the repositories below the prefix.
    pub fn of_one_repository(self) -> Self {
        Self {
            is_repository: true,
            ..self
        }
    }

    fn selects(&self, name: &str) -> bool {
        self.prefix.is_empty()
            || name == self.prefix
            || !self.is_repository && is_within(name, &self.prefix)
    }
}

impl Browser {
    #[boxed]
    pub async fn usage(
        &self,
        principal: &Principal,
        query: UsageQuery,
    ) -> Result<UsageReport, Error> {
        let reader = Reader::new(principal.clone(), self.metadata.resources()?);
        let prefix = query.prefix.parse::<RepositoryName>();
        let found = self.read(move |view| report(view, &reader, &query)).await?;
        let unknown = || prefix.map_or_else(RegistryError::NameInvalid, RegistryError::NameUnknown);
        Ok(found.ok_or_else(unknown)?)
    }
}

/// The state of one report.
struct Survey<'a> {
    view: &'a dyn View,
    reader: &'a Reader,
    query: &'a UsageQuery,
    reach: Reach,
}

/// Returns `None` for a name that selects nothing, whose zeros would mean that nobody uses it.
fn report(
    view: &dyn View,
    reader: &Reader,
    query: &UsageQuery,
) -> Result<Option<UsageReport>, Fault> {
    let ending = if query.is_repository { "" } else { "*" };
    let survey = Survey {
        view,
        reader,
        query,
        reach: reader.reach().within(&[&query.prefix, ending].concat()),
    };
    let whole = match query.is_repository {
        true => query.prefix.clone(),
        false => format!("{}/", query.prefix),
    };
    let (rows, total) = match query.by {
        Grouping::Day => survey.by_day(&whole)?,
        _ => survey.by_name()?,
    };
    if total == TrafficCounts::default() && !survey.has_subject()? {
        return Ok(None);
    }
    Ok(Some(UsageReport {
        since: document::date(query.since),
        by: query.by,
        total: survey.with_size(UsageRow::new("(total)".to_owned(), &total), &whole)?,
        rows,
    }))
}

impl Survey<'_> {
    fn access(&self, repository: &str) -> Option<Access> {
        let is_selected = self.query.selects(repository);
        is_selected.then(|| self.reader.access(repository, self.query.by))?
    }

    /// Returns whether the query names the registry, a project or a repository that the reader sees.
    fn has_subject(&self) -> Result<bool, Fault> {
        let prefix = &self.query.prefix;
        let mut is_found = prefix.is_empty() || self.reader.sees_project(prefix);
        let repositories = (Table::Repositories, [].as_slice());
        walk_within(self.view, &self.reach, repositories, |[name], _| {
            is_found = is_found
                || self.access(name).is_some() && read::repository(self.view, name)?.is_some();
            Ok(())
        })?;
        Ok(is_found)
    }

    /// Visits the traffic that the reader may see in a period, with the name of its group.
    fn for_each(
        &self,
        period: &Range<u64>,
        known: &mut HashMap<String, Option<Access>>,
        mut visit: impl FnMut(&str, &TrafficCounts),
    ) -> Result<(), Fault> {
        traffic::for_each(self.view, period, &self.reach, |repository, mut row| {
            if !known.contains_key(repository) {
                known.insert(repository.to_owned(), self.access(repository));
            }
            let Some(access) = &known[repository] else {
                return Ok(());
            };
            if access.first_day > period.start {
                row.accounts.clear();
                for part in traffic::periods(access.first_day..period.end, u64::MAX) {
                    let visible = traffic::of(self.view, &part, repository)?;
                    row.accounts.extend(visible.accounts);
                }
            }
            let mut sum = TrafficCounts::default();
            for AccountTraffic { account, counts } in &row.accounts {
                match access.group {
                    Some(_) => traffic::add(&mut sum, &counts.unwrap_or_default()),
                    None => visit(account, &counts.unwrap_or_default()),
                }
            }
            if let Some(group) = access.group.as_ref().filter(|_| !row.accounts.is_empty()) {
                visit(group, &sum);
            }
            Ok(())
        })
    }

    /// Returns a row for each project, repository or account, with the most traffic first.
    fn by_name(&self) -> Result<(Vec<UsageRow>, TrafficCounts), Fault> {
        let (query, mut known) = (self.query, HashMap::default());
        let mut sums: HashMap<String, TrafficCounts> = HashMap::default();
        if query.by != Grouping::Account {
            // What nobody uses still has a size.
            let repositories = (Table::Repositories, [].as_slice());
            walk_within(self.view, &self.reach, repositories, |[name], _| {
                if let Some(group) = self.access(name).and_then(|it| it.group)
                    && read::repository(self.view, name)?.is_some()
                {
                    sums.entry(group).or_default();
                }
                Ok(())
            })?;
        }
        for period in traffic::periods(query.since..query.today + 1, query.today) {
            self.for_each(&period, &mut known, |name, counts| {
                match sums.get_mut(name) {
                    Some(sum) => traffic::add(sum, counts),
                    None => drop(sums.insert(name.to_owned(), *counts)),
                }
            })?;
        }
        let (mut rows, mut total) = (Vec::new(), TrafficCounts::default());
        for (name, counts) in BTreeMap::from_iter(sums) {
            traffic::add(&mut total, &counts);
            let row = UsageRow::new(name.clone(), &counts);
            rows.push(match query.by {
                Grouping::Repository => self.with_size(row, &name)?,
                Grouping::Project if query.selects(&name) && !query.is_repository => {
                    self.with_size(row, &format!("{name}/"))?
                }
                _ => row,
            });
        }
        rows.sort_by_key(|it| std::cmp::Reverse((it.traffic_bytes(), it.checks, it.stored_bytes)));
        Ok((rows, total))
    }

    /// Returns a row for each day, with the size of `whole` at its end.
    fn by_day(&self, whole: &str) -> Result<(Vec<UsageRow>, TrafficCounts), Fault> {
        let (view, query, mut known) = (self.view, self.query, HashMap::default());
        let (sized, history) = (self.sized_days(whole)?, sizes::history(view, whole)?);
        let (mut rows, mut total) = (Vec::new(), TrafficCounts::default());
        for day in query.since..=query.today {
            let mut counts = TrafficCounts::default();
            if query.prefix.is_empty() && self.reader.sees_everything {
                counts = traffic::total(view, day)?;
            } else {
                let add = |_: &str, more: &TrafficCounts| traffic::add(&mut counts, more);
                self.for_each(&(day..day + 1), &mut known, add)?;
            }
            traffic::add(&mut total, &counts);
            let mut row = UsageRow::new(document::date(day), &counts);
            row.stored_bytes = match &sized {
                Some(days) if day < days.start => None,
                Some(days) if days.contains(&(day + 1)) => Some(sizes::on(&history, day + 1)),
                Some(_) => Some(sizes::current(view, whole)?),
                None => None,
            };
            rows.push(row);
        }
        Ok((rows, total))
    }

    /// Returns the days for which the reader may see a recorded size, or `None` if it may see no size.
    fn sized_days(&self, name: &str) -> Result<Option<Range<u64>>, Fault> {
        let (recorded, today) = (sizes::days(self.view)?, self.query.today);
        let days = recorded.map_or(today..today, |it| it.first..it.last + 1);
        let first = self.reader.first_sized_day(name);
        Ok(first.map(|first| days.start.max(first).max(self.query.since)..days.end))
    }

    fn with_size(&self, mut row: UsageRow, name: &str) -> Result<UsageRow, Fault> {
        if let Some(days) = self.sized_days(name)? {
            let bytes = sizes::current(self.view, name)?;
            let before = sizes::on(&sizes::history(self.view, name)?, days.start);
            row.stored_bytes = Some(bytes);
            row.growth_bytes = bytes
                .checked_signed_diff(before)
                .filter(|_| !days.is_empty());
        }
        Ok(row)
    }
}
