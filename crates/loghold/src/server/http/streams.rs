//! The routes of named streams that the one log of `--log` lacks. The others are in [`super::log`].

use std::sync::Arc;

use schemars::JsonSchema;
use sealer::{Dataset, Pin, Shape, ShapedColumn};
use serde::{Deserialize, Serialize};
use streams::{Erasing, NamedStream, NamedStreams};

use crate::chunk_report::milliseconds;
use crate::protocol::Appended;
use crate::secrets::without_secrets;
use crate::server::http::call::{Call, blocking};
use crate::server::http::headers::{IDEMPOTENCY_KEY, single};
use crate::server::http::intake;
use crate::server::http::log::{Appending, LogReport, bytes_max};
use crate::server::http::parameters::Nothing;
use crate::server::http::reply::{Created, Json, Problem};
use crate::server::http::upkeep::ErasingReport;

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct StreamsReport {
    /// The namespace of their tables.
    namespace: String,
    /// The address of the Iceberg catalog.
    engines: Option<String>,
    /// Whether that catalog asks for one of the daemon's `--keys`.
    needs_key: bool,
    /// The directories of the hold, by which `loghold status` reaches the daemon.
    data_dirs: Vec<String>,
    streams: Vec<StreamRow>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct StreamRow {
    name: String,
    /// Its table, with the namespace.
    table: String,
    /// Null while the store was not read.
    rows: Option<u64>,
    /// The records a second in the last minute.
    rate: f64,
    /// The records that are in the table, but not in the store yet.
    unsealed: u64,
    /// How long the first of them has waited.
    lag_ms: Option<u64>,
    /// The size of its files in the store.
    bytes: u64,
    /// How many chunks these files are in.
    chunks: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct StreamReport {
    #[serde(flatten)]
    row: StreamRow,
    #[serde(flatten)]
    log: LogReport,
    /// The URL of its store.
    store: String,
    columns: Vec<ColumnReport>,
    /// How many values are in no column, but in `_rest` or `_raw`.
    misfits: u64,
    /// Sentences about records and keys that have no column.
    notes: Vec<String>,
    /// The bounds beyond which its rows expire.
    expire: Vec<String>,
    /// Null unless an erasure is waiting.
    erasing: Option<ErasingReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct ColumnReport {
    /// The keys that lead to its values, as a pin names them.
    path: String,
    /// The same with the names that SQL shows.
    name: String,
    #[serde(rename = "type")]
    kind: String,
    /// The record that made it.
    since: u64,
    /// The record whose fraction made a double of a long.
    widened_at: Option<u64>,
    is_pinned: bool,
    /// Whether another key had its name first.
    is_renamed: bool,
    /// How many of its values are in `_rest`, and not in its cells.
    misfits: u64,
    first_misfit: Option<u64>,
    /// How many cells show another form than the record had, which is in `_exact`.
    conversions: u64,
    /// The type of the pin that would take all misfits.
    mend: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Removed {
    removed: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Pinning {
    /// The keys that lead to the column, such as price, user.id or items[].price
    column: String,
    /// One of text, json, bool, long, double, decimal(P,S), date, time and `local_time`
    #[serde(rename = "type")]
    kind: String,
}

impl StreamRow {
    fn of(named: &NamedStream, namespace: &str) -> StreamRow {
        let figures = named.figures();
        StreamRow {
            name: named.name().to_owned(),
            table: format!("{namespace}.{}", named.table()),
            rows: figures.rows,
            rate: figures.rate,
            unsealed: figures.unsealed,
            lag_ms: figures.waits.map(milliseconds),
            bytes: figures.bytes,
            chunks: figures.chunks,
        }
    }
}

impl From<ShapedColumn> for ColumnReport {
    fn from(column: ShapedColumn) -> ColumnReport {
        let ShapedColumn {
            path,
            name,
            since,
            widened_at,
            is_pinned,
            is_renamed,
            misfits,
            first_misfit,
            conversions,
            ..
        } = column;
        let (kind, mend) = (column.kind.to_string(), column.mend.map(|kind| kind.to_string()));
        ColumnReport {
            path,
            name,
            kind,
            since,
            widened_at,
            is_pinned,
            is_renamed,
            misfits,
            first_misfit,
            conversions,
            mend,
        }
    }
}

pub(super) fn list(call: &Call, _: Nothing) -> Result<Json<StreamsReport>, Problem> {
    let (all, scheme) = (call.api.named()?, call.now.chosen.scheme());
    let namespace = all.site().namespace.clone();
    let streams = all.all().iter().map(|named| StreamRow::of(named, &namespace)).collect();
    let engines = call.now.engines.address.map(|address| format!("{scheme}://{address}"));
    let data_dirs = call.now.chosen.settings.data_dirs().iter().flat_map(std::path::absolute);
    let data_dirs = data_dirs.map(|dir| dir.display().to_string()).collect();
    let needs_key = call.now.chosen.arguments.keys.is_some();
    Ok(Json(StreamsReport { namespace, engines, needs_key, data_dirs, streams }))
}

pub(super) async fn show(Call { api, stream, .. }: Call, _: Nothing) -> Result<Json<StreamReport>, Problem> {
    report(api.named()?, api.named()?.get(&stream.unwrap_or_default())?).await
}

async fn report(all: &NamedStreams, named: Arc<NamedStream>) -> Result<Json<StreamReport>, Problem> {
    let (namespace, table) = (all.site().namespace.clone(), named.snapshot().await);
    let erasing =
        Some(all.erasing(named.name()).await?).filter(|erasing| erasing.in_files + erasing.in_log > 0);
    blocking(move || describe(&named, &namespace, &table, erasing)).await
}

/// The log can be shown whatever the store does.
fn describe(
    named: &NamedStream,
    namespace: &str,
    table: &Result<Dataset, streams::Error>,
    erasing: Option<Erasing>,
) -> Result<Json<StreamReport>, Problem> {
    let stream = named.stream();
    let shape = table.as_ref().ok().and_then(|table| table.shape());
    let failure = table.as_ref().err().map(|error| format!("the table cannot be read: {error}"));
    Ok(Json(StreamReport {
        row: StreamRow::of(named, namespace),
        log: LogReport::of(stream, stream.state(usize::MAX)?),
        store: without_secrets(named.store_url()),
        columns: shape.into_iter().flat_map(Shape::columns).map(ColumnReport::from).collect(),
        misfits: shape.map_or(0, Shape::misfits),
        notes: failure.into_iter().chain(shape.into_iter().flat_map(Shape::notes)).collect(),
        expire: named.upkeep().expire.iter().map(ToString::to_string).collect(),
        erasing: erasing.map(ErasingReport::from),
    }))
}

pub(super) async fn append(call: Call, appending: Appending) -> Result<Created<Appended>, Problem> {
    let Call { api, headers, body, client, stream, .. } = call;
    let appended = async {
        let (all, key) = (api.named()?, single(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned));
        let (form, body, mut share) = intake::records(&api, &headers, body, bytes_max(client)).await?;
        let append = appending.of(&api, (form, body, &mut share), key).await?;
        Ok(Created(all.append(&stream.unwrap_or_default(), append).await?.into()))
    };
    appended.await.map_err(Problem::passing)
}

pub(super) async fn pin(
    call: Call,
    Pinning { column, kind }: Pinning,
) -> Result<Json<StreamReport>, Problem> {
    let (all, pin) = (call.api.named()?.clone(), Pin::new(&column, &kind).map_err(Problem::invalid)?);
    let named = all.pin(name_in(&call), pin).await?;
    report(&all, named).await
}

pub(super) async fn remove(call: Call, _: Nothing) -> Result<Json<Removed>, Problem> {
    call.api.named()?.remove(name_in(&call)).await?;
    Ok(Json(Removed { removed: name_in(&call).to_owned() }))
}

fn name_in(call: &Call) -> &str {
    call.stream.as_deref().unwrap_or_default()
}
