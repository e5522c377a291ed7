//! Handlers that remove rows from a stream's table: erasure of individual records (for GDPR, for example), and
//! accepting the loss of damaged files.

use api::reports::loss::LossReport;
use quantity::milliseconds;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{AcceptLoss, ERASED_MAX, Erase, ErasureProgress, Target, blocking};

use crate::http::response::{Json, Problem};
use crate::http::routing::body;
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::{BoolParam, NoParams, PositionParam, is_on};

/// Size limit of an erasure request's body. Fits `ERASED_MAX` record ids, each with 20 digits and some white space.
const BODY_BYTES_MAX: usize = 32 * ERASED_MAX;

const BEYOND_REACH: [&str; 3] = [
    "backups, old versions in the bucket, logs in set-aside/, replicas of the log and their servers, and what readers \
     have stored",
    "local chunk stores and other servers, which delete their copies automatically, but only while running",
    "the names of columns that these records created",
];

/// The progress of erasures. Each count is the number of records whose values may still exist in that place.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ErasingReport {
    in_table: u64,
    /// Replaced files in the store, and the server's cached copies of them.
    in_files: u64,
    /// The time until these files are deleted.
    files_stay_ms: Option<u64>,
    in_log: u64,
    /// The consumers that have not read past the records yet.
    log_waits_for: Option<String>,
    /// Whether the log keeps them, because the stream has the cleanup-policy compact.
    is_log_kept: bool,
    /// The number of other records that are deleted from the log with these, because it deletes whole files. Their rows
    /// remain.
    #[serde(skip_serializing_if = "Option::is_none")]
    others_leaving_log: Option<u64>,
    /// The number of keys that would revert to an older value. Counted only in a dry run, and if the table is readable.
    #[serde(skip_serializing_if = "Option::is_none")]
    keys_reverted: Option<u64>,
    /// The stream's last record, returned by a dry run. Request it before selecting the records, and pass it as
    /// `as-of`.
    #[serde(skip_serializing_if = "Option::is_none")]
    as_of: Option<String>,
    /// When the server opened the stream. If this changes, an erasure may have been lost in a failover: retry it with
    /// `as-of`.
    opened_ms: u64,
    /// Why the last step failed. The step is retried automatically.
    failure: Option<String>,
    /// The places where the server cannot remove values.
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
    /// Report what would be deleted from the log, without erasing anything
    dry_run: Option<BoolParam>,
    /// Fail if the record numbers up to this one may have been reused, such as after a failover
    as_of: Option<PositionParam>,
}

pub(crate) async fn erase(
    call: RequestContext,
    EraseParams { dry_run, as_of }: EraseParams,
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
        // The command makes a dry run before each erasure, which an unreadable table must not prevent.
        let keys = stream.keys_reverted_by(records).await;
        if let Err(error) = &keys {
            tracing::warn!(stream = name, %error, "cannot check whether an erasure reverts keys");
        }
        let position = blocking(move || Ok::<_, Problem>(stream.last_place(as_of)?)).await?;
        let as_of = position.map(|position| position.to_string());
        return Ok(Json(ErasingReport {
            others_leaving_log,
            keys_reverted: keys.ok(),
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
