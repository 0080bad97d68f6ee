//! Drives `roadstead login --web`.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStderr, Command, Stdio};

use reqwest::Url;

use crate::cli::CliOutput;
use crate::visitor::{Visitor, attribute};

/// A command that waits for its code.
#[derive(Debug)]
pub struct WebLogin {
    child: Child,
    errors: BufReader<ChildStderr>,
    /// The URL that it printed.
    pub url: Url,
}

impl WebLogin {
    /// Starts a `login --web` command and reads its URL.
    pub fn start(mut command: Command) -> Self {
        command.stdin(Stdio::piped());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary can be started");
        let mut errors = BufReader::new(child.stderr.take().expect("a pipe"));
        let mut printed = String::new();
        let url = loop {
            let start = printed.len();
            let length = errors.read_line(&mut printed).expect("text");
            assert!(length > 0, "no URL was printed: {printed}");
            if printed[start..].trim_start().starts_with("http") {
                break Url::parse(printed[start..].trim()).expect("a URL");
            }
        };
        Self { child, errors, url }
    }

    /// Returns the path and query of the URL, for a request to any node.
    pub fn page(&self) -> String {
        let query = self.url.query().unwrap_or_default();
        format!("{}?{query}", self.url.path())
    }

    /// Confirms the login as a visitor who has signed in, and returns the code.
    pub fn confirm(&self, visitor: &mut Visitor) -> String {
        attribute(&visitor.submit(&self.page(), &[]).expect(200), "data-copy")
    }

    /// Pastes a code and waits for the command to end.
    pub fn paste(mut self, code: &str) -> CliOutput {
        let mut input = self.child.stdin.take().expect("a pipe");
        write!(input, " {code}\r\n").expect("the command waits");
        drop(input);
        let stderr = io::read_to_string(self.errors).expect("text");
        let output = CliOutput::from(self.child.wait_with_output().expect("it ends"));
        CliOutput { stderr, ..output }
    }
}
