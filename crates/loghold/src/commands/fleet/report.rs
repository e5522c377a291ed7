//! `loghold fleet status`, `route` and `why`: show the last plan, and what the workers report.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chunk_store::ManifestChain;
use data_manager::data_chunk::{dataset_id, parse_hex_id};
use fleet::{Beat, Board, Outlook, Patience, Plan, Seat, Share, Sign, State, copies_missing};
use host::Clock;
use quantity::{milliseconds, show_bytes, show_duration};
use schemars::JsonSchema;
use serde::Serialize;

use crate::args::fleet::{BlockArguments, Meeting};
use crate::commands::fleet::board_of;
use crate::exit::{Exit, Failure, Outcome};
use crate::notes::Notes;
use crate::output::print_rows;
use crate::settings::Settings;

const HEADINGS: [&str; 11] =
    ["WORKER", "STATE", "LAST SIGN", "CHUNKS", "MISSING", "HAS", "FREE", "PLAN", "RACK", "ADDRESS", "CARE"];
const CHUNK_HEADINGS: [&str; 6] = ["WORKER", "STATE", "ROLE", "HERE", "ADDRESS", "CARE"];

/// The last plan of a fleet, and the state of its workers. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct FleetReport {
    /// The number of the last plan; 0 if there is none yet.
    plan: u64,
    /// Copies of chunks that are missing because no worker has room for them.
    copies_short: u64,
    /// Copies of chunks that no reachable worker has. This includes `copies_short`.
    copies_missing: u64,
    /// Copies in the same rack as another copy of their chunk, although there are more racks. Counted by the
    /// planner when it last looked.
    copies_sharing: u64,
    /// The planner that looked last; null if none has reported yet.
    planner: Option<PlannerReport>,
    workers: Vec<WorkerReport>,
}

/// A planner of the fleet. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
struct PlannerReport {
    last_look_ms: u64,
    /// Whether it has missed so many looks that it counts as stopped.
    is_stopped: bool,
    /// Whether it changes nothing because too many workers are silent.
    is_frozen: bool,
}

/// A worker of the fleet. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
struct WorkerReport {
    name: String,
    /// `here`, `silent`, `paused` for maintenance, `leaving`, `lost`, or `new` before its first plan.
    state: &'static str,
    /// The number of chunks that it should have.
    chunks: u64,
    /// How many of them are missing.
    chunks_missing: u64,
    /// The number of the plan that it follows.
    plan: u64,
    capacity: u64,
    /// The time since its last sign of life, by the clock of the store.
    last_sign_ms: u64,
    /// Bytes of the chunks that it has.
    stored_bytes: u64,
    /// How many more bytes fit on its disks; null if the worker runs an earlier version.
    free_bytes: Option<u64>,
    /// Codes of its problems. `stalled` means that it receives none of the chunks that it should fetch.
    conditions: Vec<String>,
    rack: Option<String>,
    address: Option<String>,
}

/// The role of a worker for a chunk. Its fields are an interface.
#[derive(Debug, Serialize)]
struct RoleReport {
    name: String,
    state: &'static str,
    /// `keeps`, `hands over` to others, or `none`.
    role: &'static str,
    /// Whether the worker has the chunk.
    is_here: bool,
    address: Option<String>,
    /// The chunk's directory in the store.
    path: String,
    conditions: Vec<String>,
    /// Whether the worker gives no sign of life.
    is_silent: bool,
}

/// The last plan, and the signs of life of workers and planners.
struct Known {
    board: Board,
    plan: Plan,
    signs: BTreeMap<String, Sign>,
    /// What the planner that looked last has found, if one has reported yet.
    outlook: Option<Outlook>,
    /// The age of a worker's last sign from which on it counts as silent.
    silent_after: Duration,
}

fn known(board: Board) -> Outcome<Known> {
    let now = Clock::system().wall();
    let signs = board.signs(now)?.into_iter().map(|sign| (sign.beat.name.clone(), sign)).collect();
    let plan = board.newer_plan(0)?.unwrap_or_else(|| Plan { version: 1, ..Plan::default() });
    let outlook = match board.survey()? {
        Some(survey) => Some(Outlook::of(survey, board.survey_age(now)?)),
        None => None,
    };
    let silent_after = outlook.as_ref().map(|outlook| Duration::from_millis(outlook.survey.silent_after_ms));
    let silent_after = silent_after.unwrap_or(Patience::default().silent);
    Ok(Known { board, plan, signs, outlook, silent_after })
}

impl Known {
    /// Returns the codes of what needs care at a worker. Most come from the worker itself. `stalled` means
    /// that it receives nothing.
    fn conditions(&self, beat: &Beat) -> Vec<String> {
        let is_stalled = self.outlook.iter().any(|outlook| outlook.survey.stalled.contains(&beat.name));
        beat.conditions.iter().cloned().chain(is_stalled.then(|| "stalled".to_owned())).collect()
    }

    fn is_silent(&self, sign: &Sign) -> bool {
        sign.age >= self.silent_after
    }

    /// Returns the state of a worker. If the planner has stopped, the plan is old, but the worker's signs of
    /// life are not.
    fn state(&self, sign: &Sign, seat: Option<&Seat>) -> &'static str {
        match (seat.map(|seat| seat.state), self.is_silent(sign)) {
            (Some(State::Leaving), _) => "leaving",
            (Some(State::Here | State::Silent), _) if seat.is_some_and(|seat| seat.is_paused) => "paused",
            (Some(State::Lost), true) => "lost",
            (_, true) => "silent",
            (None, false) => "new",
            (Some(_), false) => "here",
        }
    }
}

/// Returns the report on a fleet.
pub(crate) fn report(board: &Board) -> Outcome<FleetReport> {
    let known = known(board.clone())?;
    let (plan, mut rows) = (&known.plan, Vec::new());
    let shares = known.board.shares(plan)?;
    for sign in known.signs.values() {
        let beat = &sign.beat;
        let seat = plan.workers.iter().zip(&shares).find(|(seat, _)| seat.name == beat.name);
        rows.push(WorkerReport {
            name: beat.name.clone(),
            state: known.state(sign, seat.map(|(seat, _)| seat)),
            chunks: seat.map_or(0, |(_, share)| share.len()),
            chunks_missing: seat.map_or(0, |(_, share)| share.missing_at(beat, &plan.stores)),
            plan: beat.plan,
            capacity: beat.capacity,
            last_sign_ms: milliseconds(sign.age),
            stored_bytes: beat.stored,
            free_bytes: beat.free,
            conditions: known.conditions(beat),
            rack: beat.rack.clone(),
            address: beat.address.clone(),
        });
    }
    let present = known.signs.values().filter(|sign| !known.is_silent(sign)).map(|sign| &sign.beat);
    let missing = copies_missing(&plan.stores, &shares, &present.collect::<Vec<_>>());
    Ok(FleetReport {
        plan: plan.number,
        copies_short: plan.short,
        copies_missing: plan.short + missing,
        copies_sharing: known.outlook.as_ref().map_or(0, |outlook| outlook.survey.copies_sharing),
        planner: known.outlook.as_ref().map(|outlook| PlannerReport {
            last_look_ms: milliseconds(outlook.quiet_for),
            is_stopped: outlook.is_stopped(),
            is_frozen: outlook.survey.is_frozen,
        }),
        workers: rows,
    })
}

pub(super) fn status(meeting: &Meeting, settings: &Settings) -> Outcome<Exit> {
    let fleet = report(&board_of(meeting, settings)?)?;
    print_rows(settings.format, &HEADINGS, &fleet.workers, |row| {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let [chunks, missing, plan] =
            [row.chunks, row.chunks_missing, row.plan].map(|count| count.to_string());
        vec![
            row.name.clone(),
            row.state.to_owned(),
            show_duration(Duration::from_millis(row.last_sign_ms)),
            chunks,
            missing,
            show_bytes(row.stored_bytes),
            row.free_bytes.map(show_bytes).unwrap_or_default(),
            plan,
            text(&row.rack),
            text(&row.address),
            row.conditions.join(" "),
        ]
    })?;
    let notes = Notes::new(settings);
    if fleet.plan == 0 {
        notes.say("there is no placement yet: run `loghold fleet run` somewhere");
    }
    if let Some(planner) = &fleet.planner {
        if planner.is_stopped {
            let quiet = show_duration(Duration::from_millis(planner.last_look_ms));
            notes.say(&format!("no planner has looked for {quiet}: run `loghold fleet run` somewhere"));
        } else if planner.is_frozen {
            notes.say(
                "so many workers are silent that nothing is decided until they are back; `loghold fleet drain` gives up those that will not come",
            );
        }
    }
    if fleet.copies_short > 0 {
        notes.say(&format!("{} copies are missing, as no worker has room for them", fleet.copies_short));
    }
    let others = fleet.copies_missing - fleet.copies_short;
    if others > 0 {
        notes.say(&format!("{others} copies are missing, as workers are silent or have yet to fetch them"));
    }
    if fleet.copies_sharing > 0 {
        let sharing = fleet.copies_sharing;
        notes.say(&format!("{sharing} copies are still in the rack of another one of their chunk"));
    }
    Ok(if fleet.copies_missing > 0 { Exit::Incomplete } else { Exit::Done })
}

pub(super) fn route(arguments: &BlockArguments, settings: &Settings) -> Outcome<Exit> {
    let mut readable = roles(arguments, settings)?;
    readable.retain(|row| row.is_here && !row.is_silent);
    print_roles(settings, &readable)?;
    if readable.is_empty() {
        let message = format!("no worker has the chunk of block {} yet", arguments.block);
        return Err(Failure::new(Exit::Incomplete, message).hint("it can be read from the store"));
    }
    Ok(Exit::Done)
}

pub(super) fn why(arguments: &BlockArguments, settings: &Settings) -> Outcome<Exit> {
    print_roles(settings, &roles(arguments, settings)?)
}

fn print_roles(settings: &Settings, rows: &[RoleReport]) -> Outcome<Exit> {
    print_rows(settings.format, &CHUNK_HEADINGS, rows, |row| {
        let here = if row.is_here { "yes" } else { "no" };
        let address = row.address.clone().unwrap_or_default();
        let care = row.conditions.join(" ");
        vec![row.name.clone(), row.state.to_owned(), row.role.to_owned(), here.to_owned(), address, care]
    })
}

fn roles(arguments: &BlockArguments, settings: &Settings) -> Outcome<Vec<RoleReport>> {
    let known = known(board_of(&arguments.meeting, settings)?)?;
    let id = arguments.dataset.id;
    for (place, store) in known.plan.stores.iter().enumerate() {
        let mut chain = ManifestChain::of(&settings.store(&store.url)?);
        chain.refresh()?;
        let is_named = |name: &str| parse_hex_id(name).unwrap_or_else(|| dataset_id(name)) == id;
        if !chain.last().is_some_and(|last| is_named(&last.dataset)) {
            continue;
        }
        let chunk = chain.live_from(0, arguments.block);
        let Some(chunk) = chunk.filter(|chunk| chunk.first_block <= arguments.block) else { continue };
        let shares = known.board.shares(&known.plan)?;
        let role = |(seat, share): (&Seat, &Arc<Share>)| {
            let has =
                |lists: &[fleet::Ranges]| lists.get(place).is_some_and(|list| list.contains(chunk.sequence));
            let sign = known.signs.get(&seat.name);
            let holds = sign.and_then(|sign| sign.beat.holds.get(&store.url));
            RoleReport {
                name: seat.name.clone(),
                state: sign.map_or("lost", |sign| known.state(sign, Some(seat))),
                role: match (has(&share.keeps), has(&share.hands_over)) {
                    (true, _) => "keeps",
                    (_, true) => "hands over",
                    _ => "none",
                },
                is_here: holds.is_some_and(|holds| holds.contains(chunk.sequence)),
                is_silent: sign.is_none_or(|sign| known.is_silent(sign)),
                address: sign.and_then(|sign| sign.beat.address.clone()),
                path: format!("{}/{}", store.url, chunk.path),
                conditions: sign.map(|sign| known.conditions(&sign.beat)).unwrap_or_default(),
            }
        };
        return Ok(known.plan.workers.iter().zip(&shares).map(role).collect());
    }
    let message =
        format!("block {} of {} is in no chunk of this fleet", arguments.block, arguments.dataset.text());
    Err(Failure::new(Exit::NotFound, message))
}
