//! Says what a search of the audit log cannot find, and where to look instead.

use roadstead_base::format::time;

/// What people search for when they mean a request that changes nothing.
const READS: [&str; 7] = ["deni", "deny", "download", "fetch", "login", "pull", "read"];

const NO_READS: &str = "the audit log has no pulls, no `docker login` and no denied requests; \
    find them in the access log, which each node writes to standard output; see \
    docs/guides/monitoring.md";

const NO_REPOSITORY: &str = "changes of the registry's policy, such as blocks and exceptions, \
    belong to no repository; search for the action `block` or `policy` without one; for the members \
    and robots of a project, search for its name without `/**`";

/// What was asked for.
#[derive(Debug)]
pub struct Search<'a> {
    /// In lower case.
    pub action: &'a str,
    pub names_repository: bool,
    pub since_unix_ms: Option<u64>,
    pub until_unix_ms: Option<u64>,
}

impl Search<'_> {
    /// Returns the notes for the result. `begins_unix_ms` is 0 if the node does not report it.
    pub fn notes(&self, begins_unix_ms: u64, is_empty: bool) -> Vec<String> {
        let mut notes = Vec::new();
        let asks_for_reads = READS.iter().any(|word| self.action.contains(word));
        let mut times = self.since_unix_ms.into_iter().chain(self.until_unix_ms);
        let is_early = times.any(|unix_ms| unix_ms < begins_unix_ms);
        if is_early || is_empty && !asks_for_reads {
            let start = match begins_unix_ms {
                0 => String::new(),
                unix_ms => format!("begins at {}, and ", time(unix_ms)),
            };
            notes.push(format!(
                "the audit log {start}keeps entries only within `audit.retention` and \
                 `audit.maxentries`; a metadata backup has the log of its time; see \
                 docs/guides/audit.md"
            ));
        }
        if asks_for_reads || is_empty && !is_early {
            notes.push(NO_READS.to_owned());
        }
        if self.names_repository {
            notes.push(NO_REPOSITORY.to_owned());
        }
        notes
    }
}
