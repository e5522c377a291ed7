//! A program against the first released version (commit a97d512), with every public function, type and field.
//! It must compile with each later version.
#![expect(dead_code, unused_imports, clippy::pedantic, reason = "it is there to be compiled")]

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use host::{Clock, Disk};
use rtrans::{Reader, TransId};
use sealer::Checked;
use sealer::ChunkId;
use sealer::Column;
use sealer::ColumnKind;
use sealer::Columns;
use sealer::Compaction;
use sealer::Covered;
use sealer::Created;
use sealer::Cut;
use sealer::Error;
use sealer::FileEntry;
use sealer::FileKind;
use sealer::Finality;
use sealer::Halt;
use sealer::JsonPath;
use sealer::Layout;
use sealer::Line;
use sealer::Manifest;
use sealer::ManifestChain;
use sealer::Numbering;
use sealer::Parent;
use sealer::Pending;
use sealer::Place;
use sealer::Plan;
use sealer::Reading;
use sealer::Retain;
use sealer::SealState;
use sealer::Sealer;
use sealer::Source;
use sealer::Step;
use sealer::Store;
use sealer::Table;
use sealer::Why;

fn columnkind_of_name(name: &str) -> Option<ColumnKind> {
    ColumnKind::of_name(name)
}

fn columnkind_names() -> String {
    ColumnKind::names()
}

fn jsonpath_new(text: &str) -> Option<JsonPath> {
    JsonPath::new(text)
}

fn jsonpath_as_str(this: &JsonPath) -> &str {
    this.as_str()
}

fn manifestchain_open(url: &str) -> Result<ManifestChain, Error> {
    ManifestChain::open(url)
}

fn manifestchain_of(store: &Store) -> ManifestChain {
    ManifestChain::of(store)
}

fn manifestchain_store(this: &ManifestChain) -> &Store {
    this.store()
}

fn manifestchain_next_after(this: &mut ManifestChain, sequence: u64) -> Result<Vec<Manifest>, Error> {
    this.next_after(sequence)
}

fn manifestchain_refresh(this: &mut ManifestChain) -> Result<(), Error> {
    this.refresh()
}

fn manifestchain_manifests(this: &ManifestChain) -> &[Manifest] {
    this.manifests()
}

fn manifestchain_last(this: &ManifestChain) -> Option<&Manifest> {
    this.last()
}

fn manifestchain_head(this: &ManifestChain) -> Option<&Manifest> {
    this.head()
}

fn manifestchain_next_sequence(this: &ManifestChain) -> u64 {
    this.next_sequence()
}

fn manifestchain_live(this: &ManifestChain) -> Vec<&Manifest> {
    this.live()
}

fn reading_new(store: &Store, head: Option<(Plan, Reader)>, blocks: Range<u64>) -> Reading {
    Reading::new(store, head, blocks)
}

fn reading_covered(this: &Reading) -> &Covered {
    this.covered()
}

fn reading_is_done(this: &Reading) -> bool {
    this.is_done()
}

fn reading_next_within(this: &mut Reading, timeout: Duration) -> Result<Option<Line>, Error> {
    this.next_within(timeout)
}

fn pending_add(this: &mut Pending, bytes: usize, appended_at: Option<SystemTime>) {
    this.add(bytes, appended_at)
}

fn cut_is_full(this: &Cut, pending: &Pending) -> bool {
    this.is_full(pending)
}

fn cut_is_due(this: &Cut, pending: &Pending, now: SystemTime) -> bool {
    this.is_due(pending, now)
}

fn cut_due_in(this: &Cut, pending: &Pending, now: SystemTime) -> Option<Duration> {
    this.due_in(pending, now)
}

fn time_text(time: SystemTime) -> String {
    sealer::time_text(time)
}

fn time_of_text(text: &str) -> Option<SystemTime> {
    sealer::time_of_text(text)
}

fn chunkid_of(dataset: &str, first_block: u64, last_block: u64, files: &BTreeMap<&str, [u8; 32]>) -> ChunkId {
    ChunkId::of(dataset, first_block, last_block, files)
}

fn chunkid_to_hex(this: ChunkId) -> String {
    this.to_hex()
}

fn chunkid_short(this: ChunkId) -> String {
    this.short()
}

fn why(plan: &Plan, log: &Reader, store: &Store, clock: &Clock) -> Result<Why, Error> {
    sealer::why(plan, log, store, clock)
}

fn sealer_open(plan: Plan, source: Source) -> Result<Sealer, Error> {
    Sealer::open(plan, source)
}

fn sealer_open_on(plan: Plan, source: Source, store: &Store, clock: &Clock) -> Result<Sealer, Error> {
    Sealer::open_on(plan, source, store, clock)
}

fn sealer_trusting_store(this: Sealer) -> Sealer {
    this.trusting_store()
}

fn sealer_chain(this: &Sealer) -> &ManifestChain {
    this.chain()
}

fn sealer_step(this: &mut Sealer) -> Result<Step, Error> {
    this.step()
}

fn sealer_seal_all(this: &mut Sealer) -> Result<Vec<Manifest>, Error> {
    this.seal_all()
}

fn sealer_wait(this: &Sealer) -> Result<(), Error> {
    this.wait()
}

fn compact(plan: &Plan, store: &Store, compaction: Compaction) -> Result<Vec<Manifest>, Error> {
    sealer::compact(plan, store, compaction)
}

fn error_is_transient(this: &Error) -> bool {
    this.is_transient()
}

fn store_open(url: &str) -> Result<Store, Error> {
    Store::open(url)
}

fn store_open_at(url: &str, endpoint: Option<&str>) -> Result<Store, Error> {
    Store::open_at(url, endpoint)
}

fn store_on_disk(url: &str, disk: &Disk) -> Result<Store, Error> {
    Store::on_disk(url, disk)
}

fn store_of(url: &str, place: Arc<dyn Place>) -> Store {
    Store::of(url, place)
}

fn store_url(this: &Store) -> &str {
    this.url()
}

fn store_place(this: &Store) -> &dyn Place {
    this.place()
}

fn store_check(this: &Store) -> Result<Checked, Error> {
    this.check()
}

fn store_check_beside(this: &Store, others: &[Store]) -> Result<Checked, Error> {
    this.check_beside(others)
}

fn table_takes(this: &Table, type_no: u32) -> bool {
    this.takes(type_no)
}

fn plan_parse(text: &str) -> Result<Plan, Error> {
    Plan::parse(text)
}

fn plan_raw_table(this: &Plan) -> Option<&Table> {
    this.raw_table()
}

fn plan_needs_writer(this: &Plan) -> bool {
    this.needs_writer()
}

fn line_block(this: &Line) -> Option<u64> {
    this.block()
}

fn line_id(this: &Line) -> Option<TransId> {
    this.id()
}

fn manifest_decode(name: &str, bytes: &[u8]) -> Result<Manifest, Error> {
    Manifest::decode(name, bytes)
}

fn manifest_encode(this: &Manifest) -> Vec<u8> {
    this.encode()
}

fn manifest_digest(this: &Manifest) -> String {
    this.digest()
}

fn manifest_object_name(this: &Manifest, file: &str) -> String {
    this.object_name(file)
}

fn manifest_raw_file(this: &Manifest) -> Option<(&str, &FileEntry)> {
    this.raw_file()
}

fn compare_log(chunk: &Manifest, log: &Reader) -> Result<(), Error> {
    sealer::compare_log(chunk, log)
}

fn fields_of_checked(it: Checked) {
    let Checked { races, writers, winners_max, .. } = it;
    let _used = (races, writers, winners_max);
}

fn fields_of_column(it: Column) {
    let Column { name, kind, from, is_optional, .. } = it;
    let _used = (name, kind, from, is_optional);
}

fn variants_of_columnkind(it: &ColumnKind) -> bool {
    matches!(
        it,
        ColumnKind::Bool
            | ColumnKind::I64
            | ColumnKind::U64
            | ColumnKind::F64
            | ColumnKind::Utf8
            | ColumnKind::Json
            | ColumnKind::Binary
            | ColumnKind::Timestamp(..)
    )
}

fn variants_of_columns(it: &Columns) -> bool {
    matches!(it, Columns::Raw | Columns::Typed(..))
}

fn fields_of_compaction(it: Compaction) {
    let Compaction { bytes_max, chunks_min, .. } = it;
    let _used = (bytes_max, chunks_min);
}

fn fields_of_covered(it: Covered) {
    let Covered { first, last, lines, gaps, lost, .. } = it;
    let _used = (first, last, lines, gaps, lost);
}

fn variants_of_created(it: &Created) -> bool {
    matches!(it, Created::Now | Created::Before)
}

fn fields_of_cut(it: Cut) {
    let Cut { records, bytes, age, .. } = it;
    let _used = (records, bytes, age);
}

fn variants_of_error(it: &Error) -> bool {
    matches!(
        it,
        Error::Plan { .. }
            | Error::Store { .. }
            | Error::StoreRefused { .. }
            | Error::Damaged { .. }
            | Error::Halted(..)
            | Error::Log(..)
    )
}

fn fields_of_fileentry(it: FileEntry) {
    let FileEntry { blake3, bytes, kind, rows, sha256, .. } = it;
    let _used = (blake3, bytes, kind, rows, sha256);
}

fn variants_of_filekind(it: &FileKind) -> bool {
    matches!(it, FileKind::Raw | FileKind::Table | FileKind::Rejected)
}

fn variants_of_finality(it: &Finality) -> bool {
    matches!(it, Finality::Lag(..) | Finality::Mark)
}

fn variants_of_halt(it: &Halt) -> bool {
    matches!(
        it,
        Halt::ParentDiffers { .. }
            | Halt::NumberFell { .. }
            | Halt::NumberTooLarge { .. }
            | Halt::LogDiffers { .. }
            | Halt::TrimmedUnsealed { .. }
            | Halt::StoreBehind { .. }
    )
}

fn variants_of_layout(it: &Layout) -> bool {
    matches!(it, Layout::Loghold | Layout::Sqd)
}

fn variants_of_line(it: &Line) -> bool {
    matches!(it, Line::Record { .. } | Line::Row { .. } | Line::RolledBack { .. })
}

fn fields_of_manifest(it: Manifest) {
    let Manifest {
        chunk,
        dataset,
        files,
        first_block,
        first_transid,
        gaps,
        last_block,
        last_hash,
        last_record,
        last_transid,
        path,
        previous,
        replaces,
        sequence,
        version,
        ..
    } = it;
    let _used = (
        chunk,
        dataset,
        files,
        first_block,
        first_transid,
        gaps,
        last_block,
        last_hash,
        last_record,
        last_transid,
        path,
        previous,
        replaces,
        sequence,
        version,
    );
}

fn variants_of_numbering(it: &Numbering) -> bool {
    matches!(it, Numbering::OnePerBlock | Numbering::Fields(..))
}

fn fields_of_parent(it: Parent) {
    let Parent { type_no, hash, parent, .. } = it;
    let _used = (type_no, hash, parent);
}

fn fields_of_pending(it: Pending) {
    let Pending { records, bytes, oldest, .. } = it;
    let _used = (records, bytes, oldest);
}

fn fields_of_plan(it: Plan) {
    let Plan {
        dataset,
        store,
        cut,
        first_block,
        numbering,
        finality,
        parent,
        layout,
        retain,
        consumer,
        tables,
        ..
    } = it;
    let _used =
        (dataset, store, cut, first_block, numbering, finality, parent, layout, retain, consumer, tables);
}

fn variants_of_retain(it: &Retain) -> bool {
    matches!(it, Retain::All | Retain::Unsealed)
}

fn variants_of_sealstate(it: &SealState) -> bool {
    matches!(it, SealState::Ready { .. } | SealState::Waiting | SealState::Halted(..))
}

fn variants_of_source(it: &Source) -> bool {
    matches!(it, Source::Writer(..) | Source::Reader(..))
}

fn variants_of_step(it: &Step) -> bool {
    matches!(it, Step::Sealed(..) | Step::Overtaken | Step::Waiting { .. })
}

fn fields_of_table(it: Table) {
    let Table { type_no, file, columns, .. } = it;
    let _used = (type_no, file, columns);
}

fn fields_of_why(it: Why) {
    let Why { sealed, last, unsealed, pending, state, .. } = it;
    let _used = (sealed, last, unsealed, pending, state);
}
