//! Shows the progress and the report of `--images` and `--check`.

use std::cell::RefCell;

use roadstead_base::net::agent::IMPORT_AGENT;
use roadstead_harbor::api::Harbor;
use roadstead_harbor::images;
use roadstead_harbor::images::Step;
use roadstead_harbor::limits::PROGRESS_INTERVAL;
use tokio::time::{Instant, sleep};

use super::Arguments;
use crate::connection::remote::{CliError, Node, Options, Output, print_either};
use crate::print_note;
use crate::terminal::progress;

pub(super) async fn run(
    harbor: &Harbor,
    node: &Node,
    options: &Options,
    arguments: &Arguments,
) -> Result<(), CliError> {
    let target = options.target()?;
    let connect = async || {
        // The session of the login must not be sent to Harbor.
        let own = arguments.registry.url(&target).await?;
        let mut theirs = harbor.external_url.iter().chain([&harbor.account.url]);
        if theirs.any(|it| it.origin() == own.origin()) {
            return Err(CliError::usage(
                "this registry's address is still Harbor's; pass the URL of a node with --registry",
            ));
        }
        arguments.registry.connect(&target, IMPORT_AGENT).await
    };
    let step = Step {
        is_check: !arguments.images,
        prunes: arguments.prune,
        excluded: &arguments.exclude,
        accepts_charts: arguments.without_chartmuseum,
        registry: &connect,
        findings: &RefCell::default(),
        bar: &progress::bar(options.output, 0),
    };
    let result = tokio::select! {
        result = Box::pin(images::run(harbor, node, &step)) => result,
        never = show_progress(&step, options.output) => never,
    };
    step.bar.finish_and_clear();
    let error = result?;
    let mut findings = step.findings.take();
    let (document, text) = findings.report(step.is_check, error.as_ref().map(CliError::message));
    print_either(options.output, &document, &text)?;
    match error {
        Some(error) => Err(error),
        None if findings.problems() > 0 => Err(CliError::found()),
        None => Ok(()),
    }
}

/// Never returns. Without a terminal, it writes a line now and then for the log.
async fn show_progress<T>(step: &Step<'_>, output: Output) -> T {
    let mut logged = Instant::now();
    loop {
        sleep(PROGRESS_INTERVAL / 50).await;
        let text = step.findings.borrow().progress(step.is_check);
        if output == Output::Table && step.bar.is_hidden() && logged.elapsed() >= PROGRESS_INTERVAL
        {
            let done = step.bar.position();
            let total = step.bar.length().unwrap_or(0);
            print_note(&format!("{done}/{total} projects. {text}"));
            logged = Instant::now();
        }
        step.bar.set_message(text);
    }
}
