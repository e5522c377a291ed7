//! `POST /v1/streams/{stream}/records`: appends to a named stream through Loghold's native API.

use budget::Share;
use bytes::Bytes;
use schemars::JsonSchema;
use serde::Deserialize;
use streams::{Append, Form, To};

use crate::reports::protocol::Appended;
use crate::server::http::api::Api;
use crate::server::http::call::Call;
use crate::server::http::envelope::{Sent, payload};
use crate::server::http::headers::{IDEMPOTENCY_KEY, single};
use crate::server::http::intake::{self, CONVERTED_BYTES_MAX};
use crate::server::http::log::{Appending, bytes_max};
use crate::server::http::parameters::{Batch, Record, Safety, TypeNo};
use crate::server::http::reply::{Created, Problem};

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Sending {
    /// The type of the records
    #[serde(rename = "type")]
    type_no: Option<TypeNo>,
    /// Answer when the records are safe: `disk` from a power cut (the default), `os` from the end of the program; `memory` means `os`
    durability: Option<Safety>,
    /// Append only if this is the last record, given by its id or its `at`, even if it was trimmed; 0: if there has been none
    behind: Option<Record>,
    /// Make a record of each element of the array at this path, such as Records or data.items
    each: Option<Batch>,
}

pub(super) async fn append(call: Call, params: Sending) -> Result<Created<Appended>, Problem> {
    let Call { api, headers, body, client, stream, .. } = call;
    let Sending { type_no, durability, behind, each } = params;
    let appended = async {
        let streams = api.streams();
        let key = single(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
        streams.site().ok_or_else(Problem::no_streams)?;
        let event_headers = Sent::of(&headers);
        let bytes_max = bytes_max(client);
        let (form, mut body, mut reservation) = match &event_headers {
            Some(event) if event.is_form(&headers) || (event.is_one_event() && each.is_none()) => {
                let (body, mut reservation) =
                    Box::pin(intake::unpacked(&api, &headers, body, bytes_max)).await?;
                let (form, body) = Box::pin(of_event(&api, event, body, &mut reservation, bytes_max)).await?;
                (form, body, reservation)
            }
            _ => intake::records(&api, &headers, body, bytes_max).await?,
        };
        if let Some(Batch(each)) = each {
            body = Box::pin(intake::elements(&api, form, body, &mut reservation, each)).await?;
        }
        let mut append =
            Appending { type_no, durability, behind }.of(&api, form, body, &mut reservation, key).await?;
        if let Some(event) = &event_headers {
            append = Box::pin(enveloped(&api, append, event, &mut reservation)).await?;
        }
        let name = stream.unwrap_or_default();
        let mut appended =
            Appended::from(streams.change_holding(To::Name(&name), append, reservation).await?);
        if streams.holds_answers() {
            appended.durability = "bucket".into();
        }
        Ok(Created(appended))
    };
    appended.await.map_err(Problem::passing)
}

/// Extracts the records from a binary `CloudEvent` or a GitHub webhook form. For these requests, `Content-Type`
/// describes the event and not how records are delimited.
async fn of_event(
    api: &Api,
    event: &Sent,
    body: Bytes,
    reservation: &mut Share,
    bytes_max: usize,
) -> Result<(Form, Bytes), Problem> {
    if event.is_one_event() {
        return Ok((Form::Whole, body));
    }
    let split = |form: &Bytes, limit| {
        let json = payload(form);
        let lines = ::intake::lines(json.as_deref().unwrap_or(form), ::intake::Format::Json.into(), limit)?;
        Ok(Bytes::from(lines.into_owned()))
    };
    let lines = intake::convert(api, reservation, body.clone(), 2 * body.len()..bytes_max, split).await?;
    Ok((Form::Lines, lines))
}

/// Wraps each record in an envelope with the event's headers, after reserving the additional memory.
async fn enveloped(
    api: &Api,
    append: Append,
    event: &Sent,
    reservation: &mut Share,
) -> Result<Append, Problem> {
    if append.type_no != 0 {
        return Err(Problem::invalid(
            "a record has either a type or the headers of its event: leave the parameter type out",
        ));
    }
    let envelope = event.envelope();
    let bytes = append.bytes_in(&envelope)?;
    if bytes > CONVERTED_BYTES_MAX {
        let limit = CONVERTED_BYTES_MAX >> 20;
        return Err(Problem::new(
            "too_large",
            format!("the records have more than {limit} MiB, because each repeats the headers"),
        ));
    }
    api.bodies.grow(reservation, reservation.bytes() + 2 * (bytes - append.body.len())).await?;
    Ok(append.enveloped(&envelope)?)
}
