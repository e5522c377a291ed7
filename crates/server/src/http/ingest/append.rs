//! `POST /v1/streams/{stream}/records`: appends to a named stream through Loghold's native API.

use api::reports::protocol::Appended;
use api::reports::sources::{SOURCES_HEADER, parse_parts};
use budget::Reservation;
use bytes::Bytes;
use schemars::JsonSchema;
use serde::Deserialize;
use streams::{Append, BodyFormat, TABLE_ONLY, Target};

use crate::http::ingest::acknowledgement::Acknowledgement;
use crate::http::ingest::append_wait::AppendWait;
use crate::http::ingest::csv;
use crate::http::ingest::event_headers::{EventHeaders, form_payload};
use crate::http::response::Problem;
use crate::http::routing::context::RequestContext;
use crate::http::routing::headers::{IDEMPOTENCY_KEY, parse_header, single_header};
use crate::http::routing::intake;
use crate::http::routing::intake::CONVERTED_BYTES_MAX;
use crate::http::routing::parameters::{
    BoolParam, DurabilityParam, EachParam, RecordParam, RecordTypeParam, SuccessStatusParam, is_on,
};
use crate::http::state::ApiState;
use crate::http::streams::log::{LogAppendParams, body_bytes_max};

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct AppendParams {
    /// The type of the records
    #[serde(rename = "type")]
    type_no: Option<RecordTypeParam>,
    /// What the records survive once acknowledged: a power failure with `disk` (the default), a process crash with
    /// `os`; `memory` is an alias of `os`
    durability: Option<DurabilityParam>,
    /// Append only if this is the last record, even a trimmed one, by id or `at`; 0 means that the log has never had a
    /// record
    behind: Option<RecordParam>,
    /// Append one record per element of the array at this path, such as Records, data.items or `streams[].values`
    each: Option<EachParam>,
    /// Store the records in the table, and give them to no consumer
    #[serde(rename = "table-only")]
    table_only: Option<BoolParam>,
    /// The success status code, for clients that treat 201 as an error; 204 has no body
    status: Option<SuccessStatusParam>,
}

pub(crate) async fn append(call: RequestContext, params: AppendParams) -> Result<Acknowledgement, Problem> {
    // `{ call }` moves the request context, so that its unused fields are dropped now. Otherwise a slow upload would
    // keep the server state from before a configuration reload alive.
    let RequestContext { api, headers, body, client, stream, .. } = { call };
    let AppendParams { type_no, durability, behind, each, table_only, status } = params;
    let appended = async {
        let streams = api.streams();
        let key = single_header(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
        let sources = parse_header(&headers, SOURCES_HEADER, parse_parts)?.unwrap_or_default();
        streams.node_config().ok_or_else(Problem::no_streams)?;

        let event_headers = EventHeaders::extract(&headers);
        let bytes_max = body_bytes_max(client);
        let mut notes = Vec::new();
        let (form, mut body, mut reservation) = match &event_headers {
            Some(event)
                if event.is_github_form(&headers) || (event.is_binary_cloud_event() && each.is_none()) =>
            {
                let (body, mut reservation) =
                    Box::pin(intake::read_decompressed(&api.body_pool, &headers, body, bytes_max)).await?;
                let (form, body) =
                    Box::pin(event_records(&api, event, body, &mut reservation, bytes_max)).await?;
                (form, body, reservation)
            }
            _ if let Some(declared) = csv::declared_format(&headers).filter(|_| each.is_none()) => {
                let name = stream.as_deref().unwrap_or_default();
                let csv =
                    Box::pin(csv::read_records(&api, name, &headers, body, declared, bytes_max)).await?;
                notes = csv.notes;
                (BodyFormat::Lines, csv.lines, csv.reservation)
            }
            _ => intake::read_records(&api, &headers, body, bytes_max).await?,
        };
        let token = api.server.credentials.tokens.as_ref().and_then(|tokens| tokens.token_in(&headers));
        if let Some(EachParam(each)) = each {
            let each = each.omitting(token.as_deref().map(str::to_owned));
            body = Box::pin(intake::unnest(&api, form, body, &mut reservation, each)).await?;
        }
        if let Some(token) = token {
            intake::ensure_no_token(form, &body, &token)?;
        }

        let mut append = LogAppendParams { type_no, durability, behind }
            .reserve_and_build(&api, form, body, &mut reservation, key)
            .await?;
        if is_on(table_only.as_ref()) {
            if append.type_no != 0 || event_headers.is_some() {
                return Err(Problem::invalid(
                    "records that are only for the table have no type and no event headers",
                ));
            }
            append.type_no = TABLE_ONLY.0;
        }
        if let Some(event) = &event_headers {
            append = Box::pin(wrap_in_envelope(&api, append, event, &mut reservation)).await?;
        }
        let name = stream.unwrap_or_default();
        append.sources = sources;

        let wait = AppendWait::new(&api);
        let mut appended = Appended::from(
            streams.change_with_backoff(Target::Name(&name), append, reservation, &wait).await?,
        );
        appended.notes = notes;
        if streams.acks_from_bucket() {
            appended.durability = "bucket".into();
        }
        Ok(Acknowledgement::new(appended, status, &headers))
    };
    appended.await.map_err(Problem::into_retryable)
}

/// Extracts the records from a binary `CloudEvent` or a GitHub webhook form. For these requests, `Content-Type`
/// describes the event and not how records are delimited.
async fn event_records(
    api: &ApiState,
    event: &EventHeaders,
    body: Bytes,
    reservation: &mut Reservation,
    bytes_max: usize,
) -> Result<(BodyFormat, Bytes), Problem> {
    if event.is_binary_cloud_event() {
        return Ok((BodyFormat::Whole, body));
    }
    let split = |form: &Bytes, limit| {
        let json = form_payload(form);
        let lines = ::intake::lines(json.as_deref().unwrap_or(form), ::intake::Format::Json.into(), limit)?;
        Ok(Bytes::from(lines.into_owned()))
    };
    let lines =
        intake::convert(&api.body_pool, reservation, body.clone(), 2 * body.len()..bytes_max, split).await?;
    Ok((BodyFormat::Lines, lines))
}

/// Wraps each record in an envelope with the event's headers, after reserving the additional memory.
async fn wrap_in_envelope(
    api: &ApiState,
    append: Append,
    event: &EventHeaders,
    reservation: &mut Reservation,
) -> Result<Append, Problem> {
    if append.type_no != 0 {
        return Err(Problem::invalid(
            "a record cannot have both a type and event headers: omit the parameter type",
        ));
    }
    let envelope = event.envelope();
    let bytes = append.enveloped_len(&envelope)?;
    if bytes > CONVERTED_BYTES_MAX {
        let limit = CONVERTED_BYTES_MAX >> 20;
        return Err(Problem::new(
            "too_large",
            format!("the records exceed {limit} MiB, because each one repeats the headers"),
        ));
    }
    api.body_pool.grow(reservation, reservation.bytes() + 2 * (bytes - append.body.len())).await?;
    Ok(append.enveloped(&envelope)?)
}
