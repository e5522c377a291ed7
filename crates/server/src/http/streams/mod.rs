//! Handlers that exist only for named streams: listing, schema, row preview, pins (type overrides) and removal.
//! Handlers shared with the single log are in [`crate::http::streams::log`].

mod affected;
pub(crate) mod batch_hint;
pub(crate) mod columns;
pub(crate) mod drop_column;
pub(crate) mod erasure;
pub(crate) mod index;
pub(crate) mod log;
pub(crate) mod record_stream;
pub(crate) mod settings;

use api::reports::alerts::AffectedQuery;
use api::reports::protocol::NO_ID;
use api::reports::settings::SettingReport;
use api::reports::table::{StreamRow, StreamsReport};
use cli::process::secrets::redact_urls;
use schemars::JsonSchema;
use sealer::{Dataset, Kind, NewestRows, Pin, Shape, ShapedColumn};
use serde::{Deserialize, Serialize};
use streams::{CancelPins, ErasureProgress, NamedStream, Remove, RemoveById, Resume, Target, blocking};

use crate::auth::permissions::Scope;
use crate::http::otlp_schema::schema_notes;
use crate::http::response::{Json, Problem};
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::{BoolParam, CountParam, NoParams, is_on};
use crate::http::state::ApiState;
use crate::http::streams::affected::Readers;
use crate::http::streams::erasure::ErasingReport;
use crate::http::streams::log::LogReport;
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

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct StreamReport {
    #[serde(flatten)]
    row: StreamRow,
    #[serde(flatten)]
    log: LogReport,
    /// An id that no other stream has had, whatever its name. Null after an upgrade until the store first responds.
    id: Option<String>,
    /// The URL of its store.
    store: String,
    columns: Vec<ColumnReport>,
    /// The table's pins (type overrides).
    pins: Vec<PinReport>,
    /// The types that producers have declared. They may widen, and `auto` is left to the first value.
    guesses: Vec<PinReport>,
    /// Notes about records and keys that have no column, and about rejected appends.
    notes: Vec<String>,
    /// The table retention (TTL) limits.
    expire: Vec<String>,
    settings: Vec<SettingReport>,
    /// Null unless an erasure is pending.
    erasing: Option<ErasingReport>,
    /// In the response to a pin, the alert rules and views whose result it has changed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    affected: Vec<AffectedQuery>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PinReport {
    path: String,
    /// Its type with the format, such as `fields(logfmt)`, or `dropped`.
    #[serde(rename = "type")]
    kind: String,
    /// The version of a pattern or of `syslog`.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u32>,
}

/// How the dates or timestamps of a column were written, unless `_exact` has them.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SentAs {
    /// A format for `strftime`.
    format: String,
    /// How far their time zone is ahead of UTC.
    offset_minutes: i64,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ColumnReport {
    /// The column's path in a record, as used by a pin.
    path: String,
    /// The column's name in SQL.
    name: String,
    #[serde(rename = "type")]
    kind: String,
    /// The record that created the column.
    since: u64,
    /// The record whose fractional value widened the column from long to double.
    widened_at: Option<u64>,
    is_pinned: bool,
    /// Whether the column was renamed because another key already had its name.
    is_renamed: bool,
    /// The number of values that are stored in `_rest` instead of the column.
    misfits: u64,
    first_misfit: Option<u64>,
    /// The number of cells that were converted; their original form is in `_exact`.
    conversions: u64,
    /// A pin type that would fit all misfits.
    mend: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_as: Option<SentAs>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Removed {
    removed: String,
    /// The stream id, returned by a dry run.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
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

impl From<ShapedColumn> for ColumnReport {
    fn from(column: ShapedColumn) -> ColumnReport {
        let advised_type = advised_pin(&column).map(|kind| kind.to_string());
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
        let kind = column.kind.to_string();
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
            mend: advised_type,
            sent_as: column.sent_as.map(|(format, offset_minutes)| SentAs { format, offset_minutes }),
        }
    }
}

/// The schema knows a type that takes the misfits. A pin also rewrites the other cells, so text takes the place of a type
/// that may not hold those.
fn advised_pin(column: &ShapedColumn) -> Option<Kind> {
    let fitting = column.mend?;
    let is_narrower = match (column.kind, fitting) {
        (Kind::Decimal(digits, scale), Kind::Decimal(new_digits, new_scale)) => {
            new_scale < scale || new_digits - new_scale < digits - scale
        }
        // A converted cell may have been a string.
        (Kind::Time, Kind::Long | Kind::Double) => column.conversions > 0,
        _ => false,
    };
    Some(if is_narrower { Kind::Text } else { fitting })
}

pub(crate) fn list(call: &RequestContext, params: ShowParams) -> Result<Json<StreamsReport>, Problem> {
    let mut report = call.api.server.streams_report().ok_or_else(Problem::no_streams)?;
    report.streams.retain(|row| call.sender.permissions.allows(Scope::Read, &row.name));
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
    notes.extend(batch_hint::hint(&columns));

    let (guesses, pins): (Vec<_>, Vec<_>) =
        schema.iter().flat_map(|schema| schema.pins()).partition(|pin| pin.is_guess());
    let report = |pin: &Pin| PinReport {
        path: pin.path(),
        kind: pin.unversioned_type_text(),
        version: pin.format_version(),
    };

    Ok(Json(StreamReport {
        row: StreamRow::new(stream, namespace),
        log: LogReport::of(stream, stream.state(usize::MAX)?),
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
