//! Handlers that exist only for named streams: listing, schema, row preview, pins (type overrides) and removal.
//! Handlers shared with the single log are in [`crate::http::streams::log`].

mod affected;
pub(crate) mod columns;
pub(crate) mod drop_column;
pub(crate) mod erasure;
pub(crate) mod index;
pub(crate) mod log;
pub(crate) mod record_stream;
pub(crate) mod settings;

use api::reports::erasure::ErasingReport;
use api::reports::protocol::NO_ID;
use api::reports::settings::SettingReport;
use api::reports::stream::{ColumnReport, LogReport, PinReport, Removed, StreamReport};
use api::reports::table::{StreamRow, StreamsReport};
use cli::process::secrets::redact_urls;
use schemars::JsonSchema;
use sealer::{Dataset, NewestRows, Pin, Shape};
use serde::{Deserialize, Serialize};
use streams::{CancelPins, ErasureProgress, NamedStream, Remove, RemoveById, Resume, Target, blocking};

use crate::auth::permissions::Scope;
use crate::http::otlp_schema::schema_notes;
use crate::http::response::{Json, Problem};
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::{BoolParam, CountParam, NoParams, is_on};
use crate::http::state::ApiState;
use crate::http::streams::affected::Readers;
use crate::views;

/// Default and maximum number of rows in a preview.
const DEFAULT_ROWS: u64 = 10;
const ROWS_MAX: u64 = 100;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct ShowParams {
    /// Also return the records per minute of the last hour
    last_hour: Option<BoolParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct PreviewParams {
    /// The number of rows to return, at most 100 [default: 10]
    limit: Option<CountParam>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct RowsReport {
    /// Each field of a struct is a column of its own, such as `customer.city`.
    columns: Vec<String>,
    /// The cells of each row as strings, newest row first. Cells are truncated to 200 characters.
    rows: Vec<Vec<Option<String>>>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct RemoveParams {
    /// Return the stream id, without deleting anything
    dry_run: Option<BoolParam>,
    /// Delete the stream only if it has this id, so that a retry cannot delete a new stream with the same name
    id: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Resumed {
    was_paused: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Cancelled {
    /// The paths of the canceled pins.
    cancelled: Vec<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct PinParams {
    /// The column's path in a record, such as price, user.id or items[].price
    column: String,
    /// One of text, json, bool, long, double, decimal(P,S), date, time, `local_time`, date(FORMAT), timestamp(FORMAT),
    /// time in ZONE, fields(FORMAT), and auto, which removes the pin
    #[serde(rename = "type")]
    kind: String,
}

impl ShowParams {
    fn apply(&self, row: &mut StreamRow) {
        if !is_on(self.last_hour.as_ref()) {
            row.last_hour.clear();
        }
    }
}

pub(crate) fn list(call: &RequestContext, params: ShowParams) -> Result<Json<StreamsReport>, Problem> {
    let mut report = call.api.server.streams_report().ok_or_else(Problem::no_streams)?;
    report.streams.retain(|row| call.sender.permissions.allows(Scope::Read, &row.name));
    report.is_partial = !call.sender.permissions.allows_all(Scope::Read);
    report.views = views::visible(call.api.streams(), &call.sender.permissions).unwrap_or_default();
    for row in &mut report.streams {
        params.apply(row);
    }
    Ok(Json(report))
}

pub(crate) async fn show(
    RequestContext { api, stream, sender, .. }: RequestContext,
    params: ShowParams,
) -> Result<Json<StreamReport>, Problem> {
    let name = stream.unwrap_or_default();
    if let Some(similar) = api.streams().name_of_table(&streams::table_of(&name))
        && similar != name
        && sender.permissions.can_see(&similar)
    {
        return Err(streams::Error::from(streams::NoStream::Misspelled(name.clone(), similar.clone())).into());
    }
    report(&api, &name, params).await
}

pub(crate) async fn rows(
    RequestContext { api, stream, .. }: RequestContext,
    PreviewParams { limit }: PreviewParams,
) -> Result<Json<RowsReport>, Problem> {
    let count = match usize::try_from(limit.map_or(DEFAULT_ROWS, |limit| limit.0)) {
        Ok(count) if count as u64 <= ROWS_MAX => count,
        _ => return Err(Problem::invalid(format!("limit is at most {ROWS_MAX}: use SQL for more rows"))),
    };
    // Concurrent row previews are limited, because each occupies a thread and holds a Parquet row group in memory.
    let _permit = api.previews.try_acquire()?;
    let NewestRows { columns, rows, .. } =
        api.streams().get(&stream.unwrap_or_default())?.newest_rows(count).await?;
    Ok(Json(RowsReport { columns, rows }))
}

async fn report(api: &ApiState, name: &str, params: ShowParams) -> Result<Json<StreamReport>, Problem> {
    let streams = api.streams();
    let stream = streams.get(name)?;
    let namespace = streams.node_config().ok_or_else(Problem::no_streams)?.namespace.clone();
    let table = stream.snapshot().await;
    let erasing =
        Some(stream.erasure_progress().await?).filter(|erasing| erasing.in_files + erasing.in_log > 0);
    let Json(mut report) = blocking(move || describe(&stream, &namespace, &table, erasing)).await?;
    params.apply(&mut report.row);
    report.notes.extend(api.server.rejections.messages(name));
    Ok(Json(report))
}

/// Builds the report of a stream. If the table cannot be read, the error becomes a note, and the log's state is still
/// reported.
fn describe(
    stream: &NamedStream,
    namespace: &str,
    table: &Result<Dataset, streams::Error>,
    erasing: Option<ErasureProgress>,
) -> Result<Json<StreamReport>, Problem> {
    let info = stream.info();
    let schema = table.as_ref().ok().and_then(|table| table.shape());
    let columns = schema.map_or_default(Shape::columns);

    let mut notes = Vec::new();
    if let Err(error) = table {
        notes.push(format!("the table cannot be read: {error}"));
    }
    if let Some(schema) = schema {
        for pin in stream.pins_missing_in(schema) {
            notes
                .push(format!("the pin of {pin} is in progress, and no record is sealed until it completes"));
        }
        notes.extend(schema_notes(schema, stream.name()));
        notes.extend(stream.notes_on_formats(schema));
    }
    notes.extend(api::batch_hint::hint(&columns));

    let (guesses, pins): (Vec<_>, Vec<_>) =
        schema.iter().flat_map(|schema| schema.pins()).partition(|pin| pin.is_guess());
    let report = |pin: &Pin| PinReport {
        path: pin.path(),
        kind: pin.unversioned_type_text(),
        version: pin.format_version(),
    };

    let log = LogReport::of(stream, stream.state(usize::MAX)?);
    let dropped_upto = schema.iter().map(|schema| schema.last_incomplete_record()).find(|last| *last > 0);
    Ok(Json(StreamReport {
        row: StreamRow::new(stream, namespace),
        dropped_upto: dropped_upto.map(|last| last.min(log.next - 1)),
        log,
        id: info.id,
        store: redact_urls(&info.store),
        columns: columns.into_iter().map(ColumnReport::from).collect(),
        pins: pins.into_iter().map(report).collect(),
        guesses: guesses.into_iter().map(report).collect(),
        notes,
        expire: info.settings.maintenance.expire.iter().map(ToString::to_string).collect(),
        settings: SettingReport::list(&info.settings),
        erasing: erasing.map(ErasingReport::from),
        affected: Vec::new(),
    }))
}

pub(crate) async fn pin(
    call: RequestContext,
    PinParams { column, kind }: PinParams,
) -> Result<Json<StreamReport>, Problem> {
    let name = stream_name(&call);
    let stored = call.api.streams().get(name).map_or_default(|stream| stream.requested_pins());
    let pin = Pin::newest(&column, &kind, &stored).map_err(Problem::invalid)?;
    let readers = Readers::of(&call);
    let affected = readers.affected_by(&pin).await;
    readers.ensure_no_rule_silenced(&pin, &affected)?;
    call.api.streams().change(Target::Name(name), pin).await?;
    readers.evaluate_rules(&affected);
    let Json(stream) = report(&call.api, name, ShowParams { last_hour: None }).await?;
    Ok(Json(StreamReport { affected, ..stream }))
}

pub(crate) async fn cancel_pins(call: RequestContext, _: NoParams) -> Result<Json<Cancelled>, Problem> {
    let pins = call.api.streams().change(Target::Name(stream_name(&call)), CancelPins).await?;
    Ok(Json(Cancelled { cancelled: pins.iter().map(Pin::path).collect() }))
}

pub(crate) async fn resume(call: RequestContext, _: NoParams) -> Result<Json<Resumed>, Problem> {
    Ok(Json(Resumed {
        was_paused: call.api.streams().change(Target::Name(stream_name(&call)), Resume).await?,
    }))
}

pub(crate) async fn remove(
    call: RequestContext,
    RemoveParams { dry_run, id }: RemoveParams,
) -> Result<Json<Removed>, Problem> {
    let streams = call.api.streams();
    let name = stream_name(&call);
    if is_on(dry_run.as_ref()) {
        let id = streams.get(name)?.info().id.unwrap_or_else(|| NO_ID.to_owned());
        return Ok(Json(Removed { removed: name.to_owned(), id: Some(id) }));
    }
    match id {
        Some(id) => streams.change(Target::Name(name), RemoveById((id != NO_ID).then_some(id))).await?,
        None => streams.change(Target::Name(name), Remove).await?,
    }
    call.api.server.rejections.remove_stream(name);
    Ok(Json(Removed { removed: name.to_owned(), id: None }))
}

fn stream_name(call: &RequestContext) -> &str {
    call.stream.as_deref().unwrap_or_default()
}
