//! The policy document, immutable tags, quotas and retention.

mod policies {
    mod document;
    mod immutability;
    mod older_content;
    mod quotas;
    mod removed_content;
    mod retention;
    mod scenario;
    mod untagged;
}
