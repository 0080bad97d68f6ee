//! `policy.repository.classes`: the kinds of content that clients may push.

use super::reader::{Section, expected};
use super::schema::Key;

/// The key `policy.repository`.
pub(super) const KEY: Key = Key::section(
    "repository",
    &[Key::strings(
        "classes",
        "Accept only these kinds of manifest from clients: `image`, `plugin`. The cache and pull \
         rules are not restricted.",
    )
    .default("any artifact")],
);

/// Reads the classes from the section `policy`.
pub(super) fn read(policy: &mut Section<'_>) -> Vec<String> {
    let mut section = policy.section("repository");
    let classes = section.strings("classes", expected("a list of classes", "[image]"));
    for class in classes
        .iter()
        .filter(|class| !matches!(class.as_str(), "image" | "plugin"))
    {
        let message = format!(
            "policy.repository.classes has {class:?}, which matches nothing; expected image or plugin"
        );
        section.report().warn(section.origin(), message);
    }
    classes
}
