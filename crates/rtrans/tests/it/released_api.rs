//! A program against the first released version (commit a97d512), with every public function, type and field.
//! It must compile with each later version.
#![expect(dead_code, unused_imports, clippy::pedantic, reason = "it is there to be compiled")]

use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use host::{Clock, Disk};
use rtrans::Ack;
use rtrans::Action;
use rtrans::Appended;
use rtrans::BackedUp;
use rtrans::Batch;
use rtrans::Batches;
use rtrans::Blocker;
use rtrans::CheckProgress;
use rtrans::Clamped;
use rtrans::Codec;
use rtrans::Consumer;
use rtrans::ConsumerStatus;
use rtrans::Consumers;
use rtrans::Corruption;
use rtrans::Create;
use rtrans::Error;
use rtrans::Finding;
use rtrans::FindingKind;
use rtrans::Findings;
use rtrans::Follow;
use rtrans::FollowStop;
use rtrans::Imported;
use rtrans::IntoRecords;
use rtrans::Level;
use rtrans::Log;
use rtrans::Metrics;
use rtrans::Options;
use rtrans::Parameters;
use rtrans::Plan;
use rtrans::Reader;
use rtrans::Record;
use rtrans::RecordBatch;
use rtrans::RecordRef;
use rtrans::Records;
use rtrans::Recovery;
use rtrans::Repaired;
use rtrans::Retention;
use rtrans::Scan;
use rtrans::ScanRev;
use rtrans::Scrub;
use rtrans::ScrubStop;
use rtrans::Severity;
use rtrans::Threads;
use rtrans::Ticket;
use rtrans::Torn;
use rtrans::TransId;
use rtrans::Trimmed;
use rtrans::TypeNo;
use rtrans::WhenFull;
use rtrans::doctor::Report;
use rtrans::doctor::Sample;

fn followstop_stop(this: &FollowStop) {
    this.stop()
}

fn follow_stop_handle(this: &Follow) -> FollowStop {
    this.stop_handle()
}

fn follow_position(this: &Follow) -> Option<TransId> {
    this.position()
}

fn follow_next_within(this: &mut Follow, timeout: Duration) -> Result<Option<Record>, Error> {
    this.next_within(timeout)
}

fn plan_gives_up(this: &Plan) -> bool {
    this.gives_up()
}

fn plan_without_giving_up(this: Plan) -> Plan {
    this.without_giving_up()
}

fn plan_repair(dir: impl AsRef<Path>, findings: &Findings) -> Result<Plan, Error> {
    rtrans::plan_repair(dir, findings)
}

fn repair(dir: impl AsRef<Path>, plan: &Plan) -> Result<Repaired, Error> {
    rtrans::repair(dir, plan)
}

fn repair_on(disk: &Disk, clock: &Clock, plan: &Plan) -> Result<Repaired, Error> {
    rtrans::repair_on(disk, clock, plan)
}

fn reader_consumer(this: &Reader, name: &str) -> Result<Consumer, Error> {
    this.consumer(name)
}

fn consumer_name(this: &Consumer) -> &str {
    this.name()
}

fn consumer_position(this: &Consumer) -> Option<TransId> {
    this.position()
}

fn consumer_next_batch(this: &mut Consumer, max: usize) -> Result<Vec<Record>, Error> {
    this.next_batch(max)
}

fn consumer_wait_batch(this: &mut Consumer, max: usize, timeout: Duration) -> Result<Vec<Record>, Error> {
    this.wait_batch(max, timeout)
}

fn consumer_commit(this: &mut Consumer, id: TransId) -> Result<(), Error> {
    this.commit(id)
}

fn consumer_reset(this: &mut Consumer, id: Option<TransId>) -> Result<(), Error> {
    this.reset(id)
}

fn consumer_commit_async(this: &mut Consumer, id: TransId) -> Result<Ticket, Error> {
    this.commit_async(id)
}

fn reader_open(dir: impl AsRef<Path>) -> Result<Reader, Error> {
    Reader::open(dir)
}

fn reader_open_on(disk: &Disk) -> Result<Reader, Error> {
    Reader::open_on(disk)
}

fn reader_parameters(this: &Reader) -> Parameters {
    this.parameters()
}

fn reader_first(this: &Reader) -> Option<TransId> {
    this.first()
}

fn reader_last(this: &Reader) -> Option<TransId> {
    this.last()
}

fn reader_refresh(this: &Reader) -> Result<(), Error> {
    this.refresh()
}

fn reader_read(this: &Reader, id: TransId) -> Result<Option<Record>, Error> {
    this.read(id)
}

fn reader_scan(this: &Reader, range: impl RangeBounds<TransId>) -> Scan {
    this.scan(range)
}

fn reader_batches(this: &Reader, range: impl RangeBounds<TransId>) -> Batches {
    this.batches(range)
}

fn reader_scan_rev(this: &Reader, range: impl RangeBounds<TransId>) -> ScanRev {
    this.scan_rev(range)
}

fn reader_tail(this: &Reader, count: u64) -> Scan {
    this.tail(count)
}

fn reader_seek_time(this: &Reader, time: SystemTime) -> Result<Option<TransId>, Error> {
    this.seek_time(time)
}

fn reader_follow(this: &Reader, from: TransId) -> Follow {
    this.follow(from)
}

fn reader_consumers(this: &Reader) -> Result<Vec<ConsumerStatus>, Error> {
    this.consumers()
}

fn reader_gaps(this: &Reader) -> Result<Vec<(TransId, TransId)>, Error> {
    this.gaps()
}

fn log_backup(this: &Log, to: impl AsRef<Path>) -> Result<BackedUp, Error> {
    this.backup(to)
}

fn reader_backup(this: &Reader, to: impl AsRef<Path>) -> Result<BackedUp, Error> {
    this.backup(to)
}

fn recordref_to_record(this: &RecordRef<'_>) -> Record {
    this.to_record()
}

fn recordbatch_first(this: &RecordBatch) -> TransId {
    this.first()
}

fn recordbatch_len(this: &RecordBatch) -> usize {
    this.len()
}

fn recordbatch_records(this: &RecordBatch) -> Records<'_> {
    this.records()
}

fn log_open(dir: impl AsRef<Path>, options: Options) -> Result<Log, Error> {
    Log::open(dir, options)
}

fn log_open_on(disk: &Disk, clock: &Clock, options: Options) -> Result<Log, Error> {
    Log::open_on(disk, clock, options)
}

fn log_recovery(this: &Log) -> &Recovery {
    this.recovery()
}

fn log_append(this: &Log, type_no: TypeNo, bytes: &[u8]) -> Result<TransId, Error> {
    this.append(type_no, bytes)
}

fn log_append_at(this: &Log, level: Level, type_no: TypeNo, bytes: &[u8]) -> Result<Ack, Error> {
    this.append_at(level, type_no, bytes)
}

fn log_append_async(this: &Log, type_no: TypeNo, bytes: &[u8]) -> Result<Ticket, Error> {
    this.append_async(type_no, bytes)
}

fn log_append_batch(this: &Log, batch: &Batch<'_>) -> Result<Appended, Error> {
    this.append_batch(batch)
}

fn log_append_batch_async(this: &Log, batch: &Batch<'_>) -> Result<Ticket, Error> {
    this.append_batch_async(batch)
}

fn log_append_if(this: &Log, last: Option<TransId>, type_no: TypeNo, bytes: &[u8]) -> Result<TransId, Error> {
    this.append_if(last, type_no, bytes)
}

fn log_sync(this: &Log) -> Result<Option<TransId>, Error> {
    this.sync()
}

fn log_reader(this: &Log) -> &Reader {
    this.reader()
}

fn log_parameters(this: &Log) -> Parameters {
    this.parameters()
}

fn log_first(this: &Log) -> Option<TransId> {
    this.first()
}

fn log_last(this: &Log) -> Option<TransId> {
    this.last()
}

fn log_read(this: &Log, id: TransId) -> Result<Option<Record>, Error> {
    this.read(id)
}

fn log_scan(this: &Log, range: impl RangeBounds<TransId>) -> Scan {
    this.scan(range)
}

fn log_batches(this: &Log, range: impl RangeBounds<TransId>) -> Batches {
    this.batches(range)
}

fn log_scan_rev(this: &Log, range: impl RangeBounds<TransId>) -> ScanRev {
    this.scan_rev(range)
}

fn log_tail(this: &Log, count: u64) -> Scan {
    this.tail(count)
}

fn log_seek_time(this: &Log, time: SystemTime) -> Result<Option<TransId>, Error> {
    this.seek_time(time)
}

fn log_follow(this: &Log, from: TransId) -> Follow {
    this.follow(from)
}

fn log_consumers(this: &Log) -> Result<Vec<ConsumerStatus>, Error> {
    this.consumers()
}

fn log_consumer(this: &Log, name: &str) -> Result<Consumer, Error> {
    this.consumer(name)
}

fn log_position(this: &Log, name: &str) -> Result<Option<TransId>, Error> {
    this.position(name)
}

fn log_metrics(this: &Log) -> Metrics {
    this.metrics()
}

fn log_failure(this: &Log) -> Option<Error> {
    this.failure()
}

fn log_close(this: Log) -> Result<(), Error> {
    this.close()
}

fn batch_new<'a>() -> Batch<'a> {
    Batch::new()
}

fn batch_push<'a>(this: Batch<'a>, type_no: TypeNo, bytes: &'a [u8]) -> Batch<'a> {
    this.push(type_no, bytes)
}

fn batch_level<'a>(this: Batch<'a>, level: Level) -> Batch<'a> {
    this.level(level)
}

fn batch_expect_last<'a>(this: Batch<'a>, last: Option<TransId>) -> Batch<'a> {
    this.expect_last(last)
}

fn batch_epoch<'a>(this: Batch<'a>, epoch: u64) -> Batch<'a> {
    this.epoch(epoch)
}

fn batch_position<'a>(this: Batch<'a>, name: &str, id: TransId) -> Batch<'a> {
    this.position(name, id)
}

fn level_name(this: Level) -> &'static str {
    this.name()
}

fn log_trim_before(this: &Log, first: TransId) -> Result<Trimmed, Error> {
    this.trim_before(first)
}

fn log_retain(this: &Log, policy: &Retention) -> Result<Trimmed, Error> {
    this.retain(policy)
}

fn log_who_blocks(this: &Log, first: TransId) -> Result<Vec<Blocker>, Error> {
    this.who_blocks(first)
}

fn log_truncate_after(this: &Log, last: Option<TransId>) -> Result<(), Error> {
    this.truncate_after(last)
}

fn log_finalize(this: &Log, id: TransId) -> Result<(), Error> {
    this.finalize(id)
}

fn log_finalized(this: &Log) -> Result<Option<TransId>, Error> {
    this.finalized()
}

fn log_fence(this: &Log, epoch: u64) -> Result<(), Error> {
    this.fence(epoch)
}

fn error_is_transient(this: &Error) -> bool {
    this.is_transient()
}

fn scrubstop_stop(this: &ScrubStop) {
    this.stop()
}

fn log_scrub(this: &Log, scrub: &Scrub) -> Result<Findings, Error> {
    this.scrub(scrub)
}

fn recovery_is_clean(this: &Recovery) -> bool {
    this.is_clean()
}

fn measure(dir: impl AsRef<Path>) -> Result<Report, Error> {
    rtrans::doctor::measure(dir)
}

fn batches_position(this: &Batches) -> Option<TransId> {
    this.position()
}

fn scan_types(this: Scan, types: impl IntoIterator<Item = TypeNo>) -> Scan {
    this.types(types)
}

fn ticket_id(this: &Ticket) -> Option<TransId> {
    this.id()
}

fn ticket_is_done(this: &Ticket) -> bool {
    this.is_done()
}

fn ticket_wait(this: &Ticket) -> Result<Appended, Error> {
    this.wait()
}

fn severity_name(this: Severity) -> &'static str {
    this.name()
}

fn findingkind_name(this: FindingKind) -> &'static str {
    this.name()
}

fn findings_is_sound(this: &Findings) -> bool {
    this.is_sound()
}

fn findings_worst(this: &Findings) -> Option<Severity> {
    this.worst()
}

fn check(dir: impl AsRef<Path>) -> Result<Findings, Error> {
    rtrans::check(dir)
}

fn check_on(disk: &Disk) -> Result<Findings, Error> {
    rtrans::check_on(disk)
}

fn check_watched(
    disk: &Disk,
    watch: &mut dyn FnMut(CheckProgress) -> Result<(), Error>,
) -> Result<Findings, Error> {
    rtrans::check_watched(disk, watch)
}

fn codec_from_number(number: u16) -> Option<Codec> {
    Codec::from_number(number)
}

fn codec_number(this: Codec) -> u16 {
    this.number()
}

fn parameters_format_1() -> Parameters {
    Parameters::format_1()
}

fn parameters_format_2() -> Parameters {
    Parameters::format_2()
}

fn parameters_codec(this: &Parameters) -> Codec {
    this.codec()
}

fn parameters_validate(this: &Parameters) -> Result<(), Error> {
    this.validate()
}

fn import(from_dir: impl AsRef<Path>, to: &Log) -> Result<Imported, Error> {
    rtrans::import(from_dir, to)
}

fn import_from(from: &Reader, to: &Log) -> Result<Imported, Error> {
    rtrans::import_from(from, to)
}

fn resume_import(from: &Reader, to: &Log, after: Option<TransId>) -> Result<Imported, Error> {
    rtrans::resume_import(from, to, after)
}

fn transid_new(number: u64) -> Option<TransId> {
    TransId::new(number)
}

fn transid_get(this: TransId) -> u64 {
    this.get()
}

fn transid_next(this: TransId) -> TransId {
    this.next()
}

fn transid_previous(this: TransId) -> Option<TransId> {
    this.previous()
}

fn transid_after(last: Option<TransId>) -> TransId {
    TransId::after(last)
}

fn fields_of_ack(it: Ack) {
    let Ack { id, reached, .. } = it;
    let _used = (id, reached);
}

fn variants_of_action(it: &Action) -> bool {
    matches!(
        it,
        Action::RestoreParameters(..)
            | Action::RebuildIndex { .. }
            | Action::ForgetPosition { .. }
            | Action::MendPosition { .. }
            | Action::CutTail { .. }
            | Action::GiveUp { .. }
    )
}

fn fields_of_appended(it: Appended) {
    let Appended { first, count, reached, .. } = it;
    let _used = (first, count, reached);
}

fn fields_of_backedup(it: BackedUp) {
    let BackedUp { files, bytes, findings, .. } = it;
    let _used = (files, bytes, findings);
}

fn fields_of_blocker(it: Blocker) {
    let Blocker { consumer, position, records, .. } = it;
    let _used = (consumer, position, records);
}

fn fields_of_checkprogress(it: CheckProgress) {
    let CheckProgress { bytes_done, bytes_all, .. } = it;
    let _used = (bytes_done, bytes_all);
}

fn fields_of_clamped(it: Clamped) {
    let Clamped { name, from, to, .. } = it;
    let _used = (name, from, to);
}

fn variants_of_codec(it: &Codec) -> bool {
    matches!(it, Codec::None | Codec::Zlib | Codec::Lz4 | Codec::Zstd)
}

fn fields_of_consumerstatus(it: ConsumerStatus) {
    let ConsumerStatus { name, position, lag, .. } = it;
    let _used = (name, position, lag);
}

fn variants_of_consumers(it: &Consumers) -> bool {
    matches!(it, Consumers::Protect | Consumers::Ignore)
}

fn fields_of_corruption(it: Corruption) {
    let Corruption { path, offset, ids, what, .. } = it;
    let _used = (path, offset, ids, what);
}

fn variants_of_create(it: &Create) -> bool {
    matches!(it, Create::IfMissing | Create::Never | Create::New)
}

fn variants_of_error(it: &Error) -> bool {
    matches!(
        it,
        Error::Io(..)
            | Error::DiskFull(..)
            | Error::NoHandles(..)
            | Error::Poisoned(..)
            | Error::Locked { .. }
            | Error::NotALog { .. }
            | Error::Exists { .. }
            | Error::BadParameters { .. }
            | Error::Unsupported { .. }
            | Error::Corrupt(..)
            | Error::Trimmed { .. }
            | Error::RolledBack { .. }
            | Error::Finalized { .. }
            | Error::TooLarge { .. }
            | Error::Full { .. }
            | Error::Conflict { .. }
            | Error::Fenced { .. }
            | Error::BadName { .. }
            | Error::BeyondEnd { .. }
            | Error::Closed
    )
}

fn fields_of_finding(it: Finding) {
    let Finding { severity, kind, at, .. } = it;
    let _used = (severity, kind, at);
}

fn variants_of_findingkind(it: &FindingKind) -> bool {
    matches!(
        it,
        FindingKind::Records
            | FindingKind::KnownGap
            | FindingKind::TornTail
            | FindingKind::Index
            | FindingKind::Position
            | FindingKind::Metadata
    )
}

fn fields_of_findings(it: Findings) {
    let Findings { list, ids, records, files, bytes, .. } = it;
    let _used = (list, ids, records, files, bytes);
}

fn fields_of_imported(it: Imported) {
    let Imported { records, found, ids, lost, damaged, .. } = it;
    let _used = (records, found, ids, lost, damaged);
}

fn variants_of_level(it: &Level) -> bool {
    matches!(it, Level::Memory | Level::Os | Level::Disk)
}

fn fields_of_metrics(it: Metrics) {
    let Metrics {
        records,
        bytes,
        appends,
        syncs,
        sync_waiters,
        sync_micros,
        sync_micros_max,
        wake_micros,
        wake_micros_max,
        wakes,
        handed_over,
        scheduling,
        ..
    } = it;
    let _used = (
        records,
        bytes,
        appends,
        syncs,
        sync_waiters,
        sync_micros,
        sync_micros_max,
        wake_micros,
        wake_micros_max,
        wakes,
        handed_over,
        scheduling,
    );
}

fn fields_of_options(it: Options) {
    let Options {
        parameters,
        create,
        level,
        record_bytes_max,
        batch_bytes_max,
        in_flight_bytes_max,
        when_full,
        threads,
        scheduling,
        ..
    } = it;
    let _used = (
        parameters,
        create,
        level,
        record_bytes_max,
        batch_bytes_max,
        in_flight_bytes_max,
        when_full,
        threads,
        scheduling,
    );
}

fn fields_of_parameters(it: Parameters) {
    let Parameters {
        format_version,
        size_per_index,
        index_num_per_file,
        index_file_num_per_dir,
        max_size_data_file,
        data_blk_size,
        need_compress,
        ..
    } = it;
    let _used = (
        format_version,
        size_per_index,
        index_num_per_file,
        index_file_num_per_dir,
        max_size_data_file,
        data_blk_size,
        need_compress,
    );
}

fn fields_of_plan(it: Plan) {
    let Plan { actions, unmendable, .. } = it;
    let _used = (actions, unmendable);
}

fn fields_of_record(it: Record) {
    let Record { id, type_no, appended_at, bytes, .. } = it;
    let _used = (id, type_no, appended_at, bytes);
}

fn fields_of_recordref<'a>(it: RecordRef<'a>) {
    let RecordRef { id, type_no, appended_at, bytes, .. } = it;
    let _used = (id, type_no, appended_at, bytes);
}

fn fields_of_recovery(it: Recovery) {
    let Recovery { torn, damaged, rebuilt, clamped, .. } = it;
    let _used = (torn, damaged, rebuilt, clamped);
}

fn fields_of_repaired(it: Repaired) {
    let Repaired { actions, findings, .. } = it;
    let _used = (actions, findings);
}

fn fields_of_report(it: Report) {
    let Report { path, file_system, overwrite, extend, large, warnings, .. } = it;
    let _used = (path, file_system, overwrite, extend, large, warnings);
}

fn fields_of_retention(it: Retention) {
    let Retention { bytes_max, age_max, records_max, consumers, .. } = it;
    let _used = (bytes_max, age_max, records_max, consumers);
}

fn fields_of_sample(it: Sample) {
    let Sample { p50, p99, min, .. } = it;
    let _used = (p50, p99, min);
}

fn fields_of_scrub(it: Scrub) {
    let Scrub { bytes_per_second_max, stop, .. } = it;
    let _used = (bytes_per_second_max, stop);
}

fn variants_of_severity(it: &Severity) -> bool {
    matches!(it, Severity::Note | Severity::Mendable | Severity::Damage)
}

fn variants_of_threads(it: &Threads) -> bool {
    matches!(it, Threads::Own | Threads::None)
}

fn fields_of_torn(it: Torn) {
    let Torn { path, offset, bytes, .. } = it;
    let _used = (path, offset, bytes);
}

fn fields_of_trimmed(it: Trimmed) {
    let Trimmed { first, records, .. } = it;
    let _used = (first, records);
}

fn variants_of_whenfull(it: &WhenFull) -> bool {
    matches!(it, WhenFull::Wait | WhenFull::Refuse)
}
