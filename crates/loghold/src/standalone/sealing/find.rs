//! `loghold find`: shows where the records of a block are: in a sealed chunk, or in the head (the unsealed records of
//! the log).

use std::time::Duration;

use api::chunk_operations::store_dir::ensure_store_exists;
use api::plans::file::read_plan;
use chunk_store::Origin;
use cli::args::sealing::FindArguments;
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::print_rows;
use cli::text::block_range::parse_block;
use rtrans::{Reader, TransId};
use sealer::{Line, ManifestChain, Plan, Reading, Store};
use serde::Serialize;

use crate::standalone::sealing::{open_source_log, open_store_to_read, split_positionals};

const HEADINGS: [&str; 4] = ["BLOCK", "PLACE", "RECORDS", "PATH"];

/// The location of a block. The JSON field names are a stable interface.
#[derive(Debug, Serialize)]
struct BlockLocation {
    block: u64,
    /// Where the block's records are: `chunk` if they are sealed, or `head` if they are only in the log.
    place: &'static str,
    chunk: Option<String>,
    path: Option<String>,
    /// The id range of the whole chunk, or of the block's records if they are unsealed.
    first_transid: u64,
    last_transid: u64,
}

pub(crate) fn run(arguments: &FindArguments, settings: &Settings) -> CommandResult<Exit> {
    let plan = match &arguments.unsealed.plan {
        Some(path) => Some(read_plan(path)?),
        None => None,
    };
    let (url, block) = split_positionals(&arguments.words, plan.as_ref(), "BLOCK")?;
    let block = parse_block(block).map_err(CommandError::usage)?;
    if plan.is_none() {
        ensure_store_exists(url)?;
    }
    let store = open_store_to_read(url, settings)?;
    let log = open_source_log(arguments.unsealed.log.as_ref(), plan.as_ref())?;
    let or_log =
        if log.is_some() { " or in the log" } else { "; add --plan and --log to search the log too" };
    let mut found = find_in_chunks(&store, block)?;
    if let Some(plan) = plan
        && let Some(log) = log
        && found.is_none()
    {
        found = find_in_log(&store, plan, log, block)?;
    }
    let Some(found) = found else {
        let message = format!("no record of block {block} is in a chunk{or_log}");
        return Err(CommandError::new(Exit::NotFound, message));
    };
    print_rows(settings.format, &HEADINGS, &[found], BlockLocation::cells)
}

fn find_in_chunks(store: &Store, block: u64) -> CommandResult<Option<BlockLocation>> {
    let mut chain = ManifestChain::of(store);
    chain.refresh()?;
    if chain.head().is_none_or(|head| head.last_block < block) {
        Origin::ensure_all_manifests(&mut chain)?;
    }
    let covers = |first: u64, last: u64| (first..=last).contains(&block);
    let chunk = chain.live().into_iter().find(|chunk| covers(chunk.first_block, chunk.last_block));
    // Block numbers need not be contiguous, so a chunk's range can cover blocks that it does not contain.
    let chunk = chunk.filter(|chunk| !chunk.gaps.iter().any(|[first, last]| covers(*first, *last)));
    Ok(chunk.map(|chunk| BlockLocation {
        block,
        place: "chunk",
        chunk: Some(format!("0x{}", chunk.chunk)),
        path: Some(chunk.path.clone()),
        first_transid: chunk.first_transid,
        last_transid: chunk.last_transid,
    }))
}

fn find_in_log(store: &Store, plan: Plan, log: Reader, block: u64) -> CommandResult<Option<BlockLocation>> {
    let mut reading = Reading::new(store, Some((plan, log)), block..block.saturating_add(1));
    let mut ids: Option<(TransId, TransId)> = None;
    while let Some(line) = reading.next_within(Duration::ZERO)? {
        if let Line::Record { record: rtrans::Record { id, .. }, .. } | Line::Row { id, .. } = line {
            ids = Some((ids.map_or(id, |(first, _)| first), id));
        }
    }
    Ok(ids.map(|(first, last)| BlockLocation {
        block,
        place: "head",
        chunk: None,
        path: None,
        first_transid: first.get(),
        last_transid: last.get(),
    }))
}

impl BlockLocation {
    fn cells(&self) -> Vec<String> {
        vec![
            self.block.to_string(),
            self.place.to_owned(),
            format!("{}..={}", self.first_transid, self.last_transid),
            self.path.clone().unwrap_or_default(),
        ]
    }
}
