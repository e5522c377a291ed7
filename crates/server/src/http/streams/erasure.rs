//! Handlers that remove rows from a stream's table: erasure of individual records (for GDPR, for example), and
//! accepting the loss of damaged files.

use api::reports::erasure::{ErasingReport, REVERTED_KEYS_HINT, reverted_keys};
use api::reports::loss::LossReport;
use schemars::JsonSchema;
use serde::Deserialize;
use streams::{AcceptLoss, ERASED_MAX, Erase, NamedStream, ScrubLog, Target, blocking};

use crate::http::response::{Json, Problem};
use crate::http::routing::body;
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::{BoolParam, CountParam, NoParams, PositionParam, is_on};

/// Size limit of an erasure request's body. Fits `ERASED_MAX` record ids, each with 20 digits and some white space.
const BODY_BYTES_MAX: usize = 32 * ERASED_MAX;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct EraseParams {
    /// Check the erasure, without erasing anything
    dry_run: Option<BoolParam>,
    /// Fail if the record numbers up to this one may have been reused, such as after a failover
    as_of: Option<PositionParam>,
    /// Also delete the bytes of trimmed and table-only records from the log's files, up to the one with this record
    scrub_upto: Option<CountParam>,
}

pub(crate) async fn erase(
    call: RequestContext,
    EraseParams { dry_run, as_of, scrub_upto }: EraseParams,
) -> Result<Json<ErasingReport>, Problem> {
    let RequestContext { api, headers, body, stream, .. } = call;
    let (body, _reservation) = body::read(&api.body_pool, &headers, body, BODY_BYTES_MAX).await?;
    let invalid_body =
        |error| Problem::invalid(format!("the body is not a JSON array of _record values: {error}"));
    let records: Vec<u64> = serde_json::from_slice(&body).map_err(invalid_body)?;
    if records.len() > ERASED_MAX {
        return Err(Problem::new(
            "too_large",
            format!("an erasure may contain at most {ERASED_MAX} records"),
        ));
    }

    let name = stream.unwrap_or_default();
    let as_of = as_of.map(|at| at.0);
    if is_on(dry_run.as_ref()) {
        let stream = api.streams().get(&name)?;
        let erasing = stream.erasure_progress().await?;
        let keys_reverted = keys_reverted_by(&stream, records).await;
        let position = blocking(move || Ok::<_, Problem>(stream.last_place(as_of)?)).await?;
        let as_of = position.map(|position| position.to_string());
        return Ok(Json(ErasingReport { keys_reverted, as_of, ..erasing.into() }));
    }

    if let Ok(stream) = api.streams().get(&name)
        && let Some(keys @ 1..) = keys_reverted_by(&stream, records.clone()).await
    {
        return Err(Problem::invalid(reverted_keys(&name, keys)).hint(REVERTED_KEYS_HINT));
    }
    if let Some(last) = scrub_upto {
        api.streams().change(Target::Name(&name), ScrubLog(last.0)).await?;
    }
    let erasing = api.streams().change(Target::Name(&name), Erase(records, as_of)).await?;
    Ok(Json(erasing.into()))
}

/// Returns `None` if the table cannot be read, which must not prevent an erasure.
async fn keys_reverted_by(stream: &NamedStream, records: Vec<u64>) -> Option<u64> {
    let warn = |error: &streams::Error| tracing::warn!(stream = stream.name(), %error, "cannot check whether an erasure reverts keys");
    stream.keys_reverted_by(records).await.inspect_err(warn).ok()
}

pub(crate) async fn erasures(
    RequestContext { api, stream, .. }: RequestContext,
    _: NoParams,
) -> Result<Json<ErasingReport>, Problem> {
    let stream = api.streams().get(&stream.unwrap_or_default())?;
    Ok(Json(stream.erasure_progress().await?.into()))
}

pub(crate) async fn loss(
    RequestContext { api, stream, .. }: RequestContext,
    _: NoParams,
) -> Result<Json<LossReport>, Problem> {
    let stream = api.streams().get(&stream.unwrap_or_default())?;
    Ok(Json(LossReport::from_stream(stream.losses().await?)))
}

pub(crate) async fn accept_loss(
    RequestContext { api, stream, .. }: RequestContext,
    _: NoParams,
) -> Result<Json<LossReport>, Problem> {
    let losses = api.streams().change(Target::Name(&stream.unwrap_or_default()), AcceptLoss).await?;
    Ok(Json(LossReport::from_stream(losses).into_accepted()))
}
