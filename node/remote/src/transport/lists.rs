//! Paged lists.

use roadstead_cluster::boxed;
use std::collections::BTreeSet;

use reqwest::header::LINK;
use reqwest::{Method, Response};
use roadstead_proto::{Descriptor, RepositoryName, Tag};
use serde::Deserialize;

use super::Call;
use super::response::body;
use crate::limits::{LIST_BYTES_MAX, PAGES_MAX};
use crate::{Client, Error};

/// A page of any list. Go encodes an empty list as `null`.
#[derive(Deserialize)]
pub(crate) struct Page {
    tags: Option<Vec<String>>,
    repositories: Option<Vec<String>>,
    pub(crate) manifests: Option<Vec<Descriptor>>,
}

impl Client {
    #[boxed]
    pub async fn tags(&self, name: &RepositoryName) -> Result<BTreeSet<Tag>, Error> {
        let tags = self
            .list(self.call(Method::GET, name, "tags/list"), |page| page.tags)
            .await?;
        Ok(tags.iter().filter_map(|tag| tag.parse().ok()).collect())
    }

    #[boxed]
    pub async fn catalog(&self) -> Result<Vec<String>, Error> {
        let call = self.call_with_scope(Method::GET, "_catalog", "registry:catalog:*".to_owned());
        self.list(call, |page| page.repositories).await
    }

    /// Returns the items of all pages, or fails: a partial list would look like deletions.
    pub(crate) async fn list<T>(
        &self,
        mut call: Call,
        items_of: fn(Page) -> Option<Vec<T>>,
    ) -> Result<Vec<T>, Error> {
        let (mut items, mut bytes_left) = (Vec::new(), LIST_BYTES_MAX);
        for number in 0..PAGES_MAX {
            let response = match self.send(&call).await {
                Err(error) if number > 0 && !error.is_transient() => {
                    return Err(Error::invalid(error));
                }
                response => response?,
            };
            let next = next_link(&response).map(|link| response.url().join(link));
            let page = body(response, bytes_left).await?;
            bytes_left -= page.len();
            let page = match serde_json::from_slice(&page) {
                Err(error) if number == 0 && error.is_syntax() => return Err(Error::NotAList),
                page => page.map_err(Error::invalid)?,
            };
            items.extend(items_of(page).unwrap_or_default());
            match next.transpose().map_err(Error::invalid)? {
                None => return Ok(items),
                Some(next) if next == call.url => break,
                Some(next) => call.url = next,
            }
        }
        Err(Error::invalid("the list has too many pages"))
    }
}

fn next_link(response: &Response) -> Option<&str> {
    let values = response
        .headers()
        .get_all(LINK)
        .into_iter()
        .filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split('<')).find_map(|link| {
        let (target, parameters) = link.split_once('>')?;
        let is_next = |parameter: &str| matches!(parameter.trim(), "rel=next" | "rel=\"next\"");
        parameters.split([';', ',']).any(is_next).then_some(target)
    })
}
