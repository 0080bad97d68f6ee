//! Finds the images in any part of a Kubernetes object, without keeping the rest in memory.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::in_use::limits::{OBJECT_IMAGES_MAX, REFERENCE_BYTES_MAX};

#[derive(Default)]
pub(super) struct Images {
    /// Each image, and whether it is the `imageID` of a container that a node has pulled.
    pub(super) found: Vec<(String, bool)>,
    /// The `imageID` of each container, or else its `image`, by the container's name.
    pub(super) containers: BTreeMap<String, String>,
    /// Whether the object takes its pod template from another one.
    pub(super) refers_to_workload: bool,
}

impl<'de> Deserialize<'de> for Images {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut images = Self::default();
        Walk {
            images: &mut images,
            key: "",
        }
        .deserialize(deserializer)?;
        Ok(images)
    }
}

/// Visits the value of one key. Returns its text if it is a string or a number.
struct Walk<'a> {
    images: &'a mut Images,
    key: &'a str,
}

impl Walk<'_> {
    fn is_image(&self) -> bool {
        matches!(
            self.key,
            "image" | "images" | "imageID" | "imageDigest" | "imageName"
        ) || self.key.ends_with("Image")
    }

    fn add<E: Error>(&mut self, image: &str) -> Result<(), E> {
        if self.images.found.len() >= OBJECT_IMAGES_MAX {
            return Err(E::custom(format!(
                "an object has more than {OBJECT_IMAGES_MAX} images"
            )));
        }
        self.images
            .found
            .push((image.to_owned(), self.key == "imageID"));
        Ok(())
    }
}

/// Returns a reference for a container whose status has only the digest of its config. No manifest has
/// that digest, so searches count the image as not stored instead of trusting its tag.
fn by_config(image: Option<&str>, id: Option<&str>) -> Option<String> {
    let digest = id?.trim_start_matches("docker://");
    let name = image.filter(|image| !image.contains('@'))?;
    digest
        .starts_with("sha256:")
        .then(|| format!("{name}@{digest}"))
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = Option<String>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = Option<String>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_str<E: Error>(mut self, text: &str) -> Result<Self::Value, E> {
        // What is cut off stays too long for a reference.
        let text = &text[..text.ceil_char_boundary(REFERENCE_BYTES_MAX + 1)];
        if self.is_image() && !text.is_empty() {
            self.add(text)?;
        }
        Ok((!text.is_empty()).then(|| text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let Self { images, key } = self;
        while items.next_element_seed(Walk { images, key })?.is_some() {}
        Ok(None)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self::Value, A::Error> {
        let [
            mut registry,
            mut repository,
            mut name,
            mut image,
            mut tag,
            mut digest,
            mut id,
        ]: [Option<String>; 7] = Default::default();
        while let Some(key) = map.next_key::<String>()? {
            self.images.refers_to_workload |= matches!(&*key, "workloadRef" | "scaleTargetRef");
            // These have keys that users choose, or an `image` that is a disk.
            if matches!(
                &*key,
                "metadata" | "selector" | "nodeSelector" | "matchLabels" | "rbd" | "env"
            ) {
                map.next_value::<IgnoredAny>()?;
                continue;
            }
            let text = map.next_value_seed(Walk {
                images: self.images,
                key: &key,
            })?;
            match &*key {
                "registry" => registry = text,
                "reference" | "repository" | "newName" => repository = text,
                "name" => name = text,
                "image" | "baseImage" => image = text,
                "tag" | "newTag" | "imageTag" => tag = text.or(tag),
                "version" => tag = tag.or(text),
                "digest" => digest = text,
                "imageID" => id = text,
                _ => {}
            }
        }
        if let Some(reference) = by_config(image.as_deref(), id.as_deref()) {
            self.add(&reference)?;
        }
        if let Some((container, reference)) = name.clone().zip(id.or_else(|| image.clone())) {
            self.images.containers.insert(container, reference);
        }
        // Image volumes, and the values of charts and operators, spell out the parts of a reference.
        // They disagree on which key holds the name, so each candidate counts.
        let version = [
            tag.map(|it| format!(":{it}")),
            digest.map(|it| format!("@{it}")),
        ];
        let version = String::from_iter(version.into_iter().flatten());
        let registry = registry.map(|it| it + "/").unwrap_or_default();
        let is_bare = |it: &String| !it.rsplit('/').take(1).any(|last| last.contains(':'));
        let names = [
            repository.filter(|_| self.is_image()),
            name.filter(|_| self.is_image()),
            image.filter(|it| !version.is_empty() && is_bare(it)),
        ];
        for name in names.into_iter().flatten() {
            let version = if is_bare(&name) || version.starts_with('@') {
                &*version
            } else {
                ""
            };
            self.add(&format!("{registry}{name}{version}"))?;
        }
        Ok(None)
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Self::Value, E> {
        Ok(Some(number.to_string()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Self::Value, E> {
        Ok(Some(number.to_string()))
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }
}
