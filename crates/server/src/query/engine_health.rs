//! `EngineHealth`: whether engines can start on this system, and which protections they lack.

use std::io;
use std::sync::Mutex;

use api::health::condition::HealthCondition;
use host::locked;
use query_wire::{PROBE_FLAG, Protections, QueryError, QueryErrorKind};

use crate::query::engine_process::engine_command;

const NO_MEMORY_LIMIT: &str = "this system does not enforce --query-memory, so a query can use all memory: let only \
    trusted users run queries";
const NO_SANDBOX: &str = "queries run without a sandbox, because this system lacks Landlock (Linux 5.13)";

#[derive(Debug, Default)]
pub(crate) struct EngineHealth {
    /// The protections that an engine lacks.
    pub(crate) warnings: Vec<String>,
    /// Why an engine could not start. The next successful query clears it.
    start_error: Mutex<Option<String>>,
}

impl EngineHealth {
    /// Starts a process as it would start an engine, and waits the milliseconds until it exits.
    pub(super) fn probe() -> EngineHealth {
        let mut health = EngineHealth::default();
        match run_probe() {
            Ok(Protections { has_memory_limit, has_sandbox }) => {
                health.warnings.extend((!has_memory_limit).then(|| NO_MEMORY_LIMIT.to_owned()));
                health.warnings.extend((!has_sandbox).then(|| NO_SANDBOX.to_owned()));
            }
            Err(error) => {
                health
                    .warnings
                    .push(format!("the sandbox and memory limit of queries could not be tested: {error}"));
                health.start_error = Mutex::new(Some(format!("cannot start the query engine: {error}")));
            }
        }
        for warning in &health.warnings {
            tracing::warn!("{warning}");
        }
        health
    }

    pub(super) fn note_failed_start(&self, error: &QueryError) {
        let message = match error.cause {
            QueryErrorKind::Memory => "the query engine runs out of memory while it starts",
            _ => &error.what,
        };
        *locked(&self.start_error) = Some(message.to_owned());
    }

    pub(super) fn note_success(&self) {
        *locked(&self.start_error) = None;
    }

    pub(crate) fn condition(&self) -> Option<HealthCondition> {
        let advice = "Start `loghold` itself instead of a loader, with `/proc` mounted, and check its limits on \
            processes, open files and memory. The next successful query clears this.";
        Some(HealthCondition::new("engine_unavailable", locked(&self.start_error).clone()?, advice))
    }
}

fn run_probe() -> io::Result<Protections> {
    // The default for stdin would need `/dev/null`.
    let output = engine_command()?.arg(PROBE_FLAG).stdin(std::process::Stdio::piped()).output()?;
    serde_json::from_slice(&output.stdout).map_err(|_| {
        let stderr = String::from_utf8_lossy(&output.stderr);
        io::Error::other(stderr.lines().next().map_or_else(|| output.status.to_string(), str::to_owned))
    })
}
