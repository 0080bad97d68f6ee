//! Progress bars and spinners, drawn on standard error only if it is a terminal.
//!
//! Commands print their results at the end, so nothing is lost when the bars are hidden.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::connection::remote::Output;

/// Interval between spinner frames.
const TICK_INTERVAL: Duration = Duration::from_millis(120);

/// Returns a spinner for work of unknown size.
pub(crate) fn spinner(output: Output) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(None, target(output));
    if let Ok(style) = ProgressStyle::with_template("{spinner} {elapsed} {msg}") {
        bar.set_style(style);
    }
    if !bar.is_hidden() {
        bar.enable_steady_tick(TICK_INTERVAL);
    }
    bar
}

/// Returns a progress bar for `total` units of work.
pub(crate) fn bar(output: Output, total: u64) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(total), target(output));
    if let Ok(style) = ProgressStyle::with_template("{wide_bar} {pos}/{len} {msg}") {
        bar.set_style(style);
    }
    bar
}

/// Returns a progress bar for a number of bytes that is set later.
pub(crate) fn bytes(output: Output) -> ProgressBar {
    let bar = spinner(output);
    let template = "{spinner} {msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec}";
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar
}

/// Turns a spinner into a bar, once the amount of work is known.
pub(crate) fn show_percentage(bar: &ProgressBar, done: u64, total: u64) {
    if bar.length().is_none()
        && let Ok(style) =
            ProgressStyle::with_template("{spinner} {elapsed} {bar:30} {percent}% {msg}")
    {
        bar.set_style(style);
    }
    bar.set_length(total);
    bar.set_position(done);
}

fn target(output: Output) -> ProgressDrawTarget {
    match output {
        // indicatif hides this target if standard error is not a terminal.
        Output::Table => ProgressDrawTarget::stderr(),
        Output::Json => ProgressDrawTarget::hidden(),
    }
}
