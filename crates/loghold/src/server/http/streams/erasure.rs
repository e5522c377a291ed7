//! Handlers that remove rows from a stream's table: erasure of individual records (for GDPR, for example), and
//! accepting the loss of damaged files.

use quantity::milliseconds;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{AcceptLoss, ERASED_MAX, Erase, ErasureProgress, Target, blocking};

use crate::reports::loss::LossReport;
use crate::server::http::response::{Json, Problem};
use crate::server::http::routing::body;
use crate::server::http::routing::context::RequestContext;
use crate::server::http::routing::parameters::{BoolParam, NoParams, PositionParam, is_on};

/// Size limit of an erasure request's body. Fits `ERASED_MAX` record ids, each with 20 digits and some white space.
const BODY_BYTES_MAX: usize = 32 * ERASED_MAX;

const BEYOND_REACH: [&str; 3] = [
    "backups, old versions in the bucket, replicas of the log and their servers, and what readers have stored",
    "holds and other daemons: they drop their copies by themselves, but only while they run",
    "the names of columns that these records have made",
];

/// Each count is of records whose values may still be in that place.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ErasingReport {
    in_table: u64,
    /// Replaced files of the store, and the daemon's copies of them.
    in_files: u64,
    /// How long these files stay.
    files_stay_ms: Option<u64>,
    in_log: u64,
    /// The consumers that have not passed them yet.
    log_waits_for: Option<String>,
    /// Whether the log keeps them, because the stream has the cleanup-policy compact.
    is_log_kept: bool,
    /// How many other records leave the log with those of this request, because it loses whole files. Their rows stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    others_leaving_log: Option<u64>,
    /// For how many keys of a compacted topic an older value would become the latest. Only a dry run counts them.
    #[serde(skip_serializing_if = "Option::is_none")]
    keys_reverted: Option<u64>,
    /// The last record of the stream, in the answer to a dry run. Ask for it before you choose the numbers, and give it as `as-of`.
    #[serde(skip_serializing_if = "Option::is_none")]
    as_of: Option<String>,
    /// When the daemon opened the stream. If that has changed, an erasure may have been lost with its machine: repeat it with `as-of`.
    opened_ms: u64,
    /// Why the last step has failed. It is tried again.
    failure: Option<String>,
    /// The places where the daemon cannot remove values.
    beyond_reach: Vec<&'static str>,
}

impl From<ErasureProgress> for ErasingReport {
    fn from(erasing: ErasureProgress) -> ErasingReport {
        let ErasureProgress {
            in_table,
            in_files,
            remaining_grace: files_stay_for,
            in_log,
            log_blocked_by: log_waits_for,
            is_log_kept,
            failure,
            opened_ms,
            ..
        } = erasing;
        let files_stay_ms = files_stay_for.map(milliseconds);
        ErasingReport {
            in_table,
            in_files,
            files_stay_ms,
            in_log,
            log_waits_for,
            is_log_kept,
            others_leaving_log: None,
            keys_reverted: None,
            as_of: None,
            opened_ms,
            failure,
            beyond_reach: BEYOND_REACH.into(),
        }
    }
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct EraseParams {
    /// Say what the log would lose, and erase nothing
    dry_run: Option<BoolParam>,
    /// Erase nothing if the numbers up to this record may have gone to other records, as after a take-over
    as_of: Option<PositionParam>,
}

pub(crate) async fn erase(
    call: RequestContext,
    EraseParams { dry_run, as_of }: EraseParams,
) -> Result<Json<ErasingReport>, Problem> {
    let RequestContext { api, headers, body, stream, .. } = call;
    let (body, _reservation) = body::read(&api.body_pool, &headers, body, BODY_BYTES_MAX).await?;
    let invalid_body =
        |error| Problem::invalid(format!("the body is no JSON array of values of _record: {error}"));
    let records: Vec<u64> = serde_json::from_slice(&body).map_err(invalid_body)?;
    if records.len() > ERASED_MAX {
        return Err(Problem::new("too_large", format!("one erasure takes {ERASED_MAX} records at most")));
    }
    let name = stream.unwrap_or_default();
    let stream = api.streams().get(&name);
    let record_ids = records.clone();
    // The log is trimmed by whole data files, so count the unerased records that it would lose together with the erased
    // ones. A failure to count them fails only a dry run: a real erasure proceeds without the count.
    let others_leaving_log: Result<_, Problem> =
        blocking(move || Ok(stream?.other_records_trimmed_by(&record_ids)?)).await;
    let as_of = as_of.map(|at| at.0);
    if is_on(dry_run.as_ref()) {
        let stream = api.streams().get(&name)?;
        let others_leaving_log = others_leaving_log?;
        let erasing = stream.erasure_progress().await?;
        let (position, keys) = blocking(move || {
            Ok::<_, Problem>((stream.last_place(as_of)?, stream.keys_reverted_by(&records)?))
        })
        .await?;
        let as_of = position.map(|position| position.to_string());
        return Ok(Json(ErasingReport {
            others_leaving_log,
            keys_reverted: Some(keys),
            as_of,
            ..erasing.into()
        }));
    }
    let erasing = api.streams().change(Target::Name(&name), Erase(records, as_of)).await?;
    Ok(Json(ErasingReport { others_leaving_log: others_leaving_log.unwrap_or_default(), ..erasing.into() }))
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
