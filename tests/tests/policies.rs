//! The policy document, immutable tags, quotas and retention.

mod policies {
    mod document;
    mod immutability;
    mod older_content;
    mod quotas;
    mod retention;
    mod scenario;
}
