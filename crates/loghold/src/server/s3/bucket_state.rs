//! `BucketHealth`: probes a bucket periodically, so that health checks report a problem before a query hits it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use buckets::{Outage, Reason, probe};
use futures_util::TryStreamExt;
use host::{Clock, locked};
use object_store::ObjectStore;
use object_store::path::Path;
use url::Url;

use crate::health::trouble::Trouble;
use crate::process::secrets::without_secrets;
use crate::server::named;
use crate::server::peers::layered_store::AnyStore;
use crate::terminal::notes::{LastProblem, Notes};

/// The probe interval, and the timeout after which a second request checks whether the bucket responds at all.
const ASK_EVERY: Duration = Duration::from_secs(8);
const PATIENCE: Duration = Duration::from_secs(1);

/// While the streams' store is healthy, only one in this many probes is a LIST, which costs as much as twelve GETs. The
/// constant writes to that store reveal rejected requests too.
const ASKS_FOR_A_LIST: usize = 8;

/// A prefix that no bucket uses. Listing it is fast, and needs the same permission as any other listing.
const NO_FOLDER: &str = ".loghold-none";

#[derive(Debug)]
pub(super) struct BucketState {
    /// How messages refer to the bucket.
    called: String,
    pub(super) outage: Arc<Outage>,
    refused: Mutex<Option<String>>,
    asks_for_a_list: usize,
}

impl BucketState {
    pub(super) fn new(name: &str, url: &Url, outage: Arc<Outage>) -> BucketState {
        // Show the URL for the streams' store, because the user did not choose its bucket name.
        let label = if name == named::BUCKET {
            format!("the store {}", without_secrets(url.as_str()))
        } else {
            format!("the bucket {name}")
        };
        let probes_per_list = if name == named::BUCKET { ASKS_FOR_A_LIST } else { 1 };
        BucketState { called: label, outage, refused: Mutex::default(), asks_for_a_list: probes_per_list }
    }

    pub(super) fn trouble(&self) -> Option<Trouble> {
        let label = &self.called;
        if let Some(reason) = &*locked(&self.refused) {
            let advice =
                "Check the bucket's name, and the credentials and the endpoint in the daemon's environment.";
            return Some(Trouble::new("bucket_refuses", format!("{label} cannot be read: {reason}"), advice));
        }
        let message = format!("{label} does not answer: {}", self.outage.reason()?);
        Some(Trouble::new(
            "bucket_away",
            message,
            "Check the bucket and the network. Until then, engines can only read what the daemon has a copy of.",
        ))
    }

    /// Probes the bucket, and logs each new error to stderr. Never returns.
    pub(super) async fn watch(self: Arc<Self>, store: AnyStore, notes: Notes) {
        let empty_list = async || store.list(Some(&Path::from(NO_FOLDER))).try_next().await;
        let probe = || probe(&*store);
        let poll = async {
            let mut last_logged = LastProblem::default();
            for step in (0..self.asks_for_a_list).cycle() {
                let request = async {
                    let may_skip_list = step > 0 && self.trouble().is_none();
                    if may_skip_list && matches!(probe().await, Err(object_store::Error::NotFound { .. })) {
                        return Ok(None);
                    }
                    empty_list().await
                };
                if let Some(response) =
                    self.outage.ask(|| Clock::system().monotonic(), PATIENCE, request, &probe).await
                {
                    let reason = response.as_ref().err().map(|error| Reason::of(error).to_string());
                    last_logged.say(
                        &notes,
                        reason.as_ref().map(|reason| format!("{} cannot be read: {reason}", self.called)),
                    );
                    *locked(&self.refused) = reason;
                }
                tokio::time::sleep(ASK_EVERY).await;
            }
        };
        tokio::join!(poll, self.outage.watch(&probe));
    }
}
