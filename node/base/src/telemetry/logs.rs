//! The application log: writes `tracing` events as lines on standard error.
//!
//! It is separate from the access log and stores nothing. Invariant: logging never blocks. Lines
//! pass through a bounded buffer. If standard error stalls they are dropped, and a later line
//! reports how many.

use std::backtrace::Backtrace;
use std::io::{self, Write};
use std::panic::{self, PanicHookInfo};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{process, thread};

use record::{Fields, Record};
use style::Style;
use subscriber::Lines;
use tracing::Level;
use tracing::subscriber::SetGlobalDefaultError;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{EnvFilter, Registry, reload};

use super::limits::LOG_FLUSH_TIMEOUT;
use super::spool::{Dropped, Notice, Spool};

mod record;
mod style;
mod subscriber;
#[cfg(test)]
mod tests;

/// The variable that overrides the configured level, by the convention of `tracing`.
const FILTER_VARIABLE: &str = "RUST_LOG";

/// Default levels for libraries that log every internal step or every non-HTTP client. `RUST_LOG`
/// can override them by name.
const LIBRARIES: &str = "openraft=error,actix_server=error,actix_http=off,h2=off,hyper=off";

/// An error in setting up or reconfiguring the log.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The filter, from `RUST_LOG` or an operator, is invalid.
    #[error("invalid RUST_LOG {text:?}; expected a filter such as info,roadstead=debug")]
    Filter {
        /// The text of the filter.
        text: String,
        /// The parse error.
        source: ParseError,
    },
    /// The subscriber that uses the filter has been dropped.
    #[error("logging has shut down")]
    Gone(#[source] reload::Error),
    /// A global subscriber is already installed.
    #[error("logging is already initialized")]
    Installed(#[source] SetGlobalDefaultError),
}

/// The log of this process. Dropping it waits briefly for the last lines to be written.
#[derive(Debug)]
pub struct Logs {
    spool: Arc<Spool>,
    filter: Filter,
}

/// A handle for changing the log filter at run time. Clones share the filter.
#[derive(Debug, Clone)]
pub struct Filter {
    handle: reload::Handle<EnvFilter, Registry>,
}

impl Filter {
    /// Replaces the filter. `text` is a level or a list of directives, as in `RUST_LOG`.
    ///
    /// # Errors
    /// Fails if the filter is invalid or the subscriber has been dropped.
    pub fn set(&self, text: &str) -> Result<(), Error> {
        let filter = parse(&format!("{LIBRARIES},{text}"), text)?;
        self.handle.reload(filter).map_err(Error::Gone)
    }

    /// Replaces the filter with the one that a start with this `log.level` would install.
    pub fn set_level(&self, level: roadstead_config::Level) -> Result<(), Error> {
        let refinement = std::env::var_os(FILTER_VARIABLE).unwrap_or_default();
        let filter = filter(level, &refinement.to_string_lossy())?;
        self.handle.reload(filter).map_err(Error::Gone)
    }
}

/// Installs the global subscriber, which writes to standard error, and a panic hook that aborts the
/// process.
///
/// # Errors
/// Fails if `RUST_LOG` is invalid, or a subscriber is already installed.
pub fn install(config: &roadstead_config::Log) -> Result<Logs, Error> {
    let refinement = std::env::var_os(FILTER_VARIABLE).unwrap_or_default();
    let filter = filter(config.level, &refinement.to_string_lossy())?;
    let style = Arc::new(Style::new(config));
    let spool = spool(&style, Box::new(io::stderr()));
    let lines = Lines::new(Arc::clone(&spool), Arc::clone(&style), SystemTime::now);
    let (layer, handle) = reload::Layer::new(filter);
    let subscriber = tracing_subscriber::registry().with(layer).with(lines);
    tracing::subscriber::set_global_default(subscriber).map_err(Error::Installed)?;
    let panic_spool = Arc::clone(&spool);
    panic::set_hook(Box::new(move |panic| abort(panic, &style, &panic_spool)));
    let filter = Filter { handle };
    Ok(Logs { spool, filter })
}

impl Logs {
    /// Waits until all queued lines are written. Returns false on timeout.
    pub(crate) fn flush(&self, within: Duration) -> bool {
        self.spool.flush(within)
    }

    /// Returns a handle to the log filter.
    pub fn filter(&self) -> Filter {
        self.filter.clone()
    }

    /// Returns the counter of dropped lines.
    pub fn dropped(&self) -> Dropped {
        self.spool.dropped.clone()
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        self.flush(LOG_FLUSH_TIMEOUT);
    }
}

fn filter(level: roadstead_config::Level, refinement: &str) -> Result<EnvFilter, Error> {
    let level = match level {
        roadstead_config::Level::Error => "error",
        roadstead_config::Level::Warn => "warn",
        roadstead_config::Level::Info => "info",
        roadstead_config::Level::Debug => "debug",
    };
    // Library internals are logged only on request. Of two directives for the same target, the
    // later one wins.
    parse(&format!("{level},{LIBRARIES},{refinement}"), refinement)
}

fn parse(directives: &str, text: &str) -> Result<EnvFilter, Error> {
    let parsed = EnvFilter::builder().parse(directives);
    parsed.map_err(|source| Error::Filter {
        text: text.to_owned(),
        source,
    })
}

fn spool(style: &Arc<Style>, stream: Box<dyn Write + Send>) -> Arc<Spool> {
    let style = Arc::clone(style);
    let notice: Notice = Box::new(move |dropped| {
        let mut fields = Fields::default();
        fields.set("lines", dropped.into());
        style.render(&Record {
            at: SystemTime::now(),
            level: Level::WARN,
            message: "log lines dropped because standard error is too slow",
            fields: &fields,
            target: module_path!(),
            location: None,
        })
    });
    Arc::new(Spool::start("log", stream, Some(notice)))
}

/// Logs a panic and aborts the process, because only a restart can repair a broken invariant.
///
/// It bypasses `tracing`, since the panic may have originated there. Setting `panic = "abort"` in
/// the profile instead would compile every dependency a second time for tests.
fn abort(panic: &PanicHookInfo<'_>, style: &Style, spool: &Spool) -> ! {
    let mut fields = Fields::default();
    let thread = thread::current();
    fields.set("thread", thread.name().unwrap_or("unnamed").into());
    if let Some(location) = panic.location() {
        fields.set("place", location.to_string().into());
    }
    let backtrace = Backtrace::force_capture().to_string();
    fields.set(record::BACKTRACE, backtrace.into());
    let reason = panic.payload_as_str().unwrap_or("no message");
    spool.push(&style.render(&Record {
        at: SystemTime::now(),
        level: Level::ERROR,
        message: &format!("panic: {reason}"),
        fields: &fields,
        target: module_path!(),
        location: None,
    }));
    spool.flush(LOG_FLUSH_TIMEOUT);
    process::abort()
}
