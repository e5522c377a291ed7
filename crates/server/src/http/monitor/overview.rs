//! Handlers for server-wide state: status, overview, history, sealer progress and events. The JSON field names are a
//! stable API.

use std::sync::Arc;
use std::time::Duration;

use api::chunk_operations::bundle::Bundle;
use api::chunk_operations::lease::LeaseReport;
use api::chunk_operations::status::StatusReport;
use api::health::ServerComponents;
use api::health::condition::HealthCondition;
use api::plans::progress::{SealProgressReport, seal_progress};
use api::reports::alerts::AlertRuleReport;
use api::reports::stream::LogReport;
use api::reports::table::PlannedTable;
use axum::body::Body;
use cli::process::exit::{CommandError, CommandResult};
use cli::process::stop_signal::wait_closed;
use futures_util::StreamExt;
use futures_util::stream::{select, unfold};
use host::locked;
use hyper::Response;
use s3_endpoint::Endpoint;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use streams::{Output, blocking};

use crate::auth::permissions::{Permissions, Scope};
use crate::chunks::jobs::{JobReport, redact_command_line};
use crate::http::OVERVIEW_INTERVAL;
use crate::http::response::unbounded::unbounded_response;
use crate::http::response::{EVENT_STREAM, Json, Problem};
use crate::http::routing::context::RequestContext;
use crate::http::routing::headers::{LAST_EVENT_ID, parse_header};
use crate::http::routing::parameters::{BoolParam, NoParams, is_on};
use crate::http::state::events::{EventId, encode_event};
use crate::http::state::history::{History, Sample};
use crate::http::state::{ApiState, unix_ms};

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Sealing {
    /// One entry for each sealer that runs inside `serve`: those of plans, and then those of named streams.
    sealing: Vec<SealingOf>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct SealingOf {
    /// The sealer's stream; absent for the sealer of a plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<String>,
    state: Option<SealProgressReport>,
    /// Why the state is not known.
    problem: Option<String>,
}

/// The data that the web UI shows. The fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Overview {
    version: &'static str,
    /// When the server started.
    began_unix_ms: u64,
    unix_ms: u64,
    status: StatusReport,
    /// Whether the server has named streams. `/v1/streams` lists them.
    has_streams: bool,
    /// The tables that plans define for logs.
    tables: Vec<PlannedTable>,
    /// The catalog and S3 address.
    engines: Option<String>,
    /// Bytes of chunks that were downloaded from sources since the start.
    fetched_bytes: u64,
    /// For each data directory, the time until its disk is full at the last hour's rate; null if usage is not growing.
    full_in_ms: Vec<Option<u64>>,
    cache: Option<CacheReport>,
    /// Counts of the responses to engines since the start.
    buckets: Vec<BucketReport>,
    leases: Vec<LeaseReport>,
    log: Option<LogReport>,
    /// Commands that run inside `serve`.
    jobs: Vec<JobReport>,
    /// The alert rules that read only what the token may read.
    alerts: Vec<AlertRuleReport>,
}

/// The responses to requests for a bucket, by result.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct BucketReport {
    name: String,
    answered: u64,
    /// Requests that failed with a client error, such as for an object that does not exist.
    refused: u64,
    failed: u64,
}

impl BucketReport {
    fn of(endpoint: &Endpoint) -> Vec<BucketReport> {
        let report = |(name, [found, not_modified, refused, failed]): (&str, [u64; 4])| BucketReport {
            name: name.to_owned(),
            answered: found + not_modified,
            refused,
            failed,
        };
        endpoint.responses().read().map(report).collect()
    }
}

/// The cache of objects that engines read from buckets.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct CacheReport {
    /// Bytes in the cache.
    held_bytes: u64,
    /// The disk space used by the cached objects. The size limit applies to this value.
    disk_bytes: u64,
    /// The cache size limit.
    held_bytes_max: u64,
    /// Bytes served to engines from local disks since the start.
    local_bytes: u64,
    /// Bytes that were downloaded from buckets since the start.
    source_bytes: u64,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct EventsParams {
    /// Send the full state, as in `/v1/overview`, once per second
    overview: Option<BoolParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SealingParams {
    /// Omit the named streams, each of which costs several requests to the store
    only_plans: Option<BoolParam>,
}

pub(crate) fn openapi(call: &RequestContext, _: NoParams) -> Result<Json<Value>, Problem> {
    Ok(Json(call.api.openapi.clone()))
}

pub(crate) fn status(call: &RequestContext, _: NoParams) -> Result<Json<StatusReport>, Problem> {
    let status = StatusReport::collect(&call.reloadable.worker.manager, &call.api.server.health);
    let permissions = &call.sender.permissions;
    Ok(Json(if permissions.allows_all(Scope::Monitor) { status } else { redact_status(status, permissions) }))
}

pub(crate) fn bundle(call: &RequestContext, _: NoParams) -> Result<Json<Bundle>, Problem> {
    Ok(Json(Bundle::collect(&call.reloadable.worker.manager, &call.api.server.health)))
}

/// Filters the status report for a token that can read only some streams. Removes the data of the data manager and the
/// health conditions of other streams, and reduces server-wide conditions to their code.
fn redact_status(mut status: StatusReport, permissions: &Permissions) -> StatusReport {
    status.troubles.retain(|condition| {
        condition.stream.as_ref().is_none_or(|stream| permissions.allows(Scope::Read, stream))
    });
    status
        .troubles
        .iter_mut()
        .filter(|condition| condition.stream.is_none())
        .for_each(HealthCondition::redact);
    StatusReport {
        is_well: status.troubles.is_empty(),
        warnings: Vec::new(),
        datasets: Vec::new(),
        missing: Vec::new(),
        missing_chunks: 0,
        sources: Vec::new(),
        ..status
    }
}

/// Returns the body of `/v1/overview`, without the fields that the caller is not authorized to read.
fn authorized_overview(api: &ApiState, permissions: &Permissions) -> Overview {
    let full = overview(api);
    if permissions.allows_all(Scope::Read) {
        return full;
    }
    Overview {
        status: redact_status(full.status, permissions),
        tables: Vec::new(),
        buckets: Vec::new(),
        leases: Vec::new(),
        log: None,
        jobs: Vec::new(),
        alerts: api.server.alerts.report(permissions, api.streams()),
        ..full
    }
}

pub(crate) fn get_overview(call: &RequestContext, _: NoParams) -> Result<Json<Overview>, Problem> {
    Ok(Json(authorized_overview(&call.api, &call.sender.permissions)))
}

pub(crate) fn history(call: &RequestContext, _: NoParams) -> Result<Json<History>, Problem> {
    Ok(Json(locked(&call.api.history).clone()))
}

pub(crate) fn sealing(
    call: &RequestContext,
    SealingParams { only_plans }: SealingParams,
) -> Result<Json<Sealing>, Problem> {
    let progress = |output: &Output| -> CommandResult<SealProgressReport> {
        let (plan, store, log) = output.plan_store_and_log()?;
        seal_progress(&plan, &log, &store)
    };
    let plan_outputs = call.reloadable.logs.sealers.iter().map(|(_, output)| (None, Arc::clone(output)));
    let named = if is_on(only_plans.as_ref()) { Vec::new() } else { call.api.streams().named() };
    let stream_outputs =
        named.iter().filter_map(|stream| Some((Some(stream.name().to_owned()), stream.outputs().pop()?)));
    let entries = plan_outputs.chain(stream_outputs).map(|(stream, output)| match progress(&output) {
        Ok(state) => SealingOf { stream, state: Some(state), problem: None },
        Err(error) => SealingOf { stream, state: None, problem: Some(error.message) },
    });
    Ok(Json(Sealing { sealing: entries.collect() }))
}

pub(crate) fn events(call: &RequestContext, params: EventsParams) -> Result<Response<Body>, Problem> {
    let api = &call.api;
    let with_overview = is_on(params.overview.as_ref());
    let after =
        parse_header(&call.headers, LAST_EVENT_ID, |id| EventId::parse(id).ok_or("the event id is invalid"))?;
    let permit = api.event_streams.try_acquire()?;

    if !call.sender.permissions.allows_all(Scope::Read) {
        // Events of the data manager need read access to all streams. A token for only some streams gets just the
        // periodic `/v1/overview` body, filtered by its permissions.
        if !with_overview {
            call.ensure_scope(Scope::Read)?;
        }
        let initial = (Arc::clone(api), Arc::clone(&call.sender.permissions), permit, Duration::ZERO);
        let overviews = unfold(initial, |(api, permissions, permit, delay)| async move {
            tokio::time::sleep(delay).await;
            let encode = {
                let api = Arc::clone(&api);
                let permissions = Arc::clone(&permissions);
                move || {
                    Ok::<_, Problem>(encode_event("", "overview", &authorized_overview(&api, &permissions)))
                }
            };
            let text = blocking(encode).await.ok()?;
            Some((Ok::<_, !>(text), (api, permissions, permit, OVERVIEW_INTERVAL)))
        });
        return Ok(unbounded_response(
            EVENT_STREAM,
            Body::from_stream(overviews.take_until(wait_closed(api.server.shutdown_signal()))),
        ));
    }

    let snapshot = |id_line: &str| {
        if with_overview {
            encode_event(id_line, "overview", &overview(api))
        } else {
            encode_event(
                id_line,
                "status",
                &StatusReport::collect(&call.reloadable.worker.manager, &api.server.health),
            )
        }
    };
    let overviews = with_overview.then(|| api.events.overview.subscribe());
    let subscription = api.events.subscribe(after, snapshot);

    let events = unfold((subscription, permit), |(mut subscription, permit)| async {
        Some((subscription.next().await?, (subscription, permit)))
    });
    let overviews = unfold(overviews, |overviews| async {
        let mut overviews = overviews?;
        overviews.changed().await.ok()?;
        let text = overviews.borrow_and_update().clone();
        Some((text, Some(overviews)))
    });
    let events = select(events, overviews).take_until(wait_closed(api.server.shutdown_signal()));
    Ok(unbounded_response(EVENT_STREAM, Body::from_stream(events.map(Ok::<_, !>))))
}

pub(crate) fn overview(api: &ApiState) -> Overview {
    let current = api.server.current();
    let manager = &current.worker.manager;
    let status = StatusReport::collect(manager, &api.server.health);
    let floor = manager.limits().free_bytes_min;

    let cache = current.s3.cache().map(|(cache, held_bytes_max)| {
        let counters = cache.counters();
        CacheReport {
            held_bytes: counters.held_bytes,
            disk_bytes: counters.disk_bytes,
            held_bytes_max,
            local_bytes: counters.local_bytes,
            source_bytes: counters.source_bytes,
        }
    });

    let sealers = current.logs.sealers.iter().map(|(job, output)| JobReport {
        name: format!(
            "the sealer of {}",
            output.known_plan().map_or_else(|| output.settings().name, |plan| plan.dataset.clone())
        ),
        command: redact_command_line(&job.command_line),
        failed_with: output.sealer_failure().map(|error| CommandError::from(error).exit as u8),
    });
    let full_in_ms =
        (0..status.data_dirs.len()).map(|disk| locked(&api.history).full_in_ms(disk, floor)).collect();

    Overview {
        version: env!("CARGO_PKG_VERSION"),
        began_unix_ms: api.events.started_ms,
        unix_ms: unix_ms(),
        buckets: BucketReport::of(&current.s3.endpoint),
        full_in_ms,
        status,
        has_streams: api.streams().node_config().is_some(),
        tables: api.server.tables(),
        engines: current.s3_url(),
        fetched_bytes: manager.totals().fetched_bytes,
        cache,
        leases: manager.leases().iter().map(LeaseReport::new).collect(),
        // If the single log cannot be read, `/v1/overview` omits it. `/v1/log` reports the error.
        log: current
            .logs
            .appendable
            .as_ref()
            .and_then(|stream| Some(LogReport::of(stream, stream.state(usize::MAX).ok()?))),
        jobs: api.server.jobs().iter().map(|job| job.report()).chain(sealers).collect(),
        alerts: api.server.alert_rules(),
    }
}

pub(crate) fn sample(api: &ApiState) -> Sample {
    let current = api.server.current();
    let manager = &current.worker.manager;
    let cache = current.s3.cache().map(|(cache, _)| cache.counters());
    Sample {
        unix_ms: unix_ms(),
        fetched_bytes: manager.totals().fetched_bytes,
        local_bytes: cache.map_or(0, |counters| counters.local_bytes),
        source_bytes: cache.map_or(0, |counters| counters.source_bytes),
        free_bytes: manager.data_dirs().iter().map(|dir| dir.free_bytes).collect(),
    }
}
