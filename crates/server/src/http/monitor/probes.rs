//! Health probes. `/livez` (liveness) shows that the process responds. `/readyz` (readiness) shows whether it can serve
//! queries, and if not, why.

use std::time::Duration;

use api::health::condition::HealthCondition;
use axum::body::Body;
use data_manager::AwayDir;
use data_manager::status::DataDirStatus;
use host::locked;
use http_server::FORWARDED;
use hyper::header::HeaderValue;
use hyper::{Response, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio::time::Instant;

use crate::auth::permissions::Scope;
use crate::http::response::{Problem, text};
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::{BoolParam, is_on};
use crate::proxy::client::OWNER_HEADER;
use crate::proxy::peer::{Message, PROMISE_HEADER, respond_to_challenge};

/// The health conditions that fail readiness, because they affect all clients or all producers. A single failing table
/// does not, because the other tables can still be read.
const NOT_READY: [&str; 4] = ["log_away", "log_failed", "namespace_lost", "certificate_ended"];

#[derive(Debug, Default, Deserialize, JsonSchema)]
pub(crate) struct ProbeParams {
    /// List all checks, and all current problems
    verbose: Option<BoolParam>,
}

pub(crate) async fn live(call: RequestContext, _: ProbeParams) -> Result<Response<Body>, Problem> {
    let mut response = text("text/plain", "ok\n");
    let streams = call.api.streams();
    match Message::authenticate(&call.headers, streams) {
        Some(Message::Challenge(token)) => {
            response.headers_mut().extend(respond_to_challenge(streams, token).await);
        }
        Some(Message::Failover) => drop(tokio::spawn(streams.clone().on_failover_notice())),
        Some(Message::StandbyFailing) => *locked(&call.api.server.standby_failed_at) = Some(Instant::now()),
        Some(Message::StandbyReady { id, spare_bytes }) => {
            let promises = streams.record_standby_probe(id, spare_bytes);
            response
                .headers_mut()
                .extend(promises.then_some((PROMISE_HEADER, HeaderValue::from_static("1"))));
        }
        None => {}
    }
    // A standby marks its liveness probes as forwarded. Respond with the owner id, so that it can tell whether it has
    // reached the namespace's current owner.
    if call.headers.contains_key(FORWARDED)
        && let Some(owner_id) = streams.owner_id()
        && let Ok(owner_id) = owner_id.parse()
    {
        response.headers_mut().insert(OWNER_HEADER, owner_id);
    }
    Ok(response)
}

pub(crate) fn ready(call: &RequestContext, params: ProbeParams) -> Result<Response<Body>, Problem> {
    let worker = &call.reloadable.worker;
    let is_verbose = is_on(params.verbose.as_ref());
    let manager = &worker.manager;
    let mut checks = checks(manager.wait_looked(Duration::ZERO), &manager.data_dirs(), &worker.unmounted);
    let mut conditions = call.api.server.health.conditions(manager);
    // `/readyz` needs no token, but the details of health conditions may reveal stream names, so they require the
    // `monitor` scope.
    if !call.sender.permissions.allows_all(Scope::Monitor) {
        conditions.iter_mut().for_each(HealthCondition::redact);
    }
    for condition in &conditions {
        if NOT_READY.contains(&&*condition.code) {
            checks.push(Check { name: condition.code.to_string(), failure: Some(condition.what.clone()) });
        }
    }

    let is_ready = checks.iter().all(|check| check.failure.is_none());
    let mut lines = Vec::new();
    for Check { name, failure } in &checks {
        match failure {
            Some(failure) => lines.push(format!("[-] {name}: {failure}")),
            None if is_verbose => lines.push(format!("[+] {name}")),
            None => {}
        }
    }
    if is_verbose {
        lines.extend(conditions.iter().map(|condition| format!("[!] {condition}")));
    }
    let verdict = if is_ready { "ready" } else { "not ready" };
    lines.push(verdict.to_owned());

    let mut response = text("text/plain", lines.join("\n") + "\n");
    if !is_ready {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(response)
}

/// The result of one readiness check.
#[derive(Debug, PartialEq, Eq)]
struct Check {
    name: String,
    /// The reason, if the check failed.
    failure: Option<String>,
}

/// Returns the readiness checks of the data manager. A full disk and a failing source do not fail readiness, because
/// queries can still read the local chunks.
fn checks(is_scanned: bool, dirs: &[DataDirStatus], unmounted: &[AwayDir]) -> Vec<Check> {
    let scanning = (!is_scanned).then(|| "the data directories are still being scanned".to_owned());
    let mut checks = vec![Check { name: "chunks are known".to_owned(), failure: scanning }];
    for dir in dirs {
        let failure = if dir.until_restart { dir.paused.clone() } else { None };
        checks.push(Check { name: format!("data directory {}", dir.path.display()), failure });
    }
    for dir in unmounted {
        let failure = format!("its disk is not mounted at {}", dir.mount.display());
        checks.push(Check { name: format!("data directory {}", dir.dir.display()), failure: Some(failure) });
    }
    checks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_makes_queries_fail_makes_it_not_ready() {
        let dir = |paused: Option<&str>, until_restart| DataDirStatus {
            path: "/srv".into(),
            ready_bytes: 0,
            staged_bytes: 0,
            kept_free_bytes: 0,
            free_bytes: 0,
            paused: paused.map(str::to_owned),
            until_restart,
        };
        let is_ready = |checks: Vec<Check>| checks.iter().all(|check| check.failure.is_none());
        assert!(is_ready(checks(true, &[dir(None, false), dir(Some("no room"), false)], &[])));
        assert!(!is_ready(checks(false, &[], &[])));
        let failed = checks(true, &[dir(Some("a sync failed"), true)], &[]);
        assert_eq!(
            failed[1],
            Check { name: "data directory /srv".to_owned(), failure: Some("a sync failed".to_owned()) }
        );
        let unmounted = AwayDir { dir: "/mnt/2/hold".into(), mount: "/mnt/2".into() };
        assert!(!is_ready(checks(true, &[dir(None, false)], &[unmounted])));
    }
}
