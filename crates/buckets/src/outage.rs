//! `Outage`: whether a store answers. While it does not, requests can be answered from memory.

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::reader::Away;
use crate::reason::Reason;

/// How long a store may take to answer a request that costs it nothing, and how often a store that is away
/// gets one. A slow store is not away.
const ANSWER_MAX: Duration = Duration::from_secs(8);
const ASK_EVERY: Duration = Duration::from_secs(10);

/// If a request takes longer, another one checks whether the store can be reached at all. With
/// [`Trust::impatient`](crate::Trust::impatient), a reader waits less than 2 s for a machine that is gone.
const REACH_AFTER: Duration = Duration::from_millis(800);

/// If this request is not answered either, the store is silent. It may be slow, or it may have failed.
const SILENT_AFTER: Duration = Duration::from_millis(1100);

/// The object that this request asks for. There is none.
const NO_OBJECT: &str = "loghold/is-the-store-there";

/// How soon the next of these requests follows if no reader waits for it.
const WATCH_EVERY: Duration = Duration::from_secs(2);

/// How old an answer from memory may be by default.
const MEMORY_MAX: Duration = Duration::from_hours(24);

/// The state of a store that may be away. While it is, readers do not wait for it, except for one now and
/// then.
#[derive(Debug)]
pub struct Outage {
    /// When the store is asked again, and why it did not answer. `None` while it answers.
    away: Mutex<Option<(Duration, String)>>,
    memory_max: Duration,
    from_memory: AtomicU64,
    is_possible: bool,
    /// Fails soon if the store cannot be reached.
    quick: Option<Arc<dyn ObjectStore>>,
    /// Until when the store counts as silent. It has not answered for two seconds, and may still be only slow.
    silent_until: Mutex<Option<Instant>>,
    /// Whether a task asks the store while it is away, so that no reader has to.
    is_watched: AtomicBool,
    /// Tells this task that the store has just been found to be away.
    gone: Notify,
    /// Tells the readers that wait for the store that it is silent. If it returns an error, each of them gets
    /// its own.
    silent: Notify,
}

impl Default for Outage {
    fn default() -> Outage {
        Outage::remembering(MEMORY_MAX)
    }
}

impl Outage {
    /// Returns the state of a store whose last answers count for this long while it is away.
    pub fn remembering(memory_max: Duration) -> Outage {
        Outage {
            away: Mutex::default(),
            memory_max,
            from_memory: AtomicU64::new(0),
            is_possible: true,
            quick: None,
            silent_until: Mutex::default(),
            is_watched: AtomicBool::new(false),
            gone: Notify::new(),
            silent: Notify::new(),
        }
    }

    /// Also notices a machine that is switched off or cut off, with a client that soon gives up then.
    #[must_use]
    pub fn reached_by(self, quick: Arc<dyn ObjectStore>) -> Outage {
        Outage { quick: Some(quick), ..self }
    }

    /// Returns the state of a store that is never away, such as a directory. Its errors are returned
    /// unchanged.
    pub fn impossible() -> Outage {
        Outage { is_possible: false, ..Outage::default() }
    }

    /// Returns true if an answer of this age still counts.
    pub fn remembers(&self, age: Duration) -> bool {
        age <= self.memory_max
    }

    /// Returns how old an answer from memory may be. `None` if the store is never away.
    pub fn memory_max(&self) -> Option<Duration> {
        self.is_possible.then_some(self.memory_max)
    }

    /// Counts a request that was answered from memory.
    pub fn count_from_memory(&self) {
        self.from_memory.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns how many requests were answered from memory.
    pub fn answers_from_memory(&self) -> u64 {
        self.from_memory.load(Ordering::Relaxed)
    }

    /// Sends a request to the store. Returns `None` while the store does not answer. If `call` takes longer
    /// than `patience`, it is waited for as long as the store answers `probe`, which should cost it nothing.
    /// If `call` fails while the store answers other requests, the error is the caller's alone.
    /// `now` is a clock that never goes back.
    pub async fn ask<T, P, A>(
        &self,
        now: impl Fn() -> Duration,
        patience: Duration,
        call: impl Future<Output = Result<T, Error>>,
        probe: impl Fn() -> P,
    ) -> Option<Result<T, Error>>
    where
        P: Future<Output = Result<A, Error>>,
    {
        if !self.is_possible {
            return Some(call.await);
        }
        if !self.may_ask(now()) {
            return None;
        }
        if self.is_away() {
            if !answers(&probe).await {
                return None;
            }
            *self.away() = None;
        }
        let (mut call, mut silent) = (pin!(call), pin!(self.silent.notified()));
        let mut unreached = pin!(self.unreached());
        loop {
            let (is_silent, reason) = tokio::select! {
                biased;
                answer = &mut call => match trouble(&answer) {
                    Some(reason) if !self.is_there(&probe).await => (false, reason.to_string()),
                    _ => {
                        *self.silent_until() = None;
                        return Some(answer);
                    }
                },
                // Another caller has waited long enough.
                () = &mut silent => return None,
                reason = &mut unreached => (true, reason),
                is_there = async {
                    tokio::time::sleep(patience).await;
                    answers(&probe).await
                } => {
                    if is_there {
                        continue;
                    }
                    (true, "it takes requests, and is silent".to_owned())
                }
            };
            *self.silent_until() = None;
            *self.away() = Some((now().saturating_add(ASK_EVERY), reason));
            self.gone.notify_one();
            if is_silent {
                self.silent.notify_waiters();
            }
            return None;
        }
    }

    /// Returns true if the store answers a request that concerns no object. The quick client does not repeat
    /// it, so a store that fails everything is soon known to be away.
    async fn is_there<P, A>(&self, other: &impl Fn() -> P) -> bool
    where
        P: Future<Output = Result<A, Error>>,
    {
        match &self.quick {
            Some(quick) => answers(&|| probe(&**quick)).await,
            None => answers(other).await,
        }
    }

    /// Returns after two seconds if the store answers nothing at all, and never returns otherwise. A store that
    /// is only slow may still answer later.
    pub async fn silence(&self) {
        tokio::time::sleep(REACH_AFTER).await;
        if let Some(quick) = &self.quick
            && tokio::time::timeout(SILENT_AFTER, probe(&**quick)).await.is_err()
        {
            // By then it is known whether the store is away.
            *self.silent_until() = Some(Instant::now() + ASK_EVERY);
            return;
        }
        std::future::pending::<()>().await;
    }

    /// Returns true while the store is silent and it is not known yet whether it is away.
    pub fn is_silent(&self) -> bool {
        self.silent_until().is_some_and(|until| Instant::now() < until)
    }

    fn silent_until(&self) -> MutexGuard<'_, Option<Instant>> {
        self.silent_until.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the reason when the store cannot be reached, and never returns otherwise.
    async fn unreached(&self) -> String {
        tokio::time::sleep(REACH_AFTER).await;
        if let Some(quick) = &self.quick
            && let Err(error) = probe(&**quick).await
        {
            let reason = Reason::of(&error);
            // A status is an answer, and so is a refusal.
            if reason.is_transient() && reason.status().is_none() {
                return reason.to_string();
            }
        }
        std::future::pending().await
    }

    /// Asks the store again and again while it is away, and never returns. In the meantime readers are
    /// answered from memory without waiting.
    pub async fn watch<P, A>(&self, probe: impl Fn() -> P)
    where
        P: Future<Output = Result<A, Error>>,
    {
        self.is_watched.store(true, Ordering::Relaxed);
        loop {
            while !self.is_away() {
                self.gone.notified().await;
            }
            tokio::time::sleep(WATCH_EVERY).await;
            if answers(&probe).await {
                *self.away() = None;
            }
        }
    }

    /// Returns why the store did not answer the last request, if it did not.
    pub fn reason(&self) -> Option<String> {
        self.away().as_ref().map(|(_, reason)| reason.clone())
    }

    /// Returns the error for a request that cannot be answered from memory, while the store does not answer.
    pub fn error(&self) -> Error {
        Error::Generic { store: "buckets", source: Box::new(Away(self.reason().unwrap_or_default())) }
    }

    /// Returns true if the store did not answer the last request.
    pub fn is_away(&self) -> bool {
        self.away().is_some()
    }

    fn away(&self) -> MutexGuard<'_, Option<(Duration, String)>> {
        self.away.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether this caller may ask the store. While the store is away, only one caller may do so now and
    /// then.
    fn may_ask(&self, now: Duration) -> bool {
        let mut away = self.away();
        let Some((ask_at, _)) = away.as_mut() else { return true };
        let may_ask = *ask_at <= now && !self.is_watched.load(Ordering::Relaxed);
        if may_ask {
            // The other callers do not wait together with this one.
            *ask_at = now.saturating_add(ASK_EVERY);
        }
        may_ask
    }
}

/// Returns true if the store answers a request that costs it nothing.
async fn answers<P, A>(probe: &impl Fn() -> P) -> bool
where
    P: Future<Output = Result<A, Error>>,
{
    let answer = tokio::time::timeout(ANSWER_MAX, probe()).await;
    answer.is_ok_and(|answer| trouble(&answer).is_none())
}

/// Returns the reason of an error that may pass.
fn trouble<T>(answer: &Result<T, Error>) -> Option<Reason> {
    answer.as_ref().err().map(Reason::of).filter(Reason::is_transient)
}

/// Sends the request that shows whether a store answers. It concerns none of the store's objects, so no single
/// object can make the store seem away.
///
/// # Errors
/// A store that answers has no such object, or refuses the request.
pub async fn probe(store: &dyn ObjectStore) -> Result<(), Error> {
    store.head(&Path::from(NO_OBJECT)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_store_that_is_away_is_asked_now_and_then() {
        let (outage, patience) = (Outage::default(), Duration::from_secs(5));
        // How long the call and a probe take, and then how long it took until there was an answer, or none.
        let ask = async |at: u64, takes: u64, probe_takes: u64| {
            let wait = async |seconds| {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                Ok(())
            };
            let began = Instant::now();
            let now = || Duration::from_secs(at);
            let answer = outage.ask(now, patience, wait(takes), || wait(probe_takes)).await;
            (answer.is_some(), began.elapsed().as_secs())
        };
        assert_eq!(ask(0, 4, 60).await, (true, 4));
        assert_eq!(ask(1, 60, 0).await, (true, 60), "it is slow, and answers");
        assert_eq!(ask(2, 12, 60).await, (true, 12), "it is slow, and the probe is too");
        assert_eq!(ask(2, 60, 60).await, (false, 13));
        assert_eq!(ask(3, 0, 0).await, (false, 0), "nobody waits");
        assert_eq!(ask(12, 60, 60).await, (false, 8), "one looks whether it is back");
        assert_eq!(ask(13, 0, 0).await, (false, 0));
        assert_eq!(ask(22, 4, 1).await, (true, 5));
        assert_eq!(ask(23, 4, 60).await, (true, 4));
    }

    #[tokio::test(start_paused = true)]
    async fn one_request_that_fails_is_no_outage() {
        let outage = Outage::default();
        let fails = async || Err::<(), _>(Error::Generic { store: "S3", source: "it broke off".into() });
        let answer = outage.ask(Duration::default, ANSWER_MAX, fails(), async || Ok(())).await;
        assert!(answer.is_some_and(|answer| answer.is_err()) && !outage.is_away());
        assert!(
            outage.ask(Duration::default, ANSWER_MAX, fails(), fails).await.is_none() && outage.is_away()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn no_reader_waits_for_a_store_that_is_watched() {
        const SECOND: Duration = Duration::from_secs(1);
        let (outage, began) = (Outage::default(), Instant::now());
        // It answers again after a minute.
        let probe = async || {
            tokio::time::sleep_until(began + 60 * SECOND).await;
            Ok(())
        };
        let ask = async |at: u32| {
            tokio::time::sleep(at * SECOND).await;
            let asked = Instant::now();
            let answer = outage.ask(|| began.elapsed(), 2 * SECOND, probe(), probe).await;
            (answer.is_some(), asked.elapsed().as_secs())
        };
        tokio::select! {
            () = outage.watch(probe) => {}
            asked = async { tokio::join!(ask(0), ask(7), ask(11), ask(25), ask(59), ask(63)) } => {
                let (first, second, later, much_later, last, back) = asked;
                assert_eq!((first, second), ((false, 10), (false, 3)), "they wait together");
                assert_eq!((later, much_later, last), ((false, 0), (false, 0), (false, 0)));
                assert_eq!(back, (true, 0));
            }
        }
    }
}
