//! The repositories that answer a client which uses this registry as a mirror of another.

const DOCKER_HUB: &str = "docker.io";

/// Returns the repositories that may answer for `name` at `host`, in the order of their precedence.
/// The plain name is first, so that pushing to another cannot redirect its pulls.
pub fn candidates(host: &str, name: &str) -> Vec<String> {
    if !host.contains('.') || host.contains('/') {
        return Vec::new();
    }
    let mut names = vec![name.to_owned(), format!("{host}/{name}")];
    // A cache of Docker Hub also accepts the short name of an official image.
    if let (DOCKER_HUB, Some(short)) = (host, name.strip_prefix("library/")) {
        names.push(format!("{host}/{short}"));
    }
    names
}

/// Returns the candidates that precede a repository whose name begins with a host.
pub fn preferred_to(repository: &str) -> Vec<String> {
    let names = match repository.split_once('/') {
        Some((DOCKER_HUB, short)) if !short.contains('/') => {
            candidates(DOCKER_HUB, &format!("library/{short}"))
        }
        Some((host, name)) => candidates(host, name),
        None => Vec::new(),
    };
    let names = names.into_iter();
    names.take_while(|name| name != repository).collect()
}
