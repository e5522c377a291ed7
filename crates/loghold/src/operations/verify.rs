//! `loghold chunk verify`: checks chunks against their digests, and downloads damaged ones again.

use crate::args::VerifyArguments;
use crate::operations::fetched::{End, fetch};
use crate::operations::operation::{Operation, Rows, Work};
use crate::operations::statuses::{look_through, say_what_is_away};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::runtime;
use crate::terminal::notes::Notes;
use crate::terminal::progress::Progress;
use data_manager::Hold;
use data_manager::data_chunk::{ChunkId, hex_id, parse_hex_id};
use data_manager::status::ChunkState;
use data_manager::verify::{Verification, Verify, VerifyProgress, VerifyReport};
use host::{Clock, Disk};
use quantity::{counted, show_bytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use service::{Overall, PATIENCE, Patience, Settling, Wanted};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// A chunk that was found damaged. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Damage {
    pub(crate) id: String,
    pub(crate) reason: String,
    pub(crate) is_healed: bool,
    /// Why it was not repaired, if it was not.
    pub(crate) error: Option<String>,
}

/// The interval between progress updates.
const TICK: Duration = Duration::from_millis(200);

/// The maximum number of quarantined chunks listed in a message.
const PUT_ASIDE_SHOWN_MAX: usize = 5;

/// A hint for failed repairs. The hold (chunk cache) stores neither the signature of a presigned URL nor the fact that
/// it had one.
const IF_SIGNED: &str = "if its address was signed: ask for it again with `chunk get`, for queries and user information are not kept";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Verified {
    pub(crate) damaged: Vec<Damage>,
    /// The exit code of the signal that stopped the command before all chunks were repaired.
    pub(crate) stopped: Option<Exit>,
}

impl Operation for VerifyArguments {
    const NAME: &'static str = "verify";
    type Row = ();
    type Report = Verified;

    fn run(&self, work: &Work, _: &mut Rows<'_, ()>) -> Outcome<Verified> {
        let hold = &work.hold;
        let notes = &work.notes;
        if hold.list_chunks().is_empty() {
            look_through(work);
        }
        let all_ids = hold.list_chunks().into_iter().collect();
        let chunks =
            self.ids.iter().map(|prefix| prefix.resolve(&all_ids)).collect::<Outcome<Vec<ChunkId>>>()?;
        let options = Verify { chunks, bytes_per_second_max: self.rate, ..Verify::default() };
        let report = read_back(work, hold.verify(options)?)?;
        let (settling, end) = heal(work, &report)?;
        say_what_is_away(&hold.statuses(), notes);
        say(notes, &report);
        let damaged = damages(hold, &report, &settling);
        work.close();
        say_what_is_put_aside(work);
        let stopped = if let End::Stopped(exit) = end { Some(exit) } else { None };
        Ok(Verified { damaged, stopped })
    }
}

/// Waits until the verification has read all chunks, and shows its progress.
fn read_back(work: &Work, mut verification: Verification) -> Outcome<VerifyReport> {
    runtime()?.block_on(async {
        let mut stop = work.stop_signal()?;
        let mut progress = Progress::new(&work.notes);
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let clock = Clock::system();
        let began = clock.monotonic();
        let result = loop {
            let verified = verification.progress();
            tokio::select! {
                report = verification.finished() => break report.ok_or_else(|| {
                    Failure::new(Exit::Error, "the hold was closed before everything was read")
                }),
                exit = stop.received() => {
                    break Err(Failure::new(exit, "stopped before everything was read"));
                }
                _ = ticks.tick() => {
                    progress.show(clock.monotonic().saturating_sub(began), &overall(verified), &[]);
                }
            }
        };
        progress.finish();
        result
    })
}

fn overall(verified: VerifyProgress) -> Overall {
    let count = |number| usize::try_from(number).unwrap_or(usize::MAX);
    Overall {
        chunks_ready: count(verified.chunks_done),
        chunks_given_up: 0,
        chunks_all: count(verified.chunks_total),
        bytes_done: verified.bytes_done,
        bytes_all: Some(verified.bytes_total),
        bytes_fetched: verified.bytes_done,
    }
}

/// Waits until the damaged chunks are downloaded again. A chunk without a known source is no longer desired, and is
/// skipped.
fn heal(work: &Work, report: &VerifyReport) -> Outcome<(Settling, End)> {
    let hold = &work.hold;
    let is_fetched = |id: &ChunkId| hold.status(*id).is_some_and(|status| status.is_wanted);
    let ids: Vec<ChunkId> = report.damaged.iter().map(|&(id, _)| id).filter(is_fetched).collect();
    loop {
        let wanted =
            Wanted { chunks: ids.iter().map(|id| (*id, None)).collect(), patience: Patience::Time(PATIENCE) };
        let fetched_bytes = hold.totals().fetched_bytes;
        let (settling, end) = fetch(work, wanted, Some(PATIENCE), || Ok(()))?;
        // On a disk that accepts no more writes, downloads neither fail nor finish. So the wait ends after a timeout in
        // which no bytes arrived.
        if end != End::TimedOut || hold.totals().fetched_bytes == fetched_bytes {
            return Ok((settling, end));
        }
    }
}

fn say(notes: &Notes, report: &VerifyReport) {
    let sound = counted(report.sound, "chunk");
    let damaged = report.damaged.len();
    let are = if report.sound == 1 { "is" } else { "are" };
    let were = if damaged == 1 { "was" } else { "were" };
    let bytes = show_bytes(report.bytes);
    notes.say(&format!("{sound} {are} sound, {damaged} {were} damaged; {bytes} were read"));
    if report.without_digest > 0 {
        let count = report.without_digest;
        notes.say(&format!(
            "{count} chunks of other programs have no digests: only their lengths were checked"
        ));
    }
}

/// Reports the chunks that were quarantined, now or earlier, and are still missing. The request to download such a
/// chunk again does not survive a restart.
fn say_what_is_put_aside(Work { hold, settings, notes, .. }: &Work) {
    let ids: BTreeSet<ChunkId> = settings.data_dirs().iter().flat_map(|dir| ids_put_aside(dir)).collect();
    let is_here = |id: &ChunkId| hold.status(*id).is_some_and(|status| status.state == ChunkState::Ready);
    let absent: Vec<String> = ids.iter().filter(|id| !is_here(id)).map(hex_id).collect();
    if absent.is_empty() {
        return;
    }
    let shown = absent.iter().take(PUT_ASIDE_SHOWN_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    let more = if absent.len() > PUT_ASIDE_SHOWN_MAX { " and others" } else { "" };
    notes.say(&format!(
        "found damaged and not here since: {shown}{more}; what is left of them is kept in .quarantine, which you may empty"
    ));
}

/// Returns the ids of the chunks in a data directory's `.quarantine`. An unreadable quarantine counts as empty.
fn ids_put_aside(data_dir: &Path) -> Vec<ChunkId> {
    let listed = Disk::open(data_dir).and_then(|disk| disk.list(Path::new(".quarantine")));
    let names = listed.unwrap_or_default().into_iter().filter_map(|entry| entry.name.into_string().ok());
    names.filter_map(|name| parse_hex_id(name.rsplit_once('-')?.0)).collect()
}

pub(crate) fn damages(hold: &Hold, report: &VerifyReport, settling: &Settling) -> Vec<Damage> {
    let is_remote = |id: &ChunkId| {
        let source = hold.status(*id).and_then(|status| status.source);
        source.is_some_and(|source| !source.starts_with("file:"))
    };
    let repair_error = |id: &ChunkId| match settling.given_up().get(id) {
        _ if settling.is_ready(id) => None,
        Some(error) if is_remote(id) => Some(format!("{error}; {IF_SIGNED}")),
        Some(error) => Some(error.clone()),
        None if settling.is_wanted(id) => Some("it has not come yet".to_owned()),
        None => Some("its source is not known, so it cannot be fetched again".to_owned()),
    };
    report
        .damaged
        .iter()
        .map(|(id, reason)| Damage {
            id: hex_id(id),
            reason: reason.clone(),
            is_healed: settling.is_ready(id),
            error: repair_error(id),
        })
        .collect()
}
