//! `BucketState`: whether a bucket can be read. It is asked again and again, so that the status knows of a fault
//! before a query does.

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

/// How often a bucket is asked, and how long until a second request checks whether it answers at all.
const ASK_EVERY: Duration = Duration::from_secs(8);
const PATIENCE: Duration = Duration::from_secs(1);

/// A list costs as much as twelve reads. The store of the streams is written all the time, which shows a refusal too, so only
/// every so many requests to it are lists while it is well.
const ASKS_FOR_A_LIST: usize = 8;

/// A folder that no bucket has. Its list is short, and needs the same permission as any other.
const NO_FOLDER: &str = ".loghold-none";

#[derive(Debug)]
pub(super) struct BucketState {
    /// The words for it in a message.
    called: String,
    pub(super) outage: Arc<Outage>,
    refused: Mutex<Option<String>>,
    asks_for_a_list: usize,
}

impl BucketState {
    pub(super) fn new(name: &str, url: &Url, outage: Arc<Outage>) -> BucketState {
        // The user has not chosen the name under which the store of the streams is served.
        let called = if name == named::BUCKET {
            format!("the store {}", without_secrets(url.as_str()))
        } else {
            format!("the bucket {name}")
        };
        let asks_for_a_list = if name == named::BUCKET { ASKS_FOR_A_LIST } else { 1 };
        BucketState { called, outage, refused: Mutex::default(), asks_for_a_list }
    }

    pub(super) fn trouble(&self) -> Option<Trouble> {
        let called = &self.called;
        if let Some(reason) = &*locked(&self.refused) {
            let advice =
                "Check the bucket's name, and the credentials and the endpoint in the daemon's environment.";
            return Some(Trouble::new(
                "bucket_refuses",
                format!("{called} cannot be read: {reason}"),
                advice,
            ));
        }
        let what = format!("{called} does not answer: {}", self.outage.reason()?);
        Some(Trouble::new(
            "bucket_away",
            what,
            "Check the bucket and the network. Until then, engines can only read what the daemon has a copy of.",
        ))
    }

    /// Asks the bucket for ever. Each new refusal is said on stderr too.
    pub(super) async fn watch(self: Arc<Self>, store: AnyStore, notes: Notes) {
        let (empty_list, probe) =
            (async || store.list(Some(&Path::from(NO_FOLDER))).try_next().await, || probe(&*store));
        let ask = async {
            let mut last = LastProblem::default();
            for turn in (0..self.asks_for_a_list).cycle() {
                let request = async {
                    let may_spare = turn > 0 && self.trouble().is_none();
                    if may_spare && matches!(probe().await, Err(object_store::Error::NotFound { .. })) {
                        return Ok(None);
                    }
                    empty_list().await
                };
                if let Some(answer) =
                    self.outage.ask(|| Clock::system().monotonic(), PATIENCE, request, &probe).await
                {
                    let reason = answer.as_ref().err().map(|error| Reason::of(error).to_string());
                    last.say(
                        &notes,
                        reason.as_ref().map(|reason| format!("{} cannot be read: {reason}", self.called)),
                    );
                    *locked(&self.refused) = reason;
                }
                tokio::time::sleep(ASK_EVERY).await;
            }
        };
        tokio::join!(ask, self.outage.watch(&probe));
    }
}
