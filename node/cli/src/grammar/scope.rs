//! The flags that name repositories, for the commands that store patterns.

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Scope {
    /// Repositories that match this name or pattern. Repeatable.
    #[arg(long = "repository", value_name = "PATTERN")]
    repositories: Vec<String>,
    /// All repositories of this project. Repeatable.
    #[arg(long = "project", value_name = "NAME")]
    projects: Vec<String>,
}

impl Scope {
    pub(crate) fn patterns(self) -> Vec<String> {
        let of_projects = self.projects.iter().flat_map(|name| of_project(name));
        self.repositories.into_iter().chain(of_projects).collect()
    }
}

/// A project is the repository that has its name, and all repositories below it.
pub(crate) fn of_project(name: &str) -> [String; 2] {
    [name.to_owned(), format!("{name}/**")]
}
