//! The `validation` section: the requirements for pushed manifests.

use super::reader::{Section, expected};
use super::schema::{Key, Shape};
use super::tree::{Kind, Scalar, Value};

/// The keys of `validation`.
pub(super) const KEYS: &[Key] = &[
    Key::boolean(
        "disabled",
        "Accept manifests that reference missing content or any layer URL.",
    )
    .default("false"),
    Key::boolean("enabled", "Deprecated. `true` overrides `disabled`."),
    Key::section(
        "manifests",
        &[Key::section("urls", URLS), Key::section("indexes", INDEXES)],
    ),
];

/// The keys of `validation.manifests.urls`.
const URLS: &[Key] = &[
    Key::strings(
        "allow",
        "Regular expressions. If set, every layer URL must match one.",
    ),
    Key::strings("deny", "Regular expressions that no layer URL may match."),
];

/// The keys of `validation.manifests.indexes`.
const INDEXES: &[Key] = &[
    Key::string(
        "platforms",
        "Which manifests of an index must exist at push: `all`, `none` or `list`.",
    )
    .default("all"),
    Key::list("platformlist", &Shape::Section(PLATFORM)),
];

/// The keys of an item of `platformlist`.
const PLATFORM: &[Key] = &[
    Key::string("architecture", "Architecture, such as `amd64`.").default("any architecture"),
    Key::string("os", "Operating system, such as `linux`.").default("any system"),
];

/// The requirements for pushed manifests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Validation {
    /// `validation.disabled`: whether manifests may reference missing blobs and manifests, and use
    /// any `urls`. Default false, as in Distribution, which requires an image's blobs even when
    /// validation is disabled. As in Distribution, the deprecated `validation.enabled` overrides
    /// this when true and has no effect when false.
    pub(crate) is_disabled: bool,
    /// `validation.manifests.urls`: the URLs that a layer may reference.
    pub(crate) urls: Urls,
    /// `validation.manifests.indexes`: which manifests of an index must exist. Defaults to all, as
    /// in Distribution.
    pub(crate) platforms: Platforms,
}

/// The URLs allowed in a layer's `urls`, as regular expressions in Go's syntax.
///
/// They are kept as text, and the code that compiles them reports invalid ones. If both lists are
/// empty, any layer may have `urls`, whereas Distribution rejects them in that case. The OCI
/// specification allows them, clients set them on non-distributable layers, and the registry never
/// fetches them. `deny: [".*"]` gives Distribution's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Urls {
    /// `allow`: one of these must match, if there are any.
    pub(crate) allow: Vec<String>,
    /// `deny`: none of these may match.
    pub(crate) deny: Vec<String>,
}

/// Which manifests of an index must exist when the index is pushed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Platforms {
    /// `all`: every manifest must exist.
    #[default]
    All,
    /// `none`: no manifest needs to exist.
    None,
    /// `list`: the manifests for the platforms in `platformlist` must exist.
    List(Vec<Platform>),
}

/// A platform as in the OCI image index. An empty field matches any value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Platform {
    /// `architecture`, such as `amd64`.
    pub(crate) architecture: String,
    /// `os`, such as `linux`.
    pub(crate) os: String,
}

/// The values of `platforms`.
#[derive(Clone, Copy)]
enum PlatformMode {
    All,
    None,
    List,
}

impl Validation {
    /// Reads `validation` from the root section.
    pub(super) fn read(root: &mut Section<'_>) -> Self {
        let mut section = root.section("validation");
        let is_disabled = is_disabled(&mut section);
        let mut manifests = section.section("manifests");
        let urls = urls(&mut manifests.section("urls"));
        let platforms = platforms(&mut manifests.section("indexes"));
        Self {
            is_disabled,
            urls,
            platforms,
        }
    }
}

fn is_disabled(section: &mut Section<'_>) -> bool {
    let is_disabled = section.boolean("disabled", false);
    let is_enabled = section.boolean("enabled", false);
    let Some(node) = section.node("enabled") else {
        return is_disabled;
    };
    let report = section.report();
    let effect = match node.value {
        Value::Scalar(Scalar {
            kind: Kind::Boolean(false),
            ..
        }) => "and when false has no effect; to disable validation use validation.disabled: true",
        _ if is_disabled => "and overrides validation.disabled; remove it",
        _ => "and has no effect; remove it",
    };
    report.warn(
        &node.origin,
        format!("validation.enabled is deprecated {effect}"),
    );
    is_disabled && !is_enabled
}

fn urls(section: &mut Section<'_>) -> Urls {
    let wanted = expected(
        "a list of regular expressions",
        r"['^https://example\.com/']",
    );
    Urls {
        allow: section.strings("allow", wanted),
        deny: section.strings("deny", wanted),
    }
}

fn platforms(section: &mut Section<'_>) -> Platforms {
    let parse = |text: &str| match text.to_ascii_lowercase().as_str() {
        "all" => Some(PlatformMode::All),
        "none" => Some(PlatformMode::None),
        "list" => Some(PlatformMode::List),
        _ => None,
    };
    let mode = section.parsed("platforms", expected("all, none or list", "all"), parse);
    let list: Vec<Platform> = section
        .sections("platformlist")
        .into_iter()
        .map(platform)
        .collect();
    if let Some(node) = section.node("platformlist")
        && !matches!(mode, Some(PlatformMode::List))
    {
        let message = "validation.manifests.indexes.platformlist has no effect without \
                       platforms: list";
        section.report().warn(&node.origin, message);
    }
    match mode {
        None | Some(PlatformMode::All) => Platforms::All,
        Some(PlatformMode::None) => Platforms::None,
        Some(PlatformMode::List) if list.is_empty() => Platforms::All,
        Some(PlatformMode::List) => Platforms::List(list),
    }
}

fn platform(mut section: Section<'_>) -> Platform {
    let mut part = |key, wanted| section.string(key, wanted).unwrap_or_default();
    Platform {
        architecture: part("architecture", expected("an architecture", "amd64")),
        os: part("os", expected("an operating system", "linux")),
    }
}
