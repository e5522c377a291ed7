//! What the server prints once it listens.

use std::net::SocketAddr;

use cli::process::exit::CommandResult;
use cli::process::restart::was_fenced;
use cli::process::secrets::redact_urls;
use cli::terminal::notes::Notes;
use cli::terminal::output::print_object;
use sd_notify::NotifyState;
use serde::Serialize;

use crate::config::{ServerConfig, location};
use crate::listeners::{PerPort, Sockets};
use crate::state::ServerState;

/// The startup report, printed once clients can connect. Its fields are a stable interface.
#[derive(Debug, Serialize)]
struct StartupReport {
    /// The URL of the S3 port. `None` if no bucket is served.
    s3: Option<String>,
    /// The URL of the HTTP API port.
    http: Option<String>,
    /// The address of the Kafka port.
    #[serde(skip_serializing_if = "Option::is_none")]
    kafka: Option<SocketAddr>,
    /// The address of the `PostgreSQL` port.
    #[serde(skip_serializing_if = "Option::is_none")]
    postgres: Option<SocketAddr>,
    buckets: Vec<ServedBucket>,
}

#[derive(Debug, Serialize)]
struct ServedBucket {
    name: String,
    url: String,
}

impl StartupReport {
    fn lines(&self) -> Vec<(&'static str, String)> {
        let ports = [
            ("web UI and HTTP API", self.http.clone()),
            ("Iceberg catalog and S3", self.s3.clone()),
            ("Kafka", self.kafka.map(|address| address.to_string())),
            ("PostgreSQL", self.postgres.map(|address| address.to_string())),
        ];
        let buckets =
            self.buckets.iter().map(|bucket| ("bucket", format!("s3://{}  {}", bucket.name, bucket.url)));
        ports.into_iter().filter_map(|(label, address)| Some((label, address?))).chain(buckets).collect()
    }
}

/// Prints the startup report with the addresses, and notifies systemd that the server is ready.
pub(crate) fn report_startup(config: &ServerConfig, sockets: &Sockets) -> CommandResult<()> {
    let settings = &config.settings;
    let PerPort { s3, http, kafka, postgres } = sockets.addresses();
    let is_exposed = [http, kafka, postgres].iter().flatten().any(|address| !address.ip().is_loopback());
    if config.auth.tls_cert.is_none() && is_exposed {
        Notes::new(settings)
            .note("tokens and records cross the network unencrypted: enable TLS with --tls-cert");
    }
    let served = config
        .buckets
        .iter()
        .filter(|bucket| config.location.is_none() || bucket.name != location::STREAMS_BUCKET)
        .map(|bucket| ServedBucket { name: bucket.name.clone(), url: redact_urls(bucket.url.as_str()) });
    let url = |address: SocketAddr| format!("{}://{address}", config.scheme());
    // Under socket activation, the S3 socket exists even if no bucket is served.
    let s3 = if config.buckets.is_empty() { None } else { s3.map(url) };
    let serving = StartupReport { s3, http: http.map(url), kafka, postgres, buckets: served.collect() };
    // A server that restarted after being fenced does not print its addresses again: the process that read them from
    // stdout at the first start may have closed the pipe.
    if !was_fenced() {
        print_object(settings.format, &serving, || serving.lines())?;
    }
    // The readiness notification does nothing without systemd.
    let _nobody_waits = sd_notify::notify(&[NotifyState::Ready]);
    Ok(())
}

/// Prints a hint on how to use the running server.
pub(crate) fn print_usage_hint(server: &ServerState, sockets: &Sockets) {
    let current = server.current();
    let http = sockets.addresses().http;
    server.notes().note(&match (server.streams.node_config().zip(http), current.s3.address) {
        (Some((node, http)), _) => format!(
            "send records to {}://{http}/v1/streams/NAME/records, and query them with `loghold query`; \
             Parquet files go to {}/{}; ^C stops",
            current.config.scheme(),
            redact_urls(node.store.url()),
            node.namespace
        ),
        (None, Some(_)) => {
            "query engines can connect to the Iceberg catalog and S3 endpoint (`loghold serve --help` shows their \
             settings); streams are disabled: they need `loghold serve DIR`; ^C stops"
                .to_owned()
        }
        (None, None) => {
            "other commands can use this data directory; no bucket is configured, so none is served; \
             streams are disabled: they need `loghold serve DIR`; ^C stops"
                .to_owned()
        }
    });
}
