//! Finds tags whose image cannot be pulled completely.

use futures::future::join_all;
use roadstead_base::runtime::task::spawn_blocking;
use roadstead_cluster::boxed;
use roadstead_cluster::metadata::state::keys;
use roadstead_cluster::metadata::state::view::Row;
use roadstead_cluster::metadata::{Fault, Table, View};
use roadstead_cluster::{Error, Metadata, read};
use roadstead_registry::manifests::completeness::examine;

use super::limits::{IMAGE_CHECK_THREADS, TAGS_PER_STEP};

/// A tag whose image references content that is missing from its repository.
#[derive(Debug)]
pub struct Incomplete {
    pub repository: String,
    pub tag: String,
    pub digest: String,
    /// A description of the missing content.
    pub detail: String,
    /// Whether it lacks only platforms that its copy has omitted.
    pub is_omission: bool,
}

/// A scan of all tags, in steps.
#[derive(Debug)]
pub struct Scan {
    /// The key at which the next step starts, or `None` after the last one.
    next: Option<Vec<u8>>,
}

impl Default for Scan {
    fn default() -> Self {
        let next = Some(Vec::new());
        Self { next }
    }
}

impl Scan {
    /// Checks the next page of tags, which may span many repositories. Returns `None` after the
    /// last one.
    #[boxed]
    pub async fn step(&mut self, metadata: &Metadata) -> Result<Option<Vec<Incomplete>>, Error> {
        let Some(from) = self.next.take() else {
            return Ok(None);
        };
        let rows = metadata.read(|view| self.next_tags(view, &from)).await?;
        let checks = rows
            .chunks(TAGS_PER_STEP / IMAGE_CHECK_THREADS)
            .map(|part| {
                let (metadata, part) = (metadata.clone(), part.to_vec());
                spawn_blocking(move || metadata.read_local(|view| check_all(view, &part)))
            });
        let mut found = Vec::new();
        for checked in join_all(checks).await {
            found.extend(checked.map_err(|error| Error::Stopped(error.into()))??);
        }
        Ok(Some(found))
    }

    fn next_tags(&mut self, view: &dyn View, from: &[u8]) -> Result<Vec<Row>, Fault> {
        let rows = view.scan(Table::Tags, &[], from, TAGS_PER_STEP)?;
        let last = rows.last().filter(|_| rows.len() == TAGS_PER_STEP);
        self.next = last.map(|(key, _)| keys::after(key));
        Ok(rows)
    }
}

fn check_all(view: &dyn View, tags: &[Row]) -> Result<Vec<Incomplete>, Fault> {
    let names = tags.iter().filter_map(|(key, _)| keys::split(key));
    names
        .filter_map(|[repository, tag]| check(view, repository, tag).transpose())
        .collect()
}

fn check(view: &dyn View, repository: &str, tag: &str) -> Result<Option<Incomplete>, Fault> {
    let Some(row) = read::tag(view, repository, tag)? else {
        return Ok(None);
    };
    let (lacking, omits) = examine(view, repository, &row.digest)?;
    let detail = match &lacking[..] {
        [] if omits => String::new(),
        [] => return Ok(None),
        [only] => only.clone(),
        [first, rest @ ..] => format!("{first}, and {} more", rest.len()),
    };
    Ok(Some(Incomplete {
        repository: repository.to_owned(),
        tag: tag.to_owned(),
        digest: row.digest,
        detail,
        is_omission: lacking.is_empty(),
    }))
}

#[cfg(test)]
mod tests {
    use roadstead_base::testing::state::State;
    use roadstead_proto::rpc::metadata::PutManifest;
    use roadstead_proto::rpc::metadata::command::Action;

    use super::*;

    #[test]
    fn a_step_checks_the_tags_of_many_repositories_with_few_reads() {
        let config = format!(
            r#"{{"mediaType":"a/b","digest":"sha256:{:064x}","size":1}}"#,
            0
        );
        let body = format!(r#"{{"schemaVersion":2,"config":{config},"layers":[]}}"#);
        let names = Vec::from_iter((0..2 * TAGS_PER_STEP + 1).map(|it| format!("app{it:03}")));
        let mut state = State::with_projects();
        for name in &names {
            state.apply(Action::PutManifest(PutManifest {
                repository: name.clone(),
                digest: format!("sha256:{:064x}", 1),
                media_type: roadstead_proto::media_type::OCI_IMAGE_MANIFEST.into(),
                body: body.clone().into(),
                tags: vec!["v1".into()],
                ..PutManifest::default()
            }));
        }
        let (mut scan, mut steps) = (Scan::default(), 0);
        let (found, reads) = state.count(|view| {
            let mut found = Vec::new();
            while let Some(from) = scan.next.take() {
                found.extend(check_all(view, &scan.next_tags(view, &from)?)?);
                steps += 1;
            }
            Ok(found)
        });
        assert_eq!(
            Vec::from_iter(found.into_iter().map(|it| it.repository)),
            names
        );
        assert_eq!((steps, reads / names.len()), (3, 8));
    }
}
