//! `loghold fleet status`, `route` and `why`: show the latest placement plan and the workers' heartbeats.

use std::sync::Arc;
use std::time::Duration;

use api::reports::fleet::{read_snapshot, report};
use chunk_store::ManifestChain;
use cli::args::fleet::{BlockArguments, Meeting};
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::notes::Notes;
use cli::terminal::output::print_rows;
use data_manager::data_chunk::{dataset_id, parse_hex_id};
use fleet::{PlannedWorker, Share};
use quantity::{show_bytes, show_duration};
use serde::Serialize;

use crate::standalone::fleet::open_fleet;

const HEADINGS: [&str; 11] =
    ["WORKER", "STATE", "LAST SIGN", "CHUNKS", "MISSING", "HAS", "FREE", "PLAN", "RACK", "ADDRESS", "CARE"];

const CHUNK_HEADINGS: [&str; 6] = ["WORKER", "STATE", "ROLE", "HERE", "ADDRESS", "CARE"];

/// A worker's role for one chunk. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct RoleReport {
    name: String,
    state: &'static str,
    /// What the placement tells the worker to do with the chunk: `keeps`, `hands over` (to other workers), or `none`.
    role: &'static str,
    /// Whether the worker has the chunk.
    is_here: bool,
    address: Option<String>,
    /// The chunk's directory in the store.
    path: String,
    conditions: Vec<String>,
    /// Whether the worker's heartbeat is overdue.
    is_silent: bool,
}

pub(super) fn status(meeting: &Meeting, settings: &Settings) -> CommandResult<Exit> {
    let fleet = report(&open_fleet(meeting, settings)?)?;
    print_rows(settings.format, &HEADINGS, &fleet.workers, |row| {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        vec![
            row.name.clone(),
            row.state.to_owned(),
            show_duration(Duration::from_millis(row.last_sign_ms)),
            row.chunks.to_string(),
            row.chunks_missing.to_string(),
            show_bytes(row.stored_bytes),
            row.free_bytes.map_or_default(show_bytes),
            row.plan.to_string(),
            text(&row.rack),
            text(&row.address),
            row.conditions.join(" "),
        ]
    })?;

    let notes = Notes::new(settings);
    if fleet.plan == 0 {
        notes.note("there is no placement yet: start a planner with `loghold fleet run`");
    }
    if let Some(planner) = &fleet.planner {
        if planner.is_stopped {
            let idle_for = show_duration(Duration::from_millis(planner.last_look_ms));
            notes.note(&format!("no planner has run for {idle_for}: start one with `loghold fleet run`"));
        } else if planner.is_frozen {
            notes.note(
                "planning is suspended until enough workers send heartbeats again; run `loghold fleet \
                 drain` for those that will not come back",
            );
        }
    }

    if fleet.copies_short > 0 {
        notes.note(&format!(
            "{} copies are missing, because no worker has disk space for them",
            fleet.copies_short
        ));
    }
    let others = fleet.copies_missing - fleet.copies_short;
    if others > 0 {
        notes.note(&format!(
            "{others} copies are missing, because workers send no heartbeats or have not downloaded them yet"
        ));
    }
    if fleet.copies_sharing > 0 {
        let sharing = fleet.copies_sharing;
        notes.note(&format!("{sharing} copies still share a rack with another copy of the same chunk"));
    }

    Ok(if fleet.copies_missing > 0 { Exit::Incomplete } else { Exit::Done })
}

pub(super) fn route(arguments: &BlockArguments, settings: &Settings) -> CommandResult<Exit> {
    let mut readable = worker_roles(arguments, settings)?;
    readable.retain(|row| row.is_here && !row.is_silent);
    print_roles(settings, &readable)?;
    if readable.is_empty() {
        let message = format!("no worker has the chunk of block {} yet", arguments.block);
        return Err(
            CommandError::new(Exit::Incomplete, message).hint("read the block from the store instead")
        );
    }
    Ok(Exit::Done)
}

pub(super) fn why(arguments: &BlockArguments, settings: &Settings) -> CommandResult<Exit> {
    print_roles(settings, &worker_roles(arguments, settings)?)
}

fn print_roles(settings: &Settings, rows: &[RoleReport]) -> CommandResult<Exit> {
    print_rows(settings.format, &CHUNK_HEADINGS, rows, |row| {
        let here = if row.is_here { "yes" } else { "no" };
        let address = row.address.clone().unwrap_or_default();
        let conditions = row.conditions.join(" ");
        vec![
            row.name.clone(),
            row.state.to_owned(),
            row.role.to_owned(),
            here.to_owned(),
            address,
            conditions,
        ]
    })
}

fn worker_roles(arguments: &BlockArguments, settings: &Settings) -> CommandResult<Vec<RoleReport>> {
    let view = read_snapshot(open_fleet(&arguments.meeting, settings)?)?;
    let id = arguments.dataset.id;
    for (store_index, store) in view.plan.stores.iter().enumerate() {
        let mut chain = ManifestChain::of(&settings.open_store(&store.url)?);
        chain.refresh()?;
        let is_named = |name: &str| parse_hex_id(name).unwrap_or_else(|| dataset_id(name)) == id;
        if !chain.last().is_some_and(|last| is_named(&last.dataset)) {
            continue;
        }
        let chunk = chain.live_from(0, arguments.block);
        let Some(chunk) = chunk.filter(|chunk| chunk.first_block <= arguments.block) else { continue };

        let shares = view.fleet_store.shares(&view.plan)?;
        let role = |(worker, share): (&PlannedWorker, &Arc<Share>)| {
            let has = |lists: &[fleet::Ranges]| {
                lists.get(store_index).is_some_and(|list| list.contains(chunk.sequence))
            };
            let status = view.heartbeats.get(&worker.name);
            let holds = status.and_then(|status| status.heartbeat.holds.get(&store.url));
            RoleReport {
                name: worker.name.clone(),
                state: status.map_or("lost", |status| view.state(status, Some(worker))),
                role: match (has(&share.keeps), has(&share.hands_over)) {
                    (true, _) => "keeps",
                    (_, true) => "hands over",
                    _ => "none",
                },
                is_here: holds.is_some_and(|holds| holds.contains(chunk.sequence)),
                is_silent: status.is_none_or(|status| view.is_silent(status)),
                address: status.and_then(|status| status.heartbeat.address.clone()),
                path: format!("{}/{}", store.url, chunk.path),
                conditions: status.map_or_default(|status| view.conditions(&status.heartbeat)),
            }
        };
        return Ok(view.plan.workers.iter().zip(&shares).map(role).collect());
    }

    let message = format!(
        "block {} of {} is not in any chunk of this fleet",
        arguments.block,
        arguments.dataset.text()
    );
    Err(CommandError::new(Exit::NotFound, message))
}
