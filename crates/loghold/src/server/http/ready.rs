//! `/readyz`: whether queries can be sent here, and if not, why. `/livez`: whether the program answers.

use std::time::Duration;

use axum::body::Body;
use data_manager::AwayDir;
use data_manager::status::DataDirStatus;
use http_server::FORWARDED;
use hyper::{Response, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::health::trouble::Trouble;
use crate::server::forward::OWNER;
use crate::server::http::call::Call;
use crate::server::http::parameters::{Switch, is_on};
use crate::server::http::reply::{Problem, text};
use crate::server::rights::Scope;

/// The conditions under which the daemon fails all its clients, or all producers. One table that fails is not
/// among them, because the others can still be read.
const NOT_READY: [&str; 4] = ["log_away", "log_failed", "namespace_lost", "certificate_ended"];

#[derive(Debug, Default, Deserialize, JsonSchema)]
pub(super) struct Probing {
    /// List all checks, and all current problems
    verbose: Option<Switch>,
}

pub(super) fn live(call: Call, _: Probing) -> std::future::Ready<Result<Response<Body>, Problem>> {
    let mut answer = text("text/plain", "ok\n");
    if call.headers.contains_key(FORWARDED) {
        answer
            .headers_mut()
            .extend(call.api.streams().owner_id().and_then(|id| Some((OWNER, id.parse().ok()?))));
    }
    std::future::ready(Ok(answer))
}

pub(super) fn ready(call: &Call, probing: Probing) -> Result<Response<Body>, Problem> {
    let (worker, is_verbose) = (&call.now.worker, is_on(probing.verbose.as_ref()));
    let hold = &worker.hold;
    let mut checks = checks(hold.wait_looked(Duration::ZERO), &hold.data_dirs(), &worker.away);
    let mut troubles = call.api.daemon.health.troubles(hold);
    // Anybody may ask, and the details may name streams.
    if !call.sender.rights.has(Scope::Monitor) {
        troubles.iter_mut().for_each(Trouble::hide_details);
    }
    let grave = troubles.iter().filter(|trouble| NOT_READY.contains(&&*trouble.code));
    checks.extend(grave.map(|trouble| (trouble.code.to_string(), Some(trouble.what.clone()))));
    let is_ready = checks.iter().all(|(_, problem)| problem.is_none());
    let lines = checks.iter().filter_map(|(what, problem)| match problem {
        Some(problem) => Some(format!("[-] {what}: {problem}")),
        None => is_verbose.then(|| format!("[+] {what}")),
    });
    troubles.retain(|_| is_verbose);
    let troubles = troubles.iter().map(|trouble| format!("[!] {trouble}"));
    let verdict = if is_ready { "ready" } else { "not ready" };
    let lines = lines.chain(troubles).chain([verdict.to_owned(), String::new()]);
    let mut answer = text("text/plain", lines.collect::<Vec<_>>().join("\n"));
    if !is_ready {
        *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(answer)
}

/// A condition, and the reason if it is not met.
type Check = (String, Option<String>);

/// Returns the conditions for being ready. A full disk and a failing source are not among them, because queries
/// can still read what is here.
fn checks(is_looked_through: bool, dirs: &[DataDirStatus], away: &[AwayDir]) -> Vec<Check> {
    let looking = || "the data directories are still looked through".to_owned();
    let mut checks = vec![("chunks are known".to_owned(), (!is_looked_through).then(looking))];
    checks.extend(dirs.iter().map(|dir| {
        let failed = dir.paused.as_ref().filter(|_| dir.until_restart);
        (format!("data directory {}", dir.path.display()), failed.cloned())
    }));
    checks.extend(away.iter().map(|away| {
        let problem = format!("its disk is not mounted at {}", away.mount.display());
        (format!("data directory {}", away.dir.display()), Some(problem))
    }));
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
        let is_ready =
            |checks: Vec<(String, Option<String>)>| checks.iter().all(|(_, problem)| problem.is_none());
        assert!(is_ready(checks(true, &[dir(None, false), dir(Some("no room"), false)], &[])));
        assert!(!is_ready(checks(false, &[], &[])));
        let failed = checks(true, &[dir(Some("a sync failed"), true)], &[]);
        assert_eq!(failed[1], ("data directory /srv".to_owned(), Some("a sync failed".to_owned())));
        let away = AwayDir { dir: "/mnt/2/hold".into(), mount: "/mnt/2".into() };
        assert!(!is_ready(checks(true, &[dir(None, false)], &[away])));
    }
}
