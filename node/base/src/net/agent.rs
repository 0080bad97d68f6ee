//! The clients that the registry treats in a special way, recognized by their user agent.
//!
//! A client chooses its user agent, so it grants nothing that the client's account lacks.

use roadstead_cluster::Metadata;

/// How the user agent of replication begins. Its reads are not pulls.
pub const REPLICATION_AGENT: &str = "roadstead-replication";

/// The user agent of an import from Harbor. It is treated like replication, except that rules forward
/// its deletions.
pub const IMPORT_AGENT: &str = "roadstead-replication-import";

/// How the user agent of `roadstead bundle` begins. It reads like replication, but the pull gate
/// decides each of its `GET` requests as for any client.
pub const BUNDLE_AGENT: &str = "roadstead-bundle";

/// The user agent with which `image copy` reads its source.
pub const COPY_AGENT: &str = "roadstead-copy";

/// The user agent in upstream requests and in events.
pub const CACHE_AGENT: &str = "roadstead-cache";

/// A command that acts like any other client.
pub const COMMAND_AGENT: &str = "roadstead-cli";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Product {
    Rule,
    HarborImport,
    Bundle,
    ImageCopy,
    Cache,
    /// Reads a manifest to sign it.
    Signer,
    /// Starts containers. It may confirm an image that it already has with only a `HEAD`.
    Runtime,
    /// Docker, when a program such as Buildx calls its API. It then reads back what it pushed.
    Engine,
    /// Reads manifests with containerd's library, which then has no version.
    Buildx,
    /// Reads back what it pushed, to finish the push or to build an index.
    Builder,
    /// Reads back a chart that it pushed.
    Helm,
    /// `oras cp` reads each manifest back before it copies the signatures.
    Oras,
    /// Like `Oras`, and needs a workaround in the referrers API.
    OldOras,
    /// `skopeo delete` reads the manifest first.
    Skopeo,
    Ollama,
    Other,
}

/// How a user agent begins, and what it contains. The first match applies.
const PRODUCTS: &[(&str, &str, Product)] = &[
    (IMPORT_AGENT, "", Product::HarborImport),
    (REPLICATION_AGENT, "", Product::Rule),
    (BUNDLE_AGENT, "", Product::Bundle),
    (COPY_AGENT, "", Product::ImageCopy),
    (CACHE_AGENT, "", Product::Cache),
    ("cosign/", "", Product::Signer),
    ("notation/", "", Product::Signer),
    ("containerd/", "+unknown", Product::Buildx),
    ("containerd/", "", Product::Runtime),
    ("docker/", "(moby-client/", Product::Engine),
    ("docker/", "(Go-http-client/", Product::Engine),
    ("docker/", "", Product::Runtime),
    ("cri-o/", "", Product::Runtime),
    // Podman sends the name of its library.
    ("containers/", "", Product::Runtime),
    ("Docker-Client/", "", Product::Builder),
    ("buildx/", "", Product::Builder),
    ("buildkit/", "", Product::Builder),
    ("Helm/", "", Product::Helm),
    ("oras/1.1.", "", Product::OldOras),
    ("oras/1.2.", "", Product::OldOras),
    ("oras/", "", Product::Oras),
    ("skopeo/", "", Product::Skopeo),
    ("ollama/", "", Product::Ollama),
];

/// Libraries that push no blob if the registry has the manifest. Their name can be anywhere.
const SKIPPING_LIBRARIES: [&str; 3] = ["go-containerregistry", "oras", "regclient"];

/// A parsed user agent.
#[derive(Debug, Clone, Copy)]
pub struct Agent {
    pub product: Product,
    pub skips_known_images: bool,
    /// Whether it discards the message of a 404, as containerd does, also inside Docker.
    pub hides_not_found: bool,
}

impl Agent {
    pub fn parse(text: &str) -> Self {
        let mut products = PRODUCTS.iter();
        let found =
            products.find(|(start, part, _)| text.starts_with(start) && text.contains(part));
        Self {
            product: found.map_or(Product::Other, |(.., product)| *product),
            skips_known_images: SKIPPING_LIBRARIES.iter().any(|name| text.contains(name)),
            hides_not_found: text.contains("containerd"),
        }
    }

    pub fn is_replication(self) -> bool {
        matches!(self.product, Product::Rule | Product::HarborImport)
    }

    /// Returns whether the client copies images between sites, by replication or with a bundle.
    pub fn is_copier(self) -> bool {
        self.is_replication() || self.product == Product::Bundle
    }
}

/// Returns how a node names itself in an event. The release follows its instance ID.
pub fn instance_of(metadata: &Metadata) -> String {
    let release = env!("CARGO_PKG_VERSION");
    format!("{}/{release}", metadata.identity().instance)
}

/// Returns the instance ID in such a name.
pub fn instance_id(instance: &str) -> &str {
    instance.split_once('/').map_or(instance, |(id, _)| id)
}
