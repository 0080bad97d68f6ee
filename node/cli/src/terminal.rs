//! Tables, progress bars and questions for a person at a terminal.

pub(crate) mod progress;
pub(crate) mod prompt;
pub(crate) mod table;
