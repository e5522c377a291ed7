//! Handlers for the data manager: chunks, files, leases, assignments and download limits. The JSON field names are a
//! stable API.

use std::time::Duration;

use api::chunk_operations::find::{FoundChunk, find_chunk};
use api::chunk_operations::get::ensure_no_local_files;
use api::chunk_operations::lease::LeaseReport;
use api::chunk_operations::operation::Operation;
use api::chunk_operations::parameters::{
    LeaseBreakArguments, LeaseCommand, LeaseRenewArguments, VerifyArguments, WhyArguments,
};
use api::chunk_operations::scan::is_in_states;
use api::chunk_operations::selection::{
    FileQuery, FileReport, FileSelection, find_lease, generate_lease_name, sanitize_owner,
};
use api::chunk_operations::status::DatasetCoverage;
use api::chunk_operations::verify::DamagedChunk;
use api::chunk_operations::why::find_by_prefix;
use api::reports::chunk::{BlocksReport, ChunkReport, sort_key};
use api::reports::fleet::{FleetReport, report};
use chunk_worker::{chunks_of, verify_chunks};
use cli::process::exit::{CommandError, CommandResult};
use cli::process::input::as_utf8;
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::Notes;
use data_manager::DataManagerImpl;
use data_manager::assignment::{Assignment, Priority};
use data_manager::descriptor::{INPUT_BYTES_MAX, parse_descriptors};
use data_manager::options::Limits;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::blocking;

use crate::chunks::worker::Worker;
use crate::http::chunks::coverage;
use crate::http::chunks::coverage::Run;
use crate::http::response::{Created, Json, Problem};
use crate::http::routing::body;
use crate::http::routing::context::RequestContext;
use crate::http::routing::headers::ensure_plain_body;
use crate::http::routing::parameters::{
    BlockParam, BlockRangeParam, ChunkIdParam, ChunkStateParam, ConnectionsParam, CursorParam, DatasetParam,
    DurationParam, IntervalsParam, NoParams, PageSizeParam, RateParam, SizeParam, format_cursor,
};

/// Limit of files in one response.
const FILES_MAX: usize = 100_000;

/// Default page size of `/v1/chunks`.
const DEFAULT_PAGE_SIZE: u32 = 1000;
/// Into how many intervals `/v1/coverage` divides a block range by default.
const DEFAULT_INTERVALS: u32 = 1024;
/// Default duration of a lease, which protects a client's chunks from removal.
const DEFAULT_LEASE_DURATION: Duration = Duration::from_mins(10);

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Datasets {
    datasets: Vec<DatasetCoverage>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Coverage {
    /// The blocks from the first to the last known one.
    blocks: BlocksReport,
    /// The requested blocks, in order and without gaps.
    runs: Vec<Run>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Chunks {
    chunks: Vec<ChunkReport>,
    /// The value of `after` for the next page; null on the last page.
    next: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Files {
    files: Vec<FileReport>,
    /// Blocks in the range that are not available locally.
    gaps: Vec<BlocksReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Leases {
    leases: Vec<LeaseReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Leased {
    lease: LeaseReport,
    files: Vec<FileReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Assigned {
    /// The name of the last assignment, once all of its chunks are downloaded.
    applied: Option<String>,
    /// The number of requested chunks that are not available yet.
    missing_chunks: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Verified {
    damaged: Vec<DamagedChunk>,
}

/// The download limits. The fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct LimitsReport {
    /// The maximum total download rate.
    bytes_per_second_max: Option<u64>,
    /// The maximum number of concurrent requests to sources
    connections_max: u32,
    /// The space to keep free on each disk.
    free_bytes_min: u64,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct CoverageParams {
    /// A dataset name or id
    dataset: DatasetParam,
    /// A block range: `0..100` (excluding the end) or `0..=99`
    blocks: Option<BlockRangeParam>,
    /// The number of parts to divide the blocks into
    parts: Option<IntervalsParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct ListChunksParams {
    /// Only chunks of this dataset, by name or id
    dataset: Option<DatasetParam>,
    /// Only chunks in this state; repeatable
    #[serde(default)]
    state: Vec<ChunkStateParam>,
    /// The `next` of the previous page
    after: Option<CursorParam>,
    /// The maximum number of chunks to return
    limit: Option<PageSizeParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct ChunkParams {
    /// A chunk id or id prefix
    id: ChunkIdParam,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct FindParams {
    /// A dataset name or id
    dataset: DatasetParam,
    /// A block number
    block: BlockParam,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct WhyParams {
    /// A dataset name or id
    dataset: String,
    /// A block number
    block: BlockParam,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct FilesParams {
    /// A dataset name or id
    dataset: DatasetParam,
    /// A block range: `0..100` (excluding the end) or `0..=99`
    blocks: Option<BlockRangeParam>,
    /// Only files of this table; repeatable
    #[serde(default)]
    table: Vec<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct CreateLeaseParams {
    /// A dataset name or id
    dataset: DatasetParam,
    /// A block range: `0..100` (excluding the end) or `0..=99`
    blocks: Option<BlockRangeParam>,
    /// Only files of this table; repeatable
    #[serde(default)]
    table: Vec<String>,
    /// A name for the lease: 1 to 64 of a-z 0-9 . _ -
    name: Option<String>,
    /// A free-form note that identifies the lease holder
    owner: Option<String>,
    /// How long the lease lasts, such as 10m (the default)
    #[serde(rename = "for")]
    lifetime: Option<DurationParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct RenewLeaseParams {
    /// The name of the lease
    name: String,
    /// How long the lease lasts from now on, such as 10m (the default)
    #[serde(rename = "for")]
    lifetime: Option<DurationParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct EndLeaseParams {
    /// The name of the lease
    name: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct AssignParams {
    /// A name for the assignment
    name: Option<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct VerifyParams {
    /// Only these chunks, by id or id prefix; repeatable. The default is all chunks
    #[serde(default)]
    only: Vec<ChunkIdParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SetLimitsParams {
    /// The total download rate, such as 10MiB/s, or `none`
    limit_rate: Option<RateParam>,
    /// The maximum number of concurrent requests to sources
    connections: Option<ConnectionsParam>,
    /// Space to keep free on each disk, such as 10GiB
    keep_free: Option<SizeParam>,
}

/// Runs the same operation as the corresponding CLI command, without progress output.
fn run_operation<O: Operation>(call: &RequestContext, operation: &O) -> CommandResult<O::Report> {
    operation
        .run(&call.api.server.operation_context(Notes::quiet(), Cancellation::default()), &mut |_| Ok(()))
}

pub(crate) fn fleet(call: &RequestContext, _: NoParams) -> Result<Json<FleetReport>, Problem> {
    let detail = "this server is not part of a fleet: join one with `loghold serve --fleet URL`";
    let fleet = call.reloadable.worker.fleet.as_ref().ok_or_else(|| Problem::new("no_fleet", detail))?;
    Ok(Json(report(fleet)?))
}

pub(crate) fn datasets(call: &RequestContext, _: NoParams) -> Result<Json<Datasets>, Problem> {
    let manager = &call.reloadable.worker.manager;
    Ok(Json(Datasets {
        datasets: manager.datasets().iter().map(|id| DatasetCoverage::new(manager, id)).collect(),
    }))
}

pub(crate) fn coverage(
    call: &RequestContext,
    CoverageParams { dataset, blocks, parts }: CoverageParams,
) -> Result<Json<Coverage>, Problem> {
    let manager = &call.reloadable.worker.manager;
    let readable = manager.coverage(dataset.0.id);
    let mut unready = manager.statuses_unready();
    unready.retain(|status| status.dataset_id == dataset.0.id);
    let missing = coverage::missing(&unready);
    let extent = coverage::extent(&readable, &missing);
    let parts = parts.map_or(DEFAULT_INTERVALS, |parts| parts.0);
    let requested = blocks.as_ref().map_or(&extent, |blocks| &blocks.0);
    let runs = coverage::runs(&readable, &missing, requested, parts as usize);
    Ok(Json(Coverage { blocks: BlocksReport::from(&extent), runs }))
}

pub(crate) fn chunks(
    call: &RequestContext,
    ListChunksParams { dataset, state, after, limit }: ListChunksParams,
) -> Result<Json<Chunks>, Problem> {
    let manager = &call.reloadable.worker.manager;
    let rows = limit.map_or(DEFAULT_PAGE_SIZE, |rows| rows.0) as usize;
    let states: Vec<_> = state.into_iter().map(|state| state.0).collect();
    let mut statuses = manager.statuses();
    statuses.extend(manager.partial_chunks());
    statuses.retain(|status| {
        dataset.as_ref().is_none_or(|dataset| status.dataset_id == dataset.0.id)
            && (states.is_empty() || is_in_states(status, &states))
            && after.as_ref().is_none_or(|after| sort_key(status) > after.0)
    });
    statuses.sort_by_key(sort_key);
    let next = if statuses.len() > rows {
        statuses.get(rows.saturating_sub(1)).map(|last| format_cursor(&sort_key(last)))
    } else {
        None
    };
    Ok(Json(Chunks { chunks: statuses.iter().take(rows).map(ChunkReport::new).collect(), next }))
}

pub(crate) fn chunk(
    call: &RequestContext,
    ChunkParams { id }: ChunkParams,
) -> Result<Json<ChunkReport>, Problem> {
    Ok(Json(ChunkReport::new(&find_by_prefix(&call.reloadable.worker.manager, &id.0)?)))
}

/// Finds the chunk that contains a block. Tries the in-memory index first, and uses a blocking thread for disk access
/// only on a miss.
#[expect(
    clippy::manual_async_fn,
    reason = "an async fn would keep the headers alive, and hyper would need a new buffer"
)]
pub(crate) fn find(
    RequestContext { reloadable: now, .. }: RequestContext,
    FindParams { dataset, block }: FindParams,
) -> impl Future<Output = Result<Json<FoundChunk>, Problem>> {
    async move {
        match now.worker.manager.find_chunk(dataset.0.id, block.0) {
            Some(chunk) => Ok(Json(FoundChunk::new(&chunk))),
            None => blocking(move || Ok(Json(find_chunk(&now.worker.manager, &dataset.0, block.0)?))).await,
        }
    }
}

pub(crate) fn why(
    call: &RequestContext,
    WhyParams { dataset, block }: WhyParams,
) -> Result<Json<Chunks>, Problem> {
    let chunks = run_operation(call, &WhyArguments { subject: dataset, block: Some(block.0) })?;
    Ok(Json(Chunks { chunks, next: None }))
}

pub(crate) fn files(call: &RequestContext, params: FilesParams) -> Result<Json<Files>, Problem> {
    let selection = find_files(&call.reloadable.worker.manager, &params)?;
    Ok(Json(Files { gaps: selection.gaps.iter().map(BlocksReport::from).collect(), files: selection.files }))
}

/// Returns the files of the requested blocks, and pins their chunks against removal. Checks the chunks on disk first,
/// as `loghold files` does.
fn find_files(
    manager: &DataManagerImpl,
    FilesParams { dataset, blocks, table }: &FilesParams,
) -> Result<FileSelection, Problem> {
    let blocks = blocks.as_ref().map(|blocks| &blocks.0);
    verify_chunks(manager, chunks_of(manager, dataset.0.id, blocks)).map_err(CommandError::from)?;
    let selection = FileSelection::find(manager, FileQuery { dataset: &dataset.0, blocks, tables: table })?;
    let count = selection.files.len();
    if count > FILES_MAX {
        return Err(Problem::invalid(format!(
            "the request matches {count} files, but the limit is {FILES_MAX}"
        )));
    }
    Ok(selection)
}

pub(crate) fn leases(call: &RequestContext, _: NoParams) -> Result<Json<Leases>, Problem> {
    Ok(Json(Leases { leases: run_operation(call, &LeaseCommand::Ls)? }))
}

pub(crate) fn create_lease(
    call: &RequestContext,
    CreateLeaseParams { dataset, blocks, table, name, owner, lifetime }: CreateLeaseParams,
) -> Result<Created<Leased>, Problem> {
    let manager = &call.reloadable.worker.manager;
    let params = FilesParams { dataset, blocks, table };
    let mut selection = find_files(manager, &params)?;
    selection.ensure_no_gaps(&params.dataset.0)?;
    let name = name.unwrap_or_else(|| generate_lease_name("http"));
    let owner = sanitize_owner(&owner.unwrap_or_default());
    selection.lease(manager, &name, &owner, lifetime.map_or(DEFAULT_LEASE_DURATION, |time| time.0))?;
    Ok(Created(Leased { lease: LeaseReport::new(&find_lease(manager, &name)?), files: selection.files }))
}

pub(crate) fn renew_lease(
    call: &RequestContext,
    RenewLeaseParams { name, lifetime }: RenewLeaseParams,
) -> Result<Json<LeaseReport>, Problem> {
    let lifetime = lifetime.map_or(DEFAULT_LEASE_DURATION, |time| time.0);
    run_lease_command(call, &LeaseCommand::Renew(LeaseRenewArguments { name, lifetime }))
}

pub(crate) fn end_lease(
    call: &RequestContext,
    EndLeaseParams { name }: EndLeaseParams,
) -> Result<Json<LeaseReport>, Problem> {
    run_lease_command(call, &LeaseCommand::Break(LeaseBreakArguments { names: vec![name] }))
}

fn run_lease_command(call: &RequestContext, command: &LeaseCommand) -> Result<Json<LeaseReport>, Problem> {
    run_operation(call, command)?
        .pop()
        .map(Json)
        .ok_or_else(|| Problem::new("not_found", "there is no such lease"))
}

pub(crate) fn assignment(call: &RequestContext, _: NoParams) -> Result<Json<Assigned>, Problem> {
    Ok(Json(Assigned::of(&call.reloadable.worker.manager)))
}

/// Applies an assignment: makes the chunks described in the request body the exact set that the hold should keep.
pub(crate) async fn assign(
    RequestContext { api, reloadable: now, headers, body, .. }: RequestContext,
    AssignParams { name }: AssignParams,
) -> Result<Json<Assigned>, Problem> {
    ensure_plain_body(&headers)?;
    let (body, reservation) = body::read(&api.body_pool, &headers, body, INPUT_BYTES_MAX).await?;
    if body.trim_ascii().is_empty() {
        return Err(Problem::invalid("the request has no descriptors: to delete all chunks, send `[]`"));
    }

    blocking(move || {
        let Worker { manager, pending_downloads: wishes, .. } = &*now.worker;
        let _reservation = reservation;
        let descriptors = parse_descriptors(&as_utf8(body.into())).map_err(Problem::invalid)?;
        if !now.config.settings.allows_files() {
            ensure_no_local_files(&descriptors)?;
        }
        for descriptor in &descriptors {
            manager.note_dataset(descriptor.dataset.text());
        }

        let chunks = descriptors
            .iter()
            .map(|descriptor| (descriptor.chunk(), Priority(descriptor.priority)))
            .collect();
        manager
            .apply(Assignment { id: name.unwrap_or_default(), chunks, ..Assignment::default() })
            .map_err(CommandError::from)?;

        // Persist the descriptors of chunks that are still to be downloaded, so that the downloads resume after a
        // restart. Prune those of chunks that are no longer wanted.
        let io_error = |error| CommandError::io("saving the requested chunks", &error);
        wishes.add(&descriptors).map_err(io_error)?;
        wishes.prune(manager).map_err(io_error)?;
        Ok(Json(Assigned::of(manager)))
    })
    .await
}

impl Assigned {
    fn of(manager: &DataManagerImpl) -> Assigned {
        let missing = manager.statuses_unready().iter().filter(|status| status.is_wanted).count();
        Assigned { applied: manager.applied(), missing_chunks: missing }
    }
}

pub(crate) fn verify(
    call: &RequestContext,
    VerifyParams { only }: VerifyParams,
) -> Result<Json<Verified>, Problem> {
    let ids = only.into_iter().map(|id| id.0).collect();
    Ok(Json(Verified { damaged: run_operation(call, &VerifyArguments { ids, rate: None })?.damaged }))
}

pub(crate) fn limits(call: &RequestContext, _: NoParams) -> Result<Json<LimitsReport>, Problem> {
    let Limits { bytes_per_second_max, connections_max, free_bytes_min, .. } =
        call.reloadable.worker.manager.limits();
    Ok(Json(LimitsReport { bytes_per_second_max, connections_max, free_bytes_min }))
}

pub(crate) fn set_limits(
    call: &RequestContext,
    SetLimitsParams { limit_rate, connections, keep_free }: SetLimitsParams,
) -> Result<Json<LimitsReport>, Problem> {
    let manager = &call.reloadable.worker.manager;
    let connections = connections.map(|count| count.0);
    let before = manager.limits();
    let changed = Limits {
        bytes_per_second_max: limit_rate.map_or(before.bytes_per_second_max, |rate| rate.0),
        connections_max: connections.unwrap_or(before.connections_max),
        connections_per_source_max: connections.unwrap_or(before.connections_per_source_max),
        free_bytes_min: keep_free.map_or(before.free_bytes_min, |bytes| bytes.0),
        ..before
    };
    manager.set_limits(changed).map_err(CommandError::from)?;
    limits(call, NoParams {})
}
