//! Handlers for the hold (the local chunk cache): chunks, files, leases, assignments and download limits. The JSON
//! field names are a stable API.

use std::time::Duration;

use data_manager::Hold;
use data_manager::assignment::{Assignment, Priority};
use data_manager::descriptor::{INPUT_BYTES_MAX, parse_descriptors};
use data_manager::options::Limits;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use service::{chunks_of, look};

use crate::args::lease::{LeaseBreakArguments, LeaseCommand, LeaseRenewArguments};
use crate::args::{VerifyArguments, WhyArguments};
use crate::operations::find::{Found, found};
use crate::operations::get::expect_no_files;
use crate::operations::lease::LeaseReport;
use crate::operations::operation::Operation;
use crate::operations::selection::{FileReport, Question, Selection, lease_named, made_up_name, owner_text};
use crate::operations::status::BlocksHere;
use crate::operations::statuses::is_in_states;
use crate::operations::verify::Damage;
use crate::operations::why::chunk_of;
use crate::process::exit::{Failure, Outcome};
use crate::process::input::as_utf8;
use crate::process::stop_signal::Until;
use crate::reports::chunk::{BlocksReport, ChunkReport, order};
use crate::reports::fleet::{FleetReport, report};
use crate::server::http::body;
use crate::server::http::call::{Call, blocking};
use crate::server::http::coverage::{self, Run};
use crate::server::http::headers::expect_plain_body;
use crate::server::http::parameters::{
    After, Block, Blocks, Chunk, Connections, DatasetName, Nothing, Parts, Rate, Rows, Size, State, Time,
    show_place,
};
use crate::server::http::reply::{Created, Json, Problem};
use crate::server::worker::Worker;
use crate::terminal::notes::Notes;

/// Limit of files in one response.
const FILES_MAX: usize = 100_000;

/// Default page size of `/v1/chunks`.
const ROWS: u32 = 1000;
/// Default number of intervals of `/v1/coverage`.
const PARTS: u32 = 1024;
/// Default duration of a lease.
const LIFETIME: Duration = Duration::from_mins(10);

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Datasets {
    datasets: Vec<BlocksHere>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Coverage {
    /// The blocks from the first to the last known one.
    blocks: BlocksReport,
    /// The requested blocks, in order and without gaps.
    runs: Vec<Run>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Chunks {
    chunks: Vec<ChunkReport>,
    /// The value of `after` for the next page; null on the last page.
    next: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Files {
    files: Vec<FileReport>,
    /// Blocks of the range that are not here.
    gaps: Vec<BlocksReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Leases {
    leases: Vec<LeaseReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Leased {
    lease: LeaseReport,
    files: Vec<FileReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Assigned {
    /// The name of the last assignment, once all its chunks are here.
    applied: Option<String>,
    /// The number of chunks that are wanted, but not here.
    missing_chunks: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Verified {
    damaged: Vec<Damage>,
}

/// The limits of downloads. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct LimitsReport {
    /// The most bytes per second, over all downloads.
    bytes_per_second_max: Option<u64>,
    /// The most requests to sources at the same time.
    connections_max: u32,
    /// Bytes that stay free on each disk.
    free_bytes_min: u64,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Covering {
    /// A dataset: its name, or its id
    dataset: DatasetName,
    /// Blocks, as `0..100` without the last one, or `0..=99`
    blocks: Option<Blocks>,
    /// The number of parts to divide the blocks into
    parts: Option<Parts>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Paging {
    /// Only chunks of this dataset, given by its name or its id
    dataset: Option<DatasetName>,
    /// Only chunks in this state; repeatable
    #[serde(default)]
    state: Vec<State>,
    /// The `next` of the previous page
    after: Option<After>,
    /// The most rows to return
    limit: Option<Rows>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct OneChunk {
    /// The id of a chunk, or its first digits
    id: Chunk,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Finding {
    /// A dataset: its name, or its id
    dataset: DatasetName,
    /// A block number
    block: Block,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Asking {
    /// A dataset: its name, or its id
    dataset: String,
    /// A block number
    block: Block,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Selecting {
    /// A dataset: its name, or its id
    dataset: DatasetName,
    /// Blocks, as `0..100` without the last one, or `0..=99`
    blocks: Option<Blocks>,
    /// Only files of this table; repeatable
    #[serde(default)]
    table: Vec<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Leasing {
    /// A dataset: its name, or its id
    dataset: DatasetName,
    /// Blocks, as `0..100` without the last one, or `0..=99`
    blocks: Option<Blocks>,
    /// Only files of this table; repeatable
    #[serde(default)]
    table: Vec<String>,
    /// A name for the lease: 1 to 64 of a-z 0-9 . _ -
    name: Option<String>,
    /// A note on who needs the files
    owner: Option<String>,
    /// How long the lease lasts, such as 10m (the default)
    #[serde(rename = "for")]
    lifetime: Option<Time>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Renewing {
    /// The name of the lease
    name: String,
    /// How long the lease lasts from now on, such as 10m (the default)
    #[serde(rename = "for")]
    lifetime: Option<Time>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct OneLease {
    /// The name of the lease
    name: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Assigning {
    /// A name for the assignment
    name: Option<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Verifying {
    /// Only these chunks, given by their ids or first digits; repeatable. Without it, all chunks
    #[serde(default)]
    only: Vec<Chunk>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Limiting {
    /// The total download rate, such as 10MiB/s, or `none`
    limit_rate: Option<Rate>,
    /// The most requests to sources at the same time
    connections: Option<Connections>,
    /// Space to keep free on each disk, such as 10GiB
    keep_free: Option<Size>,
}

/// Runs the same operation as the corresponding CLI command, without progress output.
fn ask<O: Operation>(call: &Call, operation: &O) -> Outcome<O::Report> {
    operation.run(&call.api.daemon.work(Notes::none(), Until::default()), &mut |_| Ok(()))
}

pub(super) fn fleet(call: &Call, _: Nothing) -> Result<Json<FleetReport>, Problem> {
    let detail = "this worker is in no fleet: `loghold serve --fleet URL` joins one";
    let fleet = call.now.worker.fleet.as_ref().ok_or_else(|| Problem::new("no_fleet", detail))?;
    Ok(Json(report(fleet)?))
}

pub(super) fn datasets(call: &Call, _: Nothing) -> Result<Json<Datasets>, Problem> {
    let hold = &call.now.worker.hold;
    Ok(Json(Datasets { datasets: hold.datasets().iter().map(|id| BlocksHere::of(hold, id)).collect() }))
}

pub(super) fn coverage(
    call: &Call,
    Covering { dataset, blocks, parts }: Covering,
) -> Result<Json<Coverage>, Problem> {
    let hold = &call.now.worker.hold;
    let readable = hold.coverage(dataset.0.id);
    let mut unready = hold.statuses_unready();
    unready.retain(|status| status.dataset_id == dataset.0.id);
    let missing = coverage::missing(&unready);
    let extent = coverage::whole(&readable, &missing);
    let parts = parts.map_or(PARTS, |parts| parts.0);
    let requested = blocks.as_ref().map_or(&extent, |blocks| &blocks.0);
    let runs = coverage::runs(&readable, &missing, requested, parts as usize);
    Ok(Json(Coverage { blocks: BlocksReport::from(&extent), runs }))
}

pub(super) fn chunks(
    call: &Call,
    Paging { dataset, state, after, limit }: Paging,
) -> Result<Json<Chunks>, Problem> {
    let hold = &call.now.worker.hold;
    let rows = limit.map_or(ROWS, |rows| rows.0) as usize;
    let states: Vec<_> = state.into_iter().map(|state| state.0).collect();
    let mut statuses = hold.statuses();
    statuses.extend(hold.partial_chunks());
    statuses.retain(|status| {
        dataset.as_ref().is_none_or(|dataset| status.dataset_id == dataset.0.id)
            && (states.is_empty() || is_in_states(status, &states))
            && after.as_ref().is_none_or(|after| order(status) > after.0)
    });
    statuses.sort_by_key(order);
    let next = if statuses.len() > rows {
        statuses.get(rows.saturating_sub(1)).map(|last| show_place(&order(last)))
    } else {
        None
    };
    Ok(Json(Chunks { chunks: statuses.iter().take(rows).map(ChunkReport::new).collect(), next }))
}

pub(super) fn chunk(call: &Call, OneChunk { id }: OneChunk) -> Result<Json<ChunkReport>, Problem> {
    Ok(Json(ChunkReport::new(&chunk_of(&call.now.worker.hold, &id.0)?)))
}

/// Finds the chunk that contains a block. Tries the in-memory index first, and uses a blocking thread for disk access
/// only on a miss.
#[expect(
    clippy::manual_async_fn,
    reason = "an async fn would keep the headers alive, and hyper would need a new buffer"
)]
pub(super) fn find(
    Call { now, .. }: Call,
    Finding { dataset, block }: Finding,
) -> impl Future<Output = Result<Json<Found>, Problem>> {
    async move {
        match now.worker.hold.find_chunk(dataset.0.id, block.0) {
            Some(chunk) => Ok(Json(Found::new(&chunk))),
            None => blocking(move || Ok(Json(found(&now.worker.hold, &dataset.0, block.0)?))).await,
        }
    }
}

pub(super) fn why(call: &Call, Asking { dataset, block }: Asking) -> Result<Json<Chunks>, Problem> {
    let chunks = ask(call, &WhyArguments { subject: dataset, block: Some(block.0) })?;
    Ok(Json(Chunks { chunks, next: None }))
}

pub(super) fn files(call: &Call, params: Selecting) -> Result<Json<Files>, Problem> {
    let selection = find_files(&call.now.worker.hold, &params)?;
    Ok(Json(Files { gaps: selection.gaps.iter().map(BlocksReport::from).collect(), files: selection.files }))
}

/// Returns the files of the requested blocks, and pins their chunks against removal. Checks the chunks on disk first,
/// as `loghold files` does.
fn find_files(hold: &Hold, Selecting { dataset, blocks, table }: &Selecting) -> Result<Selection, Problem> {
    let blocks = blocks.as_ref().map(|blocks| &blocks.0);
    look(hold, chunks_of(hold, dataset.0.id, blocks)).map_err(Failure::from)?;
    let selection = Selection::find(hold, Question { dataset: &dataset.0, blocks, tables: table })?;
    let count = selection.files.len();
    if count > FILES_MAX {
        return Err(Problem::invalid(format!("these are {count} files: ask for {FILES_MAX} at the most")));
    }
    Ok(selection)
}

pub(super) fn leases(call: &Call, _: Nothing) -> Result<Json<Leases>, Problem> {
    Ok(Json(Leases { leases: ask(call, &LeaseCommand::Ls)? }))
}

pub(super) fn lease(
    call: &Call,
    Leasing { dataset, blocks, table, name, owner, lifetime }: Leasing,
) -> Result<Created<Leased>, Problem> {
    let hold = &call.now.worker.hold;
    let params = Selecting { dataset, blocks, table };
    let mut selection = find_files(hold, &params)?;
    selection.expect_no_gaps(&params.dataset.0)?;
    let name = name.unwrap_or_else(|| made_up_name("http"));
    let owner = owner_text(&owner.unwrap_or_default());
    selection.lease(hold, (&name, &owner), lifetime.map_or(LIFETIME, |time| time.0))?;
    Ok(Created(Leased { lease: LeaseReport::new(&lease_named(hold, &name)?), files: selection.files }))
}

pub(super) fn renew(
    call: &Call,
    Renewing { name, lifetime }: Renewing,
) -> Result<Json<LeaseReport>, Problem> {
    let lifetime = lifetime.map_or(LIFETIME, |time| time.0);
    only_lease(call, &LeaseCommand::Renew(LeaseRenewArguments { name, lifetime }))
}

pub(super) fn end_lease(call: &Call, OneLease { name }: OneLease) -> Result<Json<LeaseReport>, Problem> {
    only_lease(call, &LeaseCommand::Break(LeaseBreakArguments { names: vec![name] }))
}

fn only_lease(call: &Call, command: &LeaseCommand) -> Result<Json<LeaseReport>, Problem> {
    ask(call, command)?.pop().map(Json).ok_or_else(|| Problem::new("not_found", "there is no such lease"))
}

pub(super) fn assignment(call: &Call, _: Nothing) -> Result<Json<Assigned>, Problem> {
    Ok(Json(Assigned::of(&call.now.worker.hold)))
}

/// Replaces the set of wanted chunks with exactly those that the descriptors in the body name.
pub(super) async fn assign(
    Call { api, now, headers, body, .. }: Call,
    Assigning { name }: Assigning,
) -> Result<Json<Assigned>, Problem> {
    expect_plain_body(&headers)?;
    let (body, reservation) = body::read(&api.bodies, &headers, body, INPUT_BYTES_MAX).await?;
    if body.trim_ascii().is_empty() {
        return Err(Problem::invalid(
            "the request has no descriptors: `[]` wants nothing, and removes all chunks",
        ));
    }
    blocking(move || {
        let Worker { hold, wishes, .. } = &*now.worker;
        let _reservation = reservation;
        let descriptors = parse_descriptors(&as_utf8(body.into())).map_err(Problem::invalid)?;
        if !now.chosen.settings.allows_files() {
            expect_no_files(&descriptors)?;
        }
        for descriptor in &descriptors {
            hold.note_dataset(descriptor.dataset.text());
        }
        let chunks = descriptors
            .iter()
            .map(|descriptor| (descriptor.chunk(), Priority(descriptor.priority)))
            .collect();
        hold.apply(Assignment { id: name.unwrap_or_default(), chunks, ..Assignment::default() })
            .map_err(Failure::from)?;
        // Persist the descriptors of chunks that are still to be downloaded, and prune those of earlier assignments.
        let io_error = |error| Failure::io("noting what is asked for", &error);
        wishes.add(&descriptors).map_err(io_error)?;
        wishes.settle(hold).map_err(io_error)?;
        Ok(Json(Assigned::of(hold)))
    })
    .await
}

impl Assigned {
    fn of(hold: &Hold) -> Assigned {
        let missing = hold.statuses_unready().iter().filter(|status| status.is_wanted).count();
        Assigned { applied: hold.applied(), missing_chunks: missing }
    }
}

pub(super) fn verify(call: &Call, Verifying { only }: Verifying) -> Result<Json<Verified>, Problem> {
    let ids = only.into_iter().map(|id| id.0).collect();
    Ok(Json(Verified { damaged: ask(call, &VerifyArguments { ids, rate: None })?.damaged }))
}

pub(super) fn limits(call: &Call, _: Nothing) -> Result<Json<LimitsReport>, Problem> {
    let Limits { bytes_per_second_max, connections_max, free_bytes_min, .. } = call.now.worker.hold.limits();
    Ok(Json(LimitsReport { bytes_per_second_max, connections_max, free_bytes_min }))
}

pub(super) fn set_limits(
    call: &Call,
    Limiting { limit_rate, connections, keep_free }: Limiting,
) -> Result<Json<LimitsReport>, Problem> {
    let hold = &call.now.worker.hold;
    let connections = connections.map(|count| count.0);
    let before = hold.limits();
    let changed = Limits {
        bytes_per_second_max: limit_rate.map_or(before.bytes_per_second_max, |rate| rate.0),
        connections_max: connections.unwrap_or(before.connections_max),
        connections_per_source_max: connections.unwrap_or(before.connections_per_source_max),
        free_bytes_min: keep_free.map_or(before.free_bytes_min, |bytes| bytes.0),
        ..before
    };
    hold.set_limits(changed).map_err(Failure::from)?;
    limits(call, Nothing {})
}
