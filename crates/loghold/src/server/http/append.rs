//! The append to a named stream, in Loghold's own API.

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

pub(super) async fn append(call: Call, sending: Sending) -> Result<Created<Appended>, Problem> {
    let (Call { api, headers, body, client, stream, .. }, Sending { type_no, durability, behind, each }) =
        (call, sending);
    let appended = async {
        let (all, key) = (api.streams(), single(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned));
        all.site().ok_or_else(Problem::no_streams)?;
        let (sent, bytes_max) = (Sent::of(&headers), bytes_max(client));
        let (form, mut body, mut share) = match &sent {
            Some(sent) if sent.is_form(&headers) || (sent.is_one_event() && each.is_none()) => {
                let (body, mut share) = Box::pin(intake::unpacked(&api, &headers, body, bytes_max)).await?;
                let (form, body) = Box::pin(of_event(&api, sent, (body, &mut share), bytes_max)).await?;
                (form, body, share)
            }
            _ => intake::records(&api, &headers, body, bytes_max).await?,
        };
        if let Some(Batch(each)) = each {
            body = Box::pin(intake::elements(&api, (form, body, &mut share), each)).await?;
        }
        let mut append =
            Appending { type_no, durability, behind }.of(&api, (form, body, &mut share), key).await?;
        if let Some(sent) = &sent {
            append = Box::pin(enveloped(&api, append, sent, &mut share)).await?;
        }
        let mut appended =
            Appended::from(all.change_holding(To::Name(&stream.unwrap_or_default()), append, share).await?);
        if all.holds_answers() {
            appended.durability = "bucket".into();
        }
        Ok(Created(appended))
    };
    appended.await.map_err(Problem::passing)
}

/// Returns the records of a body whose media type is that of an event, and says nothing about records.
async fn of_event(
    api: &Api,
    sent: &Sent,
    (body, share): (Bytes, &mut Share),
    bytes_max: usize,
) -> Result<(Form, Bytes), Problem> {
    if sent.is_one_event() {
        return Ok((Form::Whole, body));
    }
    let divide = |form: &Bytes, limit| {
        let json = payload(form);
        Ok(Bytes::from(
            ::intake::lines(json.as_deref().unwrap_or(form), ::intake::Format::Json.into(), limit)?
                .into_owned(),
        ))
    };
    Ok((Form::Lines, intake::convert(api, share, body.clone(), 2 * body.len()..bytes_max, divide).await?))
}

async fn enveloped(api: &Api, append: Append, sent: &Sent, share: &mut Share) -> Result<Append, Problem> {
    if append.type_no != 0 {
        return Err(Problem::invalid(
            "a record has either a type or the headers of its event: leave the parameter type out",
        ));
    }
    let envelope = sent.envelope();
    let bytes = append.bytes_in(&envelope)?;
    if bytes > CONVERTED_BYTES_MAX {
        let limit = CONVERTED_BYTES_MAX >> 20;
        return Err(Problem::new(
            "too_large",
            format!("the records have more than {limit} MiB, because each repeats the headers"),
        ));
    }
    api.bodies.grow(share, share.bytes() + 2 * (bytes - append.body.len())).await?;
    Ok(append.enveloped(&envelope)?)
}
