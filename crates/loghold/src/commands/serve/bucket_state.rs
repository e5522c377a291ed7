//! Reports in the status whether buckets can be read. Each one is asked at the start, and again while it does
//! not answer.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use buckets::{Outage, Reason};
use futures_util::TryStreamExt;
use host::locked;
use object_store::ObjectStore;

use crate::commands::serve::layered_store::AnyStore;
use crate::exit::Failure;
use crate::health::parts;
use crate::health::trouble::Trouble;
use crate::notes::Notes;

/// How often a bucket that refuses is asked again. Somebody may have created it or changed its permissions.
const ASK_EVERY: Duration = Duration::from_secs(30);

/// Reports that a bucket is not served until the next start.
pub(super) fn left_out(name: &str, failure: &Failure, notes: &Notes) {
    let what = format!("the bucket {name} is not served: {}", failure.message);
    notes.say(&what);
    let advice = "mount its disk or make the directory, and start `loghold serve` again";
    parts::add(move || vec![Trouble::new("bucket_refuses", what.clone(), advice)]);
}

/// Reports in the status what is wrong with a bucket. If the bucket refuses the first request, stderr says so
/// too. Needs a tokio runtime around it.
pub(super) fn watch(name: &str, store: &AnyStore, outage: &Arc<Outage>, notes: &Notes) {
    let refused: Arc<Mutex<Option<String>>> = Arc::default();
    let (shown, known, state) = (name.to_owned(), Arc::clone(&refused), Arc::clone(outage));
    parts::add(move || {
        let refused = locked(&known).clone();
        let refused = refused.map(|reason| {
            let what = format!("the bucket {shown} cannot be read: {reason}");
            let advice = "look at its name, and at the credentials and the endpoint in the environment";
            Trouble::new("bucket_refuses", what, advice)
        });
        let away = state.reason().map(|reason| {
            let what = format!("the bucket {shown} does not answer: {reason}");
            let advice = "what was read and listed before is answered from here meanwhile";
            Trouble::new("bucket_away", what, advice)
        });
        refused.or(away).into_iter().collect()
    });
    let (name, store, outage, notes) =
        (name.to_owned(), Arc::clone(store), Arc::clone(outage), notes.clone());
    tokio::spawn(async move {
        let mut is_first = true;
        loop {
            let answer = store.list(None).try_next().await;
            let reason = answer.as_ref().err().map(Reason::of).filter(|reason| !reason.is_transient());
            *locked(&refused) = reason.as_ref().map(Reason::to_string);
            let Some(reason) = reason else { break };
            if is_first {
                notes.say(&format!("the bucket {name} cannot be read: {reason}"));
            }
            is_first = false;
            tokio::time::sleep(ASK_EVERY).await;
        }
        outage.watch(async || store.list(None).try_next().await).await;
    });
}
