//! `loghold append --follow`: runs a load with `--resume` whenever the files have changed, until it is stopped.
//!
//! All progress is in the stream, so a kill loses nothing. The files are polled, which also works on network file systems.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cli::args::OutputFormat;
use cli::process::exit::{Cause, CommandError, CommandResult, Exit};
use cli::process::runtime::run_until_stopped;
use cli::process::stop_signal::Cancellation;
use host::{Clock, locked};
use tokio::runtime::{Handle, Runtime};

use crate::client::ApiClient;
use crate::load::{self, FileCache, Listing, Load, LoadOptions, OpenFiles, find_vanished};
use crate::sender::{AppendReport, report_misfits, send};

const POLL_INTERVAL: Duration = Duration::from_millis(750);

/// After a change, the next poll comes sooner, unless loads would then take more than a fifth of the time.
const ACTIVE_POLL_INTERVAL: Duration = Duration::from_millis(200);
const POLL_INTERVAL_PER_LOAD_TIME: u32 = 5;

/// Without a change, a load runs again after a delay that doubles up to this one. It sends what has waited long enough,
/// retries refused files, and resends what a failover has lost.
const RETRY_DELAY_MAX: Duration = Duration::from_mins(1);

/// A rotation by copying makes a file doubtful for a moment, so only a refusal that lasts this long is printed.
const REFUSAL_DELAY: Duration = Duration::from_secs(2);

/// How often the table is checked for values that got no column.
const MISFITS_INTERVAL: Duration = Duration::from_hours(1);

enum Outcome {
    Sent,
    /// A file was rotated while it was read.
    Interrupted,
}

struct Follower<'a> {
    client: ApiClient,
    options: Arc<LoadOptions>,
    cache: Arc<Mutex<FileCache>>,
    sent: AppendReport<'a>,
    /// Since when each file of the last load has been refused.
    refused_since: BTreeMap<String, Duration>,
    next_misfits_check: Duration,
    /// Whether it has looked for the files that have left their path before its start.
    has_searched: bool,
}

/// Fails only at the start, for wrong arguments or a rejected token. A later error is printed, and the load is retried.
pub(crate) fn run(
    runtime: Runtime,
    mut client: ApiClient,
    options: LoadOptions,
    format: OutputFormat,
) -> CommandResult<Exit> {
    Listing::ensure_followable(&options, &client.notes)?;
    client.notes = client.notes.without_duplicates();
    let stream = options.stream.clone();
    let mut follower = Follower {
        client,
        options: Arc::new(options),
        cache: Arc::default(),
        sent: AppendReport::new(&stream),
        refused_since: BTreeMap::new(),
        next_misfits_check: Duration::ZERO,
        has_searched: false,
    };

    let exit = run_until_stopped(runtime, Cancellation::default(), follower.follow())?;
    follower.sent.print(format)?;
    Ok(exit)
}

impl Follower<'_> {
    async fn follow(&mut self) -> CommandResult<Exit> {
        let clock = Clock::system();
        let options = Arc::clone(&self.options);
        let mut open_files = OpenFiles::default();
        let mut has_succeeded = false;
        let mut loaded_digest = None;
        let mut retry_delay = POLL_INTERVAL;
        let mut retry_at = Duration::ZERO;
        loop {
            let polled_at = clock.monotonic();
            let digest = poll(&options, &mut open_files);
            let has_changed = digest != loaded_digest;

            if has_changed || polled_at >= retry_at {
                retry_delay = if has_changed { POLL_INTERVAL } else { RETRY_DELAY_MAX.min(2 * retry_delay) };
                loaded_digest = digest;
                match self.load_while_polling(&mut open_files).await {
                    Ok(Outcome::Interrupted) => {}
                    Ok(Outcome::Sent) => has_succeeded = true,
                    Err(failure) if !has_succeeded && is_rejection(&failure) => return Err(failure),
                    Err(failure) => {
                        self.client.notes.print_error(&failure);
                        retry_delay = POLL_INTERVAL;
                    }
                }
                retry_at = polled_at + retry_delay;
            }

            let elapsed = clock.monotonic().saturating_sub(polled_at);
            let shortest = if has_changed { ACTIVE_POLL_INTERVAL } else { POLL_INTERVAL };
            let interval = (POLL_INTERVAL_PER_LOAD_TIME * elapsed).clamp(shortest, POLL_INTERVAL);
            tokio::time::sleep(interval.saturating_sub(elapsed)).await;
        }
    }

    async fn load_while_polling(&mut self, open_files: &mut OpenFiles) -> CommandResult<Outcome> {
        let options = Arc::clone(&self.options);
        if !self.has_searched {
            let path = [options.stream.as_str(), "sources"];
            let report = tokio::select! {
                report = self.client.get(&path) => report?,
                never = keep_polling(&options, open_files) => match never {},
            };
            open_files.adopt(find_vanished(report, &options));
            self.has_searched = true;
        }

        let removed = open_files.removed();
        locked(&self.cache).removed.clone_from(&removed);
        let outcome = tokio::select! {
            result = self.load() => result?,
            never = keep_polling(&options, open_files) => match never {},
        };
        if matches!(outcome, Outcome::Sent) {
            locked(&self.cache).removed.clear();
            open_files.close_finished(&removed);
        }
        Ok(outcome)
    }

    async fn load(&mut self) -> CommandResult<Outcome> {
        let planner = self.client.clone();
        let options = Arc::clone(&self.options);
        let cache = Arc::clone(&self.cache);
        let runtime = Handle::current();
        let prepare =
            move || load::prepare(&planner, &runtime, &options, &mut locked(&cache), OutputFormat::Table);
        let Some(load) = streams::blocking(prepare).await?.map(Arc::new) else { return Ok(Outcome::Sent) };

        let records_before = self.sent.records;
        let result = send(&self.client, &load, &mut self.sent).await;
        locked(&self.cache).sent_records = self.sent.records;
        self.print_refusals(&load);

        let now = Clock::system().monotonic();
        if result.is_ok() && self.sent.records > records_before && now >= self.next_misfits_check {
            self.next_misfits_check = now + MISFITS_INTERVAL;
            report_misfits(&self.client, self.sent.stream, self.options.each.is_some()).await;
        }
        // The next load finds what a rotation has taken from this one.
        match result {
            Err(_) if load.has_changed_file() => Ok(Outcome::Interrupted),
            result => result.map(|()| Outcome::Sent),
        }
    }

    fn print_refusals(&mut self, load: &Load) {
        let now = Clock::system().monotonic();
        let before = std::mem::take(&mut self.refused_since);
        for (name, failure) in load.refusals() {
            let since = before.get(&name).copied().unwrap_or(now);
            if now.saturating_sub(since) >= REFUSAL_DELAY {
                self.client.notes.print_error(&failure);
            }
            self.refused_since.insert(name, since);
        }
    }
}

/// Returns a value that changes with the files.
fn poll(options: &LoadOptions, open_files: &mut OpenFiles) -> Option<(u64, u64)> {
    let listing = Listing::of(options).ok()?;
    open_files.update(&listing);
    Some((listing.digest(), open_files.removed_bytes()))
}

/// Opens the files that appear while a load waits for the server, because they may be gone before the next one.
async fn keep_polling(options: &LoadOptions, open_files: &mut OpenFiles) -> ! {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        poll(options, open_files);
    }
}

/// Returns whether the server has rejected the command itself, so that a retry cannot help.
fn is_rejection(failure: &CommandError) -> bool {
    matches!(failure.cause, Cause::MissingScope | Cause::InvalidToken)
        || (failure.cause == Cause::Request && failure.exit == Exit::Usage)
}
