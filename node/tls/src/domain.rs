//! Which host names belong to one owner, according to the Public Suffix List.

/// Returns the part of a host name that its owner registered, such as `example.co.uk`.
///
/// The list is over 10,000 inline functions. This crate compiles them once, whereas the node would
/// compile them in each of its builds.
pub fn registrable_domain(host: &str) -> Option<&str> {
    psl::domain_str(host)
}
