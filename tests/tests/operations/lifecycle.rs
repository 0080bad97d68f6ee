//! A node's lifecycle: first start, restart, crash and shutdown, and its logs, metrics and health
//! checks.

mod command_line;
mod crash;
mod first_start;
mod health;
mod logs;
mod metrics;
mod private_files;
mod restart;
mod sealing;
mod shutdown;
