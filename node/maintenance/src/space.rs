//! What uses the store, and when it is freed. `gc run`, the storage page and deletions report this.

mod composition;
mod limits;
pub mod measure;

use roadstead_base::format::{count, duration, time};
use roadstead_cluster::{read, trash, unix_ms};
use roadstead_proto::rpc::admin::{FreeSpaceRequest, Pending, PendingGarbage};
use roadstead_proto::rpc::state::Settings;

pub use self::composition::{Composition, largest_prefixes};
pub use self::measure::measure;

/// Why a collection frees nothing in a versioned bucket.
pub const KEEPS_VERSIONS: &str = "the bucket keeps versions of deleted objects, so space \
    returns only when the store expires its noncurrent versions";

/// When the space of something that is deleted now returns.
pub enum Return {
    After { ms: u64 },
    InUse,
    Paused,
}

impl Return {
    pub fn of_images(settings: &Settings, is_in_use: bool) -> Self {
        Self::new(settings, settings.grace_ms.saturating_mul(2), is_in_use)
    }

    /// The blobs of a deleted repository get no hold.
    pub fn of_repository(settings: &Settings, is_in_use: bool) -> Self {
        Self::new(settings, 0, is_in_use)
    }

    fn new(settings: &Settings, hold_ms: u64, is_in_use: bool) -> Self {
        let trash_ms = trash::period_ms(settings);
        let delay_ms = read::reading_delay_ms(settings).unwrap_or_default();
        if settings.collection_paused || settings.verify_due {
            Self::Paused
        } else if is_in_use && trash_ms > 0 {
            Self::InUse
        } else {
            let ms = hold_ms.max(trash_ms).saturating_add(delay_ms);
            Self::After { ms }
        }
    }

    pub fn in_ms(&self) -> Option<u64> {
        match self {
            Self::After { ms } => Some(*ms),
            Self::InUse | Self::Paused => None,
        }
    }

    pub fn describe(&self) -> String {
        match self {
            Self::After { ms } => format!(
                "the space returns at {}, unless other images use the same layers",
                due(*ms)
            ),
            Self::InUse => "the space of an image does not return while it is in use".to_owned(),
            Self::Paused => "no space returns until garbage collection resumes".to_owned(),
        }
    }
}

/// Describes a time that is `left_ms` from now.
fn due(left_ms: u64) -> String {
    let moment = time(unix_ms().saturating_add(left_ms));
    format!("{moment} ({})", duration(left_ms))
}

/// Lists the side effects of a forced collection.
pub fn consequences(request: FreeSpaceRequest) -> Vec<String> {
    let now = time(unix_ms());
    let destroyed = match request.spares_automatic_removals {
        true => "what clients deleted",
        false => "whatever was moved to the trash",
    };
    let mut effects = vec![
        format!("{destroyed} that long ago can no longer be restored, unless it may be in use"),
        "pulls in progress of deleted images may fail".to_owned(),
        "pushes in progress that rely on such content fail, and succeed when retried".to_owned(),
        format!(
            "backups and restore points from before {now} may lack it; the latest state stays \
             restorable"
        ),
    ];
    if request.delete_untagged {
        let effect = "untagged images can no longer be pulled by digest, unless they may be in \
                      use; a dry run does not count their blobs";
        effects.push(effect.to_owned());
    }
    effects
}

/// A reason for storing objects.
pub struct Purpose {
    pub title: &'static str,
    noun: &'static str,
    reason: &'static str,
    /// How long they are kept, if no time is known.
    end: Option<&'static str>,
}

const IMAGES: Purpose = Purpose {
    title: "Images",
    noun: "blob",
    reason: "kept for images and their attachments",
    end: Some("until they are deleted"),
};
const ARCHIVE: Purpose = Purpose {
    title: "Metadata archive",
    noun: "object",
    reason: "kept for restores",
    end: Some("until newer copies replace them (gc.backupretention)"),
};
const HELD: Purpose = Purpose {
    title: "Unreferenced blobs",
    noun: "unreferenced blob",
    reason: "held for pushes that may reuse them (gc.grace)",
    end: None,
};
const TRASH: Purpose = Purpose {
    title: "Trash",
    noun: "blob",
    reason: "kept for the trash (gc.trash) and while in use",
    end: None,
};
const DELAYED: Purpose = Purpose {
    title: "Awaiting deletion",
    noun: "deleted object",
    reason: "kept for pulls and restores (gc.readingdelay, gc.backupretention)",
    end: None,
};
const UPLOADS: Purpose = Purpose {
    title: "Unfinished uploads",
    noun: "unfinished upload",
    reason: "kept for resuming (see `roadstead upload list`)",
    end: None,
};

/// The objects that have one purpose.
pub struct Category {
    pub purpose: Purpose,
    pub sum: Pending,
}

impl Category {
    pub fn contents(&self) -> String {
        let objects = count(self.sum.objects, self.purpose.noun);
        format!("{objects}, {}", self.purpose.reason)
    }

    /// Says how long the last of the objects is kept.
    pub fn end(&self) -> String {
        match self.sum.due_in_ms {
            Some(0) => "due now".to_owned(),
            Some(left_ms) => format!("until {}", due(left_ms)),
            None => self.purpose.end.unwrap_or("with no expiry").to_owned(),
        }
    }
}

/// The categories of a measurement that are not empty. No object is in two of them.
pub struct Space {
    kept: Vec<Category>,
    pub waiting: Vec<Category>,
    pub untagged_manifests: u64,
    /// The bytes of the category of images.
    pub image_bytes: u64,
    /// The part of the waiting bytes that the trash keeps.
    pub trash_bytes: u64,
    /// Whether the categories add up to the whole store.
    pub is_complete: bool,
}

impl Space {
    pub fn of(measured: &PendingGarbage) -> Self {
        let category = |sum: Option<Pending>, purpose| {
            let sum = sum.filter(|sum| sum.objects > 0)?;
            Some(Category { purpose, sum })
        };
        let kept = [
            category(measured.images, IMAGES),
            category(measured.archive, ARCHIVE),
        ];
        let waiting = [
            category(measured.held, HELD),
            category(measured.trash, TRASH),
            category(measured.delayed, DELAYED),
            category(measured.uploads, UPLOADS),
        ];
        Self {
            kept: kept.into_iter().flatten().collect(),
            waiting: waiting.into_iter().flatten().collect(),
            untagged_manifests: measured.untagged_manifests,
            image_bytes: measured.images.unwrap_or_default().bytes,
            trash_bytes: measured.trash.unwrap_or_default().bytes,
            is_complete: measured.archive.is_some(),
        }
    }

    pub fn categories(&self) -> impl Iterator<Item = &Category> {
        self.kept.iter().chain(&self.waiting)
    }

    pub fn bytes(&self) -> u64 {
        self.categories().map(|category| category.sum.bytes).sum()
    }

    pub fn waiting_bytes(&self) -> u64 {
        self.waiting.iter().map(|category| category.sum.bytes).sum()
    }
}
