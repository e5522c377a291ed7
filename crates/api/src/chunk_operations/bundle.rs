//! `loghold debug bundle`: collects diagnostics for a bug report. The bundle contains no secrets: environment variables
//! appear by name only, and URLs without credentials.

use std::thread::available_parallelism;

use cli::process::exit::CommandResult;
use cli::process::secrets::redact_urls;
use cli::text::timestamp::format_timestamp;
use data_manager::DataManagerImpl;
use host::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::chunk_operations::lease::LeaseReport;
use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::status::StatusReport;
use crate::health::Health;
use crate::reports::table::StreamsReport;

/// The prefixes of the environment variables that Loghold and its storage clients read.
const VARIABLE_PREFIXES: [&str; 5] = ["LOGHOLD_", "AWS_", "GOOGLE_", "AZURE_", "SSL_"];

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct Bundle {
    time: String,
    version: String,
    /// The kernel and the kind of machine.
    system: String,
    cores: usize,
    /// The command line of the process that has the data directory open.
    command: Vec<String>,
    variables: Vec<String>,
    status: StatusReport,
    leases: Vec<LeaseReport>,
    /// Null unless a daemon with named streams has made it.
    #[serde(default)]
    streams: Option<StreamsReport>,
}

/// The operation that builds a [`Bundle`] in the process that has the data manager open.
#[derive(Debug, Serialize, Deserialize)]
pub struct BundleOperation;

impl Operation for BundleOperation {
    const NAME: &'static str = "bundle";
    type Row = ();
    type Report = Bundle;

    fn run(
        &self,
        OperationContext { manager, health, .. }: &OperationContext,
        _: &mut RowSink<'_, ()>,
    ) -> CommandResult<Bundle> {
        Ok(Bundle::collect(manager, health))
    }
}

impl Bundle {
    /// Collects the diagnostics of this process and its data manager.
    pub fn collect(manager: &DataManagerImpl, health: &Health) -> Bundle {
        let system = rustix::system::uname();
        let parts = [system.sysname(), system.release(), system.machine()];
        let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let mut variables: Vec<String> = variables
            .filter(|name| VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix)))
            .collect();
        variables.sort();
        Bundle {
            time: format_timestamp(Clock::system().wall()),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            system: parts.map(|part| part.to_string_lossy().into_owned()).join(" "),
            cores: available_parallelism().map_or(0, usize::from),
            command: std::env::args_os().map(|word| redact_urls(&word.to_string_lossy())).collect(),
            variables,
            status: StatusReport::collect(manager, health),
            leases: manager.leases().iter().map(LeaseReport::new).collect(),
            streams: health.components().and_then(|components| components.streams()),
        }
    }
}
