//! Pattern matching for policies.
//!
//! The state machine matches patterns on every push, so it cannot compile them, and the results
//! must not change with a library's version.

/// Returns whether a pattern with `*` and `?` matches a whole tag or path component.
pub fn matches(pattern: &str, text: &str) -> bool {
    let accepts = |wanted, found| wanted == b'?' || wanted == found;
    matches_items(pattern.bytes(), text.bytes(), b'*', accepts)
}

/// Matches like [`RepositoryGlob`](crate::RepositoryGlob).
pub fn matches_repository(pattern: &str, repository: &str) -> bool {
    // A final `**` matches at least one component.
    let last = pattern.ends_with("**").then_some("*");
    let components = pattern.split('/').chain(last);
    matches_items(components, repository.split('/'), "**", matches)
}

/// Matches a sequence against a pattern. On a mismatch, the most recent `star` absorbs one more
/// item.
fn matches_items<T: Copy + PartialEq>(
    mut pattern: impl Iterator<Item = T> + Clone,
    mut text: impl Iterator<Item = T> + Clone,
    star: T,
    accepts: impl Fn(T, T) -> bool,
) -> bool {
    let mut retry = None;
    loop {
        let wanted = pattern.next();
        if wanted == Some(star) {
            retry = Some((pattern.clone(), text.clone()));
            continue;
        }
        let Some(found) = text.next() else {
            return wanted.is_none();
        };
        if !wanted.is_some_and(|wanted| accepts(wanted, found)) {
            let Some((after_star, rest)) = &mut retry else {
                return false;
            };
            rest.next();
            (pattern, text) = (after_star.clone(), rest.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RepositoryGlob;

    /// Returns every path of one to three of these components.
    fn paths(components: &[&str]) -> Vec<String> {
        let mut paths = Vec::new();
        for a in components {
            paths.push((*a).to_owned());
            for b in components {
                paths.push(format!("{a}/{b}"));
                paths.extend(components.iter().map(|c| format!("{a}/{b}/{c}")));
            }
        }
        paths
    }

    #[test]
    fn repository_patterns_mean_the_same_as_in_access_rules() {
        let names = paths(&["a", "ab", "aab", "b.a"]);
        for pattern in paths(&["a", "*", "**", "a?", "*ab", "a*b*"]) {
            let glob: RepositoryGlob = pattern.parse().unwrap();
            for name in &names {
                let found = matches_repository(&pattern, name);
                assert_eq!(found, glob.matches(name), "{pattern} {name}");
            }
        }
    }
}
