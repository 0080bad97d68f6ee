//! Sends this site's news to the other site, answers that site's requests, and applies transfers.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use roadstead_base::error::{RegistryError, with_causes};
use roadstead_base::integrity::ownership;
use roadstead_base::integrity::ownership::Refusal;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::pair::{self, accounts, queue};
use roadstead_cluster::metadata::{Fault, View};
use roadstead_cluster::resources::export;
use roadstead_cluster::{CommandError, unix_ms};
use roadstead_proto::rpc::metadata::refusal::Reason;
use roadstead_proto::rpc::resources::TransferBasis;
use roadstead_proto::rpc::sites::change_pair::{Change, Follow};
use roadstead_proto::rpc::sites::{News, Pair, Report, Role, SiteRequest, SiteResponse, Transfer};
use roadstead_proto::rpc::state::Presence;
use roadstead_registry::audit::acting_as;
use roadstead_remote::without_quotations;
use sha2::{Digest, Sha256};

use crate::limits::{
    ACCOUNTS_PER_COMMAND, RESPONSE_TIMEOUT, ROUNDS_MAX, TRANSFER_TIMEOUT, WARNINGS_MAX,
};
use crate::{Sites, descriptions};

/// Why an exchange failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{site} does not answer ({error})")]
    Silent { site: String, error: String },
    #[error("{0} does not know this pair")]
    Unknown(String),
    /// It lasts until an operator acts.
    #[error("{0}")]
    Blocked(String),
    #[error("{0}")]
    Local(String),
}

impl Failure {
    pub(crate) fn local(error: impl std::error::Error) -> Self {
        Self::Local(with_causes(&error))
    }
}

/// Adds the position and the queue to a report.
fn news(view: &dyn View, mut report: Report) -> Result<(Pair, News), Fault> {
    let (pair, (changes, serial)) = (pair::get(view)?.unwrap_or_default(), queue::page(view)?);
    (report.position, report.serial) = (pair.position.clone(), serial);
    let news = News {
        report: Some(report),
        changes,
        asks_to_yield: false,
    };
    Ok((pair, news))
}

fn response(view: &dyn View, report: Report, request: &SiteRequest) -> Result<SiteResponse, Fault> {
    let has_obstacle = !report.obstacle.is_empty();
    let (pair, news) = news(view, report)?;
    let mut response = SiteResponse::default();
    // A queued change that followed the transfer could undo a later change in it.
    let is_complete = news.report.as_ref().map(|it| it.serial) == Some(queue::serial(view)?);
    if pair::own(&pair).role() != Role::Follower && !has_obstacle {
        if request.wants_accounts && is_complete {
            response.transfer = Some(Transfer {
                version: pair.offered,
                export: Some(export::read(view)?),
                accounts: accounts::all_shared(view)?,
            });
        }
        descriptions::answer(view, request, &mut response)?;
    }
    response.news = Some(news);
    Ok(response)
}

/// Returns whether this site is a follower to which the other can send its accounts.
pub(crate) fn is_following(pair: &Pair) -> bool {
    let (own, other) = (pair::own(pair), pair::other(pair));
    own.role() == Role::Follower
        && other.role() != Role::Follower
        && own.term == other.term
        && pair.other.iter().all(|it| it.obstacle.is_empty())
}

impl Sites {
    /// Returns the pair, if this is the other site's secret.
    #[boxed]
    pub async fn admit(&self, secret: &[u8]) -> Result<Pair, RegistryError> {
        let hash = Sha256::digest(secret);
        let pair = self.pair().await.map_err(RegistryError::metadata)?;
        pair.filter(|it| verify_slices_are_equal(&it.secret_hash, &hash).is_ok())
            .ok_or_else(|| RegistryError::denied("this registry has no pair with that secret"))
    }

    /// Answers the site that [`Self::admit`] has admitted.
    #[boxed]
    pub async fn answer(
        &self,
        pair: Pair,
        request: SiteRequest,
    ) -> Result<SiteResponse, RegistryError> {
        let news = request.news.clone();
        let news = news.ok_or(RegistryError::ParameterMissing("news"))?;
        self.receive(&pair, news).await?;
        if request.ends_pair {
            let leave = self.change(Change::Leave(Presence {}));
            acting_as(pair::USER).scope(leave).await?;
        }
        let report = self.report(&pair).await.map_err(RegistryError::metadata)?;
        let metadata = self.metadata.clone();
        let read = move || metadata.read_local(|view| response(view, report, &request));
        let read = spawn_blocking(read).await;
        read.map_err(|error| RegistryError::Internal(error.into()))?
            .map_err(RegistryError::metadata)
    }

    async fn receive(&self, pair: &Pair, mut news: News) -> Result<(), CommandError> {
        if !pair::is_news(pair, &news, unix_ms()) {
            return Ok(());
        }
        // A member of release 0.7.0 would drop these fields, and its state would differ.
        if let Some(report) = &mut news.report {
            (report.feature_level, report.feature_level_max) = (0, 0);
        }
        let receive = self.change(Change::Receive(news));
        acting_as(pair::USER).scope(receive).await
    }

    async fn required_pair(&self) -> Result<Pair, Failure> {
        let pair = self.pair().await.map_err(Failure::local)?;
        pair.ok_or_else(|| Failure::Blocked("this site is not paired".to_owned()))
    }

    /// Sends one request with this site's news, and applies the news in the response. The returned pair
    /// has the report of that response.
    pub(crate) async fn send(
        &self,
        mut request: SiteRequest,
    ) -> Result<(Pair, SiteResponse), Failure> {
        let pair = self.required_pair().await?;
        match ownership::check(&self.metadata).await {
            Err(refusal @ Refusal::Unconfirmed) => return Err(Failure::local(refusal)),
            Err(refusal) => return Err(Failure::Blocked(refusal.to_string())),
            Ok(()) => {}
        }
        let missing = || Failure::Blocked(format!("rule {} is missing or invalid", pair.rule));
        let rule = self.rule(&pair).ok_or_else(missing)?;
        let report = self.report(&pair).await.map_err(Failure::local)?;
        let read = self.metadata.read_local(|view| news(view, report));
        let (pair, mut news) = read.map_err(Failure::local)?;
        news.asks_to_yield = request.news.is_some_and(|it| it.asks_to_yield);
        request.news = Some(news);
        let limit = match request.wants_accounts || request.wants_description_hashes {
            true => TRANSFER_TIMEOUT,
            false => RESPONSE_TIMEOUT,
        };
        let site = pair.other_name.clone();
        let response = match rule.remote.exchange(&request, limit).await {
            Ok(response) => response,
            Err(error) if error.is_forbidden() => return Err(Failure::Unknown(site)),
            Err(error) => {
                let error = without_quotations(&error.to_string()).to_owned();
                return Err(Failure::Silent { site, error });
            }
        };
        let news = response.news.clone().unwrap_or_default();
        let other = news.report.clone();
        if !request.ends_pair {
            self.receive(&pair, news).await.map_err(Failure::local)?;
        }
        let pair = Pair {
            other,
            heard_at_unix_ms: unix_ms(),
            ..self.required_pair().await?
        };
        Ok((pair, response))
    }

    /// Empties both queues, and then brings a follower up to date.
    pub(crate) async fn exchange(&self) -> Result<Pair, Failure> {
        let mut request = SiteRequest::default();
        for _ in 0..ROUNDS_MAX {
            let (pair, response) = Box::pin(self.send(request.clone())).await?;
            if let Some(transfer) = response.transfer {
                let following = acting_as(pair::USER).scope(self.follow(&pair, transfer));
                if Box::pin(following).await? {
                    let position = self.required_pair().await?.position;
                    return Ok(Pair { position, ..pair });
                }
            }
            request.wants_accounts =
                is_following(&pair) && pair::own(&pair).applied != pair::other(&pair).version;
            let has_changes = response.news.is_some_and(|it| !it.changes.is_empty());
            if !request.wants_accounts && !has_changes && pair.queued == 0 {
                return Ok(pair);
            }
        }
        Err(Failure::Local("the accounts keep changing".to_owned()))
    }

    /// Applies a transfer. Returns `false` if this site has learned of a later change meanwhile.
    async fn follow(&self, pair: &Pair, transfer: Transfer) -> Result<bool, Failure> {
        let other = pair::other(pair);
        let basis = TransferBasis {
            term: other.term,
            version: transfer.version,
            serial: pair.other.as_ref().map_or(0, |it| it.serial),
            seen: other.seen,
        };
        let export = transfer.export.unwrap_or_default();
        let applied = self.resources.follow(export, basis).await.map_err(|error| {
            let cause = format!("the accounts of {} cannot be applied", pair.other_name);
            Failure::Local(format!("{cause}: {error}"))
        });
        let Some(mut warnings) = applied? else {
            return Ok(false);
        };
        warnings.truncate(WARNINGS_MAX);
        // The command may have removed accounts.
        self.required_pair().await?;
        let metadata = self.metadata.clone();
        let compare = move || metadata.read_local(|it| accounts::differing(it, transfer.accounts));
        let differing = spawn_blocking(compare).await.map_err(Failure::local)?;
        let mut rest = differing.map_err(Failure::local)?.into_iter();
        loop {
            let part = Follow {
                basis: Some(basis),
                accounts: rest.by_ref().take(ACCOUNTS_PER_COMMAND).collect(),
                is_last: rest.len() == 0,
                warnings: warnings.clone(),
            };
            match self.change(Change::Follow(part)).await {
                Err(error) if error.reason() == Some(Reason::RevisionStale) => return Ok(false),
                Err(error) => return Err(Failure::local(error)),
                Ok(()) if rest.len() == 0 => return Ok(true),
                Ok(()) => {}
            }
        }
    }
}
