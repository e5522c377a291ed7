//! A program against the first released version (commit a97d512), with every public function, type and field.
//! It must compile with each later version.
#![expect(dead_code, unused_imports, clippy::pedantic, reason = "it is there to be compiled")]

use std::collections::HashMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use data_manager::ChunkRef;
use data_manager::RangeView;
use data_manager::assignment::Assignment;
use data_manager::assignment::Dropping;
use data_manager::assignment::Priority;
use data_manager::data_chunk::BlockRange;
use data_manager::data_chunk::ChunkId;
use data_manager::data_chunk::DataChunk;
use data_manager::data_chunk::DataChunkRef;
use data_manager::data_chunk::DatasetId;
use data_manager::data_manager::DataManager;
use data_manager::data_manager::DataManagerImpl;
use data_manager::data_manager::Parts;
use data_manager::data_source::Body;
use data_manager::data_source::BoxFuture;
use data_manager::data_source::DataSource;
use data_manager::data_source::FetchRequest;
use data_manager::data_source::FetchResponse;
use data_manager::data_source::Listed;
use data_manager::data_source::SourceError;
use data_manager::data_source::SourceErrorKind;
use data_manager::data_source::Validator;
use data_manager::data_source::bytes::Bytes;
use data_manager::error::Error;
use data_manager::error::ErrorKind;
use data_manager::error::Result;
use data_manager::event::Event;
use data_manager::event::Watch;
use data_manager::lease::LEASE_CHUNKS_MAX;
use data_manager::lease::LEASE_NAME_BYTES_MAX;
use data_manager::lease::LEASE_OWNER_BYTES_MAX;
use data_manager::lease::LEASED_CHUNKS_MAX;
use data_manager::lease::LEASES_MAX;
use data_manager::lease::LIFETIMES;
use data_manager::lease::Lease;
use data_manager::lease::LeaseStatus;
use data_manager::options::DataDir;
use data_manager::options::Limits;
use data_manager::options::Mirror;
use data_manager::options::Network;
use data_manager::options::Options;
use data_manager::sources::FileSource;
use data_manager::sources::HttpSource;
use data_manager::sources::ObjectSource;
use data_manager::sources::Sources;
use data_manager::status::ChunkProgress;
use data_manager::status::ChunkState;
use data_manager::status::ChunkStatus;
use data_manager::status::DataDirStatus;
use data_manager::status::FailureKind;
use data_manager::status::PinStatus;
use data_manager::status::SourceStatus;
use data_manager::status::Totals;
use data_manager::verify::Depth;
use data_manager::verify::Verification;
use data_manager::verify::Verify;
use data_manager::verify::VerifyProgress;
use data_manager::verify::VerifyReport;
use host::{Clock, Disk};
use url::Url;

fn verification_progress(this: &Verification) -> VerifyProgress {
    this.progress()
}

fn verification_wait(this: Verification) -> Option<VerifyReport> {
    this.wait()
}

async fn verification_finished(this: &mut Verification) -> Option<VerifyReport> {
    this.finished().await
}

fn chunkref_id(this: &ChunkRef) -> ChunkId {
    this.id()
}

fn chunkref_dataset_id(this: &ChunkRef) -> DatasetId {
    this.dataset_id()
}

fn chunkref_block_range(this: &ChunkRef) -> BlockRange {
    this.block_range()
}

fn chunkref_bytes(this: &ChunkRef) -> u64 {
    this.bytes()
}

fn chunkref_file_names(this: &ChunkRef) -> impl Iterator<Item = &str> {
    this.file_names()
}

fn rangeview_is_complete(this: &RangeView) -> bool {
    this.is_complete()
}

async fn watch_next(this: &mut Watch) -> Option<Event> {
    this.next().await
}

fn watch_wait(this: &mut Watch) -> Option<Event> {
    this.wait()
}

fn watch_next_now(this: &mut Watch) -> Option<Event> {
    this.next_now()
}

fn datamanagerimpl_open(options: Options) -> Result<DataManagerImpl> {
    DataManagerImpl::open(options)
}

fn datamanagerimpl_open_with(options: Options, parts: Parts) -> Result<DataManagerImpl> {
    DataManagerImpl::open_with(options, parts)
}

fn datamanagerimpl_new(data_dir: PathBuf) -> DataManagerImpl {
    DataManagerImpl::new(data_dir)
}

fn datamanagerimpl_download_chunk(this: &DataManagerImpl, chunk: DataChunk) -> Result<()> {
    this.download_chunk(chunk)
}

fn datamanagerimpl_download_with(this: &DataManagerImpl, chunk: DataChunk, priority: Priority) -> Result<()> {
    this.download_with(chunk, priority)
}

fn datamanagerimpl_check_chunk(this: &DataManagerImpl, chunk: DataChunk) -> Result<()> {
    this.check_chunk(chunk)
}

fn datamanagerimpl_delete_chunk(this: &DataManagerImpl, chunk_id: ChunkId) -> bool {
    this.delete_chunk(chunk_id)
}

fn datamanagerimpl_apply(this: &DataManagerImpl, assignment: Assignment) -> Result<()> {
    this.apply(assignment)
}

fn datamanagerimpl_applied(this: &DataManagerImpl) -> Option<String> {
    this.applied()
}

fn datamanagerimpl_list_chunks(this: &DataManagerImpl) -> Vec<ChunkId> {
    this.list_chunks()
}

fn datamanagerimpl_find_chunk(
    this: &DataManagerImpl,
    dataset_id: DatasetId,
    block_number: u64,
) -> Option<ChunkRef> {
    this.find_chunk(dataset_id, block_number)
}

fn datamanagerimpl_get_chunk(this: &DataManagerImpl, chunk_id: ChunkId) -> Option<ChunkRef> {
    this.get_chunk(chunk_id)
}

fn datamanagerimpl_find_range(this: &DataManagerImpl, dataset_id: DatasetId, range: BlockRange) -> RangeView {
    this.find_range(dataset_id, range)
}

fn datamanagerimpl_coverage(this: &DataManagerImpl, dataset_id: DatasetId) -> Vec<BlockRange> {
    this.coverage(dataset_id)
}

fn datamanagerimpl_datasets(this: &DataManagerImpl) -> Vec<DatasetId> {
    this.datasets()
}

fn datamanagerimpl_watch(this: &DataManagerImpl) -> Watch {
    this.watch()
}

fn datamanagerimpl_wait_ready(
    this: &DataManagerImpl,
    dataset_id: DatasetId,
    range: BlockRange,
    time: Duration,
) -> Result<RangeView> {
    this.wait_ready(dataset_id, range, time)
}

fn datamanagerimpl_wait_chunk(this: &DataManagerImpl, chunk_id: ChunkId, time: Duration) -> Result<ChunkRef> {
    this.wait_chunk(chunk_id, time)
}

fn datamanagerimpl_wait_gone(this: &DataManagerImpl, chunk_id: ChunkId, time: Duration) -> Result<()> {
    this.wait_gone(chunk_id, time)
}

fn datamanagerimpl_why(this: &DataManagerImpl, dataset_id: DatasetId, block_number: u64) -> Vec<ChunkStatus> {
    this.why(dataset_id, block_number)
}

fn datamanagerimpl_status(this: &DataManagerImpl, chunk_id: ChunkId) -> Option<ChunkStatus> {
    this.status(chunk_id)
}

fn datamanagerimpl_statuses(this: &DataManagerImpl) -> Vec<ChunkStatus> {
    this.statuses()
}

fn datamanagerimpl_progress(this: &DataManagerImpl) -> Vec<ChunkProgress> {
    this.progress()
}

fn datamanagerimpl_totals(this: &DataManagerImpl) -> Totals {
    this.totals()
}

fn datamanagerimpl_sources(this: &DataManagerImpl) -> Vec<SourceStatus> {
    this.sources()
}

fn datamanagerimpl_data_dirs(this: &DataManagerImpl) -> Vec<DataDirStatus> {
    this.data_dirs()
}

fn datamanagerimpl_pins(this: &DataManagerImpl) -> Vec<PinStatus> {
    this.pins()
}

fn datamanagerimpl_verify(this: &DataManagerImpl, what: Verify) -> Result<Verification> {
    this.verify(what)
}

fn datamanagerimpl_limits(this: &DataManagerImpl) -> Limits {
    this.limits()
}

fn datamanagerimpl_set_limits(this: &DataManagerImpl, limits: Limits) -> Result<()> {
    this.set_limits(limits)
}

fn datamanagerimpl_close(this: &DataManagerImpl) {
    this.close()
}

async fn datamanagerimpl_close_in_task(this: &DataManagerImpl) {
    this.close_in_task().await
}

fn fetchresponse_part_of(object: &Bytes, range: Option<Range<u64>>) -> FetchResponse {
    FetchResponse::part_of(object, range)
}

fn sourceerror_new(kind: SourceErrorKind, message: impl Into<String>) -> SourceError {
    SourceError::new(kind, message)
}

fn redacted(url: &Url) -> String {
    data_manager::data_source::redacted(url)
}

fn options_new(data_dir: impl Into<PathBuf>) -> Options {
    Options::new(data_dir)
}

fn error_kind(this: &Error) -> ErrorKind {
    this.kind()
}

fn hex_id(id: &[u8; 32]) -> String {
    data_manager::data_chunk::hex_id(id)
}

fn parse_hex_id(text: &str) -> Option<[u8; 32]> {
    data_manager::data_chunk::parse_hex_id(text)
}

fn objectsource_from_environment(options: &Options, clock: Clock) -> Result<ObjectSource> {
    ObjectSource::from_environment(options, clock)
}

fn objectsource_from_variables(
    options: &Options,
    clock: Clock,
    variables: impl IntoIterator<Item = (String, String)>,
) -> Result<ObjectSource> {
    ObjectSource::from_variables(options, clock, variables)
}

fn sources_new(options: &Options) -> Result<Sources> {
    Sources::new(options)
}

fn sources_register(this: &mut Sources, scheme: &str, source: Arc<dyn DataSource>) {
    this.register(scheme, source)
}

fn sources_serves(this: &Sources, url: &Url) -> bool {
    this.serves(url)
}

fn sources_get(this: &Sources, url: &Url) -> std::result::Result<Arc<dyn DataSource>, SourceError> {
    this.get(url)
}

fn httpsource_new(options: &Options, clock: Clock) -> Result<HttpSource> {
    HttpSource::new(options, clock)
}

fn fields_of_assignment(it: Assignment) {
    let Assignment { id, chunks, drop, .. } = it;
    let _used = (id, chunks, drop);
}

fn fields_of_chunkprogress(it: ChunkProgress) {
    let ChunkProgress { id, dataset_id, block_range, bytes_done, bytes_total, .. } = it;
    let _used = (id, dataset_id, block_range, bytes_done, bytes_total);
}

fn variants_of_chunkstate(it: &ChunkState) -> bool {
    matches!(
        it,
        ChunkState::Queued
            | ChunkState::Failed
            | ChunkState::Staging
            | ChunkState::Ready
            | ChunkState::Retired
            | ChunkState::Removing
    )
}

fn fields_of_chunkstatus(it: ChunkStatus) {
    let ChunkStatus {
        id,
        dataset_id,
        block_range,
        state,
        is_wanted,
        priority,
        attempts,
        last_error,
        last_failure,
        next_try_in,
        source,
        bytes_done,
        bytes_total,
        pins,
        pinned_for,
        leases,
        path,
        ..
    } = it;
    let _used = (
        id,
        dataset_id,
        block_range,
        state,
        is_wanted,
        priority,
        attempts,
        last_error,
        last_failure,
        next_try_in,
        source,
        bytes_done,
        bytes_total,
        pins,
        pinned_for,
        leases,
        path,
    );
}

fn fields_of_datachunk(it: DataChunk) {
    let DataChunk { id, dataset_id, block_range, files, .. } = it;
    let _used = (id, dataset_id, block_range, files);
}

fn fields_of_datadir(it: DataDir) {
    let DataDir { path, bytes_max, .. } = it;
    let _used = (path, bytes_max);
}

fn fields_of_datadirstatus(it: DataDirStatus) {
    let DataDirStatus { path, ready_bytes, staged_bytes, free_bytes, paused, until_restart, .. } = it;
    let _used = (path, ready_bytes, staged_bytes, free_bytes, paused, until_restart);
}

fn variants_of_depth(it: &Depth) -> bool {
    matches!(it, Depth::Digests | Depth::Lengths)
}

fn variants_of_dropping(it: &Dropping) -> bool {
    matches!(it, Dropping::Now | Dropping::AfterApplied(..))
}

fn variants_of_errorkind(it: &ErrorKind) -> bool {
    matches!(
        it,
        ErrorKind::Invalid
            | ErrorKind::Conflict
            | ErrorKind::Missing
            | ErrorKind::Locked
            | ErrorKind::Full
            | ErrorKind::Corrupt
            | ErrorKind::Source
            | ErrorKind::TimedOut
            | ErrorKind::Closed
            | ErrorKind::Io
    )
}

fn variants_of_event(it: &Event) -> bool {
    matches!(
        it,
        Event::Queued(..)
            | Event::Started(..)
            | Event::Ready(..)
            | Event::Failed { .. }
            | Event::Hidden(..)
            | Event::Removed(..)
            | Event::Quarantined { .. }
            | Event::LeaseEnded(..)
            | Event::Applied(..)
            | Event::Paused { .. }
            | Event::Resumed(..)
            | Event::Lagged(..)
    )
}

fn variants_of_failurekind(it: &FailureKind) -> bool {
    matches!(
        it,
        FailureKind::Missing
            | FailureKind::Refused
            | FailureKind::Source
            | FailureKind::Damaged
            | FailureKind::NoRoom
            | FailureKind::Disk
            | FailureKind::Panicked
    )
}

fn fields_of_fetchrequest(it: FetchRequest) {
    let FetchRequest { url, range, validator, .. } = it;
    let _used = (url, range, validator);
}

fn fields_of_fetchresponse(it: FetchResponse) {
    let FetchResponse { offset, total, length, validator, body, .. } = it;
    let _used = (offset, total, length, validator, body);
}

fn fields_of_lease(it: Lease) {
    let Lease { name, owner, taken, expires, chunks, .. } = it;
    let _used = (name, owner, taken, expires, chunks);
}

fn fields_of_leasestatus(it: LeaseStatus) {
    let LeaseStatus { lease, age, ends_in, held_back_chunks, held_back_bytes, damage, .. } = it;
    let _used = (lease, age, ends_in, held_back_chunks, held_back_bytes, damage);
}

fn fields_of_limits(it: Limits) {
    let Limits {
        bytes_per_second_max,
        connections_max,
        connections_per_source_max,
        chunks_in_flight_max,
        free_bytes_min,
        file_bytes_max,
        ..
    } = it;
    let _used = (
        bytes_per_second_max,
        connections_max,
        connections_per_source_max,
        chunks_in_flight_max,
        free_bytes_min,
        file_bytes_max,
    );
}

fn fields_of_listed(it: Listed) {
    let Listed { url, path, size, .. } = it;
    let _used = (url, path, size);
}

fn fields_of_mirror(it: Mirror) {
    let Mirror { prefix, others, .. } = it;
    let _used = (prefix, others);
}

fn variants_of_network(it: &Network) -> bool {
    matches!(it, Network::Public | Network::Private)
}

fn fields_of_options(it: Options) {
    let Options { data_dirs, limits, network, mirrors, ca_files, .. } = it;
    let _used = (data_dirs, limits, network, mirrors, ca_files);
}

fn fields_of_parts(it: Parts) {
    let Parts { clock, disks, sources, runtime, .. } = it;
    let _used = (clock, disks, sources, runtime);
}

fn fields_of_pinstatus(it: PinStatus) {
    let PinStatus { id, pins, pinned_for, blocks_removal, .. } = it;
    let _used = (id, pins, pinned_for, blocks_removal);
}

fn fields_of_rangeview(it: RangeView) {
    let RangeView { chunks, gaps, .. } = it;
    let _used = (chunks, gaps);
}

fn fields_of_sourceerror(it: SourceError) {
    let SourceError { kind, message, retry_after, .. } = it;
    let _used = (kind, message, retry_after);
}

fn variants_of_sourceerrorkind(it: &SourceErrorKind) -> bool {
    matches!(
        it,
        SourceErrorKind::Transient
            | SourceErrorKind::Internal
            | SourceErrorKind::Busy
            | SourceErrorKind::Permanent
            | SourceErrorKind::Changed
            | SourceErrorKind::Refused
    )
}

fn fields_of_sourcestatus(it: SourceStatus) {
    let SourceStatus { source, successes, failures, last_error, closed_for, connections, .. } = it;
    let _used = (source, successes, failures, last_error, closed_for, connections);
}

fn fields_of_totals(it: Totals) {
    let Totals {
        ready,
        ready_bytes,
        queued,
        failed,
        staging,
        retired,
        removing,
        fetched_bytes,
        published,
        removed,
        failures,
        damaged,
        panics,
        connections,
        ..
    } = it;
    let _used = (
        ready,
        ready_bytes,
        queued,
        failed,
        staging,
        retired,
        removing,
        fetched_bytes,
        published,
        removed,
        failures,
        damaged,
        panics,
        connections,
    );
}

fn fields_of_verify(it: Verify) {
    let Verify { chunks, depth, bytes_per_second_max, .. } = it;
    let _used = (chunks, depth, bytes_per_second_max);
}

fn fields_of_verifyprogress(it: VerifyProgress) {
    let VerifyProgress { chunks_done, chunks_total, bytes_done, bytes_total, .. } = it;
    let _used = (chunks_done, chunks_total, bytes_done, bytes_total);
}

fn fields_of_verifyreport(it: VerifyReport) {
    let VerifyReport { sound, without_digest, bytes, damaged, .. } = it;
    let _used = (sound, without_digest, bytes, damaged);
}
