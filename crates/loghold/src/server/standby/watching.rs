//! `FailoverMonitor`: tracks the namespace's successive owners until this standby has claimed it, and logs what
//! happens.

use std::sync::Arc;
use std::time::Duration;

use chunk_store::spawn_store_work;
use streams::{Door, Sight, Standby, Task};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

use crate::args::settings::HOLD_DIR;
use crate::process::again::was_overtaken;
use crate::process::exit::{Failure, Outcome};
use crate::server::chosen::Chosen;
use crate::server::named::failure_of_start;
use crate::server::s3::CACHE_DIR;
use crate::server::standby::probing::{Reach, probe, why_unfit};
use crate::server::supervisor::TABLES_DIR;
use crate::server::to_owner::Route;
use crate::terminal::notes::Notes;

/// The poll intervals for the bucket, where every request costs money. Polling is faster for a while after the owner
/// stops responding, to keep a failover short.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const EAGER_EVERY: Duration = Duration::from_millis(50);
const EAGER_FOR: Duration = Duration::from_secs(15);

/// The timeout after which a standby decides whether it can replace an unreachable owner. If it cannot, and has never
/// reached an owner, it exits.
const STARTING_MAX: Duration = Duration::from_secs(2);
/// The timeout after which a standby that has never reached an owner exits, if that owner still writes heartbeats.
const LIVING_MAX: Duration = Duration::from_secs(20);

pub(super) struct Watching {
    standby: Arc<Mutex<Standby>>,
    chosen: Arc<Chosen>,
    door: Door,
    route: watch::Sender<Route>,
    /// Whether this server has ever reached an owner, or been one. If not, it may be misconfigured, and must not wait
    /// forever.
    belongs: bool,
    /// The error of the last poll of the bucket, if it failed.
    failure: Option<String>,
}

impl Watching {
    pub(super) fn new(
        standby: Standby,
        config: &Arc<Chosen>,
        endpoints: Door,
        route: &watch::Sender<Route>,
    ) -> Watching {
        Watching {
            standby: Arc::new(Mutex::new(standby)),
            chosen: Arc::clone(config),
            door: endpoints,
            route: route.clone(),
            belongs: was_overtaken(),
            failure: None,
        }
    }

    /// Returns once this server has claimed the namespace. Calls `on_ready` whenever an owner becomes reachable.
    pub(super) async fn until_claimed(mut self, mut on_ready: impl FnMut() -> Outcome<()>) -> Outcome<()> {
        while !self.follow_one(&mut on_ready).await? {}
        Ok(())
    }

    /// Monitors the current owner until ownership changes. Returns true if this server has claimed the namespace, and
    /// false if another server has.
    async fn follow_one(&mut self, on_ready: &mut impl FnMut() -> Outcome<()>) -> Outcome<bool> {
        let owner = self.standby.lock().await.owner().clone();
        let (sender, mut reachability) = watch::channel(Reach::Unknown);
        let probes = probe(
            owner.clone(),
            Arc::clone(&self.chosen),
            self.door.clone(),
            self.route.clone(),
            sender.clone(),
        );
        let _probes = Task::start(&Handle::current(), probes);
        let mut previous = Reach::Unknown;
        let mut since = Instant::now();
        let mut polled_at = None;
        let mut is_decided = false;
        loop {
            let current = *reachability.borrow_and_update();
            if current != previous {
                previous = current;
                since = Instant::now();
                is_decided = false;
                if current == Reach::Answers {
                    self.greet().await?;
                    on_ready()?;
                }
            }
            let polls_fast = current != Reach::Answers && since.elapsed() < EAGER_FOR;
            let interval = if polls_fast { LOOK_EVERY / 4 } else { LOOK_EVERY };
            let mut status = if current == Reach::Answers {
                Sight::Quiet
            } else {
                self.look(Standby::look_for_farewell).await
            };
            if status == Sight::Quiet && polled_at.is_none_or(|at: Instant| at.elapsed() >= interval) {
                polled_at = Some(Instant::now());
                status = self.look(Standby::look).await;
            }
            if status == Sight::Claimed || self.standby.lock().await.owner().id != owner.id {
                return Ok(status == Sight::Claimed);
            }
            if current == Reach::Silent && !is_decided && since.elapsed() > STARTING_MAX {
                is_decided = self.judge_silence().await?;
            }
            if current == Reach::Silent
                && status == Sight::Alive
                && !self.belongs
                && since.elapsed() > LIVING_MAX
            {
                return Err(self.refusal().await.hint(
                    "that daemon lives: to stand by for it, let it listen where this machine can reach it, and see its --advertise; for tables of its own, give this one --namespace NAME",
                ));
            }
            drop(timeout(if polls_fast { EAGER_EVERY } else { LOOK_EVERY }, reachability.changed()).await);
        }
    }

    async fn ask<T: Send + 'static>(
        &self,
        work: fn(&mut Standby) -> Result<T, streams::Error>,
    ) -> Result<T, streams::Error> {
        let mut standby = Arc::clone(&self.standby).lock_owned().await;
        spawn_store_work(move || work(&mut standby)).await.unwrap_or(Err(streams::Error::Interrupted))
    }

    async fn look(&mut self, check: fn(&mut Standby) -> Result<Sight, streams::Error>) -> Sight {
        let status = self.ask(check).await;
        let error = status.as_ref().err().map(ToString::to_string);
        if let Some(reason) = &error
            && self.failure.is_none()
        {
            self.notes().say(&format!("this standby cannot take over while the bucket fails: {reason}"));
        }
        self.failure = error;
        status.unwrap_or(Sight::Quiet)
    }

    async fn greet(&mut self) -> Outcome<()> {
        self.belongs = true;
        if self.ask(|standby| standby.empty_directory()).await? {
            self.remove_copies();
        }
        let owner = self.standby.lock().await.owner().clone();
        let notes = self.notes();
        let endpoints = owner.door.unwrap_or_default();
        notes.say(&match why_unfit(&self.door, &endpoints) {
            Some(reason) => format!(
                "standing by for the daemon of {}, and passing nothing on, because {reason}",
                owner.place
            ),
            None => {
                format!("standing by for the daemon of {}, and passing all requests on to it", owner.place)
            }
        });
        if endpoints.options != self.door.options {
            let theirs = endpoints.options.join(" ");
            let ours = self.door.options.join(" ");
            notes.tell(&format!(
                "the owner has begun with `{theirs}`, and after a take-over `{ours}` will count"
            ));
        }
        Ok(())
    }

    /// Deletes the bucket cache and the files of snapshots, which also contain rows, after the data directory was
    /// emptied.
    fn remove_copies(&self) {
        let Some(location) = &self.chosen.location else { return };
        let Ok(hold) = host::Disk::open_existing(&location.dir.join(HOLD_DIR)) else { return };
        let cache = host::OwnNames(&["%", "LOCK", "versions", "lists/%/**"]);
        let tables = host::OwnNames(&["names.json", "scratch/#"]);
        for (dir, names) in [(CACHE_DIR, cache), (TABLES_DIR, tables)] {
            if let Err(error) = hold.remove_own(dir.as_ref(), names) {
                self.notes().say(&format!("copies of rows stay on this machine: {error}"));
            }
        }
    }

    /// Decides whether a failover from the unreachable owner is safe, and logs the result. Returns false if the bucket
    /// failed and the check must be retried.
    async fn judge_silence(&self) -> Outcome<bool> {
        let Ok(can_fail_over) = self.ask(|standby| standby.may_go_on()).await else { return Ok(false) };
        let reason = if let Route::Held { reason, .. } = &*self.route.borrow() {
            reason.clone()
        } else {
            String::new()
        };
        match (can_fail_over, self.belongs) {
            (true, _) => self.notes().say(&format!("{reason}; this one takes over if the bucket shows no sign of it")),
            (false, true) => self.notes().tell(&format!(
                "{reason}; it may have records that the bucket lacks, so start it again, or start this one with --take-over"
            )),
            (false, false) => return Err(self.refusal().await),
        }
        Ok(true)
    }

    async fn refusal(&self) -> Failure {
        let error = failure_of_start(self.standby.lock().await.refusal());
        match &*self.route.borrow() {
            Route::Held { reason, .. } => {
                Failure { message: format!("{}, and {}", error.message, why_short(reason)), ..error }
            }
            Route::To(_) => error,
        }
    }

    fn notes(&self) -> Notes {
        Notes::new(&self.chosen.settings)
    }
}

/// Replaces the owner's name in `reason` by "it", for a message that already names the owner.
fn why_short(reason: &str) -> String {
    reason
        .find("does not answer")
        .map_or_else(|| "it does not answer".to_owned(), |index| format!("it {}", reason.split_at(index).1))
}
