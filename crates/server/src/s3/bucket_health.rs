//! `BucketHealth`: probes a bucket periodically, so that health checks report a problem before a query hits it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::health::condition::HealthCondition;
use buckets::{ClassifiedError, Outage, probe};
use cli::process::secrets::redact_urls;
use cli::terminal::notes::{Notes, WarningDeduplicator};
use futures_util::TryStreamExt;
use host::{Clock, locked};
use object_store::ObjectStore;
use object_store::path::Path;
use url::Url;

use crate::chunks::peers::layered_store::AnyStore;
use crate::config::location;

/// The interval between health probes of a bucket, and how long a probe may take before a second request checks whether
/// the bucket responds at all.
const PROBE_INTERVAL: Duration = Duration::from_secs(8);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// While the streams' store is healthy, only one in this many probes is a LIST, which costs as much as twelve GETs.
/// That suffices because the server writes to that store constantly, and so notices anyway if it rejects requests.
const PROBES_PER_LIST: usize = 8;

/// A prefix that no bucket uses. Listing it is fast, and needs the same permission as any other listing.
const UNUSED_PREFIX: &str = ".loghold-none";

#[derive(Debug)]
pub(super) struct BucketHealth {
    /// How messages refer to the bucket.
    label: String,
    pub(super) outage: Arc<Outage>,
    last_error: Mutex<Option<String>>,
    probes_per_list: usize,
}

impl BucketHealth {
    pub(super) fn new(name: &str, url: &Url, outage: Arc<Outage>) -> BucketHealth {
        // Messages name the store of the named streams by its URL, because the S3 port serves it under a built-in
        // bucket name that the user did not choose.
        let label = if name == location::STREAMS_BUCKET {
            format!("the store {}", redact_urls(url.as_str()))
        } else {
            format!("the bucket {name}")
        };
        let probes_per_list = if name == location::STREAMS_BUCKET { PROBES_PER_LIST } else { 1 };
        BucketHealth { label, outage, last_error: Mutex::default(), probes_per_list }
    }

    pub(super) fn health_condition(&self) -> Option<HealthCondition> {
        let label = &self.label;
        if let Some(reason) = &*locked(&self.last_error) {
            let advice =
                "Check the bucket name, and the credentials and endpoint in the server's environment.";
            return Some(HealthCondition::new(
                "bucket_refuses",
                format!("{label} cannot be read: {reason}"),
                advice,
            ));
        }
        let message = format!("{label} does not respond: {}", self.outage.reason()?);
        Some(HealthCondition::new(
            "bucket_away",
            message,
            "Check the bucket and the network. Until this is fixed, engines can only read what is in the \
             bucket cache.",
        ))
    }

    /// Probes the bucket, and logs each new error to stderr. Never returns.
    pub(super) async fn monitor(self: Arc<Self>, store: AnyStore, notes: Notes) {
        let empty_list = async || store.list(Some(&Path::from(UNUSED_PREFIX))).try_next().await;
        let probe = || probe(&*store);
        let poll = async {
            let mut last_logged = WarningDeduplicator::default();
            for step in (0..self.probes_per_list).cycle() {
                let request = async {
                    let may_skip_list = step > 0 && self.health_condition().is_none();
                    if may_skip_list && matches!(probe().await, Err(object_store::Error::NotFound { .. })) {
                        return Ok(None);
                    }
                    empty_list().await
                };
                if let Some(response) =
                    self.outage.ask(|| Clock::system().monotonic(), PROBE_TIMEOUT, request, &probe).await
                {
                    let reason =
                        response.as_ref().err().map(|error| ClassifiedError::classify(error).to_string());
                    last_logged.report(
                        &notes,
                        reason.as_ref().map(|reason| format!("{} cannot be read: {reason}", self.label)),
                    );
                    *locked(&self.last_error) = reason;
                }
                tokio::time::sleep(PROBE_INTERVAL).await;
            }
        };
        tokio::join!(poll, self.outage.watch(&probe));
    }
}
