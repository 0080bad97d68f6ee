//! An in-memory store that is as strict about multipart uploads as S3.

use std::collections::BTreeMap;
use std::sync::Mutex;

use md5::{Digest, Md5};

use super::*;
use crate::mutex::lock;

/// An in-memory store that records its requests.
#[derive(Debug, Default)]
pub(super) struct Strict {
    pub(super) state: Mutex<State>,
    // If set, every write request waits for a permit.
    pub(super) gate: Option<Semaphore>,
    pub(super) rules: PartRules,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) objects: BTreeMap<String, Bytes>,
    pub(super) uploads: BTreeMap<String, Upload>,
    pub(super) requests: Vec<String>,
    pub(super) failing: Option<&'static str>,
}

#[derive(Debug, Default)]
pub(super) struct Upload {
    pub(super) name: String,
    pub(super) parts: BTreeMap<u32, Bytes>,
}

impl Strict {
    pub(super) fn state(&self) -> std::sync::MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state().requests)
    }

    pub(super) fn object(&self, name: &str) -> Bytes {
        self.state().objects.get(name).cloned().expect("an object")
    }

    async fn record_request(&self, request: &str, writes: bool) -> Result<()> {
        if let Some(gate) = self.gate.as_ref().filter(|_| writes) {
            gate.acquire().await.expect("never closed").forget();
        }
        let mut state = self.state();
        state.requests.push(request.to_owned());
        if state
            .failing
            .is_some_and(|failing| request.starts_with(failing))
        {
            let (subject, source) = (request.to_owned(), "a fault".into());
            return Err(Error::Unavailable { subject, source });
        }
        Ok(())
    }
}

fn tag_of(bytes: &Bytes) -> String {
    format!("{:x}", u128::from_be_bytes(Md5::digest(bytes).into()))
}

#[async_trait]
impl PartStore for Strict {
    fn tag(&self) -> &'static [u8] {
        b"strict"
    }

    fn rules(&self) -> PartRules {
        self.rules
    }

    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let what = if name.contains(".tail-") {
            "put tail"
        } else {
            "put"
        };
        self.record_request(what, true).await?;
        let before = self.state().objects.insert(name.to_owned(), bytes.clone());
        assert!(
            before.is_none_or(|before| before == bytes),
            "{name} is written twice"
        );
        Ok(())
    }

    async fn get(&self, name: &str, range: Range<u64>) -> Result<Bytes> {
        self.record_request("get", false).await?;
        let state = self.state();
        let object = state
            .objects
            .get(name)
            .ok_or_else(|| Error::not_found(name))?;
        Ok(object.slice(range.start as usize..range.end as usize))
    }

    async fn size(&self, name: &str) -> Result<u64> {
        self.record_request("size", false).await?;
        let state = self.state();
        let object = state
            .objects
            .get(name)
            .ok_or_else(|| Error::not_found(name))?;
        Ok(object.len() as u64)
    }

    async fn remove(&self, names: Vec<String>) -> Result<()> {
        self.record_request("remove", false).await?;
        for name in names {
            self.state().objects.remove(&name);
        }
        Ok(())
    }

    async fn begin(&self, name: &str) -> Result<String> {
        self.record_request("begin", true).await?;
        let mut state = self.state();
        let id = uuid::Uuid::new_v4().to_string();
        let (name, parts) = (name.to_owned(), BTreeMap::new());
        state.uploads.insert(id.clone(), Upload { name, parts });
        Ok(id)
    }

    async fn highest_part(&self, name: &str, upload: &str, after: u32) -> Result<Option<u32>> {
        self.record_request("highest_part", false).await?;
        let state = self.state();
        let upload = state
            .uploads
            .get(upload)
            .ok_or_else(|| Error::not_found(name))?;
        Ok(upload
            .parts
            .keys()
            .copied()
            .filter(|number| *number > after)
            .max())
    }

    async fn put_part(
        &self,
        name: &str,
        upload: &str,
        number: u32,
        bytes: Bytes,
    ) -> Result<String> {
        self.record_request("put_part", true).await?;
        let mut state = self.state();
        let upload = state
            .uploads
            .get_mut(upload)
            .ok_or_else(|| Error::not_found(name))?;
        assert_eq!(upload.name, name);
        let before = upload.parts.insert(number, bytes.clone());
        assert!(
            before.is_none_or(|before| before == bytes),
            "part {number} is written twice"
        );
        Ok(tag_of(&bytes))
    }

    async fn copy_part(
        &self,
        source: &str,
        range: Range<u64>,
        (name, upload, number): (&str, &str, u32),
    ) -> Result<Option<String>> {
        let bytes = self
            .object(source)
            .slice(range.start as usize..range.end as usize);
        self.put_part(name, upload, number, bytes).await.map(Some)
    }

    async fn complete(&self, name: &str, upload: &str, parts: &[Part], size: u64) -> Result<()> {
        self.record_request("complete", true).await?;
        let mut state = self.state();
        let stored = state
            .uploads
            .remove(upload)
            .ok_or_else(|| Error::not_found(name))?;
        let mut whole = Vec::new();
        for (index, part) in parts.iter().enumerate() {
            let bytes = &stored.parts[&part.number];
            assert_eq!(tag_of(bytes), part.tag, "part {} has changed", part.number);
            let is_last = index + 1 == parts.len();
            assert!(
                is_last || bytes.len() as u64 >= PART_BYTES_MIN,
                "a part is too small"
            );
            if let Some(equal) = self.rules.equal_bytes {
                let size = bytes.len() as u64;
                assert!(size == equal || (is_last && size < equal), "unequal parts");
            }
            whole.extend_from_slice(bytes);
        }
        assert_eq!(whole.len() as u64, size);
        state.objects.insert(name.to_owned(), whole.into());
        Ok(())
    }

    async fn abort_others(&self, name: &str, kept: Option<&str>) -> Result<()> {
        self.record_request("end_others", false).await?;
        let is_kept = |id: &str, upload: &Upload| upload.name != name || Some(id) == kept;
        let mut state = self.state();
        state.uploads.retain(|id, upload| is_kept(id, upload));
        Ok(())
    }
}
