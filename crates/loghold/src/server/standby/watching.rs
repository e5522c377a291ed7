//! `Watching`: follows the owners of a namespace until this daemon has it, and says what it sees.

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

/// How often the bucket is asked, which costs money. It is more often for a while after the owner has stopped answering.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const EAGER_EVERY: Duration = Duration::from_millis(50);
const EAGER_FOR: Duration = Duration::from_secs(15);

/// How long a daemon that has never reached an owner waits for one that it cannot replace, and for one that lives.
const STARTING_MAX: Duration = Duration::from_secs(2);
const LIVING_MAX: Duration = Duration::from_secs(20);

pub(super) struct Watching {
    standby: Arc<Mutex<Standby>>,
    chosen: Arc<Chosen>,
    door: Door,
    route: watch::Sender<Route>,
    /// Whether it has been one of the namespace's daemons. Otherwise it may be a stray one, which must not wait for ever.
    belongs: bool,
    /// Why the bucket did not answer the last time.
    failure: Option<String>,
}

impl Watching {
    pub(super) fn new(
        standby: Standby,
        (chosen, door): (&Arc<Chosen>, Door),
        route: &watch::Sender<Route>,
    ) -> Watching {
        let (standby, chosen) = (Arc::new(Mutex::new(standby)), Arc::clone(chosen));
        Watching { standby, chosen, door, route: route.clone(), belongs: was_overtaken(), failure: None }
    }

    /// Returns when this daemon has claimed the namespace. `on_duty` is called once it has reached an owner.
    pub(super) async fn until_claimed(mut self, mut on_duty: impl FnMut() -> Outcome<()>) -> Outcome<()> {
        while !self.follow_one(&mut on_duty).await? {}
        Ok(())
    }

    /// Returns true if this daemon has claimed the namespace, and false if another one has.
    async fn follow_one(&mut self, on_duty: &mut impl FnMut() -> Outcome<()>) -> Outcome<bool> {
        let owner = self.standby.lock().await.owner().clone();
        let (sender, mut reach) = watch::channel(Reach::Unknown);
        let probes = probe(
            owner.clone(),
            (Arc::clone(&self.chosen), self.door.clone()),
            self.route.clone(),
            sender.clone(),
        );
        let _probes = Task::start(&Handle::current(), probes);
        let (mut before, mut since, mut looked_at, mut is_judged) =
            (Reach::Unknown, Instant::now(), None, false);
        loop {
            let now = *reach.borrow_and_update();
            if std::mem::replace(&mut before, now) != now {
                (since, is_judged) = (Instant::now(), false);
                if now == Reach::Answers {
                    self.greet().await.and_then(|()| on_duty())?;
                }
            }
            let is_eager = now != Reach::Answers && since.elapsed() < EAGER_FOR;
            let every = if is_eager { LOOK_EVERY / 4 } else { LOOK_EVERY };
            let mut sight = if now == Reach::Answers {
                Sight::Quiet
            } else {
                self.look(Standby::look_for_farewell).await
            };
            if sight == Sight::Quiet && looked_at.is_none_or(|at: Instant| at.elapsed() >= every) {
                (looked_at, sight) = (Some(Instant::now()), self.look(Standby::look).await);
            }
            if sight == Sight::Claimed || self.standby.lock().await.owner().id != owner.id {
                return Ok(sight == Sight::Claimed);
            }
            if now == Reach::Silent && !is_judged && since.elapsed() > STARTING_MAX {
                is_judged = self.judge_silence().await?;
            }
            if now == Reach::Silent && sight == Sight::Alive && !self.belongs && since.elapsed() > LIVING_MAX
            {
                return Err(self.refusal().await.hint(
                    "that daemon lives: to stand by for it, let it listen where this machine can reach it, and see its --advertise; for tables of its own, give this one --namespace NAME",
                ));
            }
            drop(timeout(if is_eager { EAGER_EVERY } else { LOOK_EVERY }, reach.changed()).await);
        }
    }

    async fn ask<T: Send + 'static>(
        &self,
        work: fn(&mut Standby) -> Result<T, streams::Error>,
    ) -> Result<T, streams::Error> {
        let mut standby = Arc::clone(&self.standby).lock_owned().await;
        spawn_store_work(move || work(&mut standby)).await.unwrap_or(Err(streams::Error::Interrupted))
    }

    async fn look(&mut self, look: fn(&mut Standby) -> Result<Sight, streams::Error>) -> Sight {
        let sight = self.ask(look).await;
        let failure = sight.as_ref().err().map(ToString::to_string);
        if let Some(why) = failure.as_ref().filter(|_| self.failure.is_none()) {
            self.notes().say(&format!("this standby cannot take over while the bucket fails: {why}"));
        }
        self.failure = failure;
        sight.unwrap_or(Sight::Quiet)
    }

    async fn greet(&mut self) -> Outcome<()> {
        self.belongs = true;
        if self.ask(|standby| standby.empty_directory()).await? {
            self.remove_copies();
        }
        let (owner, notes) = (self.standby.lock().await.owner().clone(), self.notes());
        let door = owner.door.unwrap_or_default();
        notes.say(&match why_unfit(&self.door, &door) {
            Some(why) => format!(
                "standing by for the daemon of {}, and passing nothing on, because {why}",
                owner.place
            ),
            None => {
                format!("standing by for the daemon of {}, and passing all requests on to it", owner.place)
            }
        });
        if door.options != self.door.options {
            let (theirs, ours) = (door.options.join(" "), self.door.options.join(" "));
            notes.tell(&format!(
                "the owner has begun with `{theirs}`, and after a take-over `{ours}` will count"
            ));
        }
        Ok(())
    }

    /// The cache and the files of snapshots have rows too.
    fn remove_copies(&self) {
        let hold = self
            .chosen
            .location
            .as_ref()
            .and_then(|own| host::Disk::open_existing(&own.dir.join(HOLD_DIR)).ok());
        let Some(hold) = hold else { return };
        let cache = host::OwnNames(&["%", "LOCK", "versions", "lists/%/**"]);
        let tables = host::OwnNames(&["names.json", "scratch/#"]);
        for (dir, names) in [(CACHE_DIR, cache), (TABLES_DIR, tables)] {
            if let Err(error) = hold.remove_own(dir.as_ref(), names) {
                self.notes().say(&format!("copies of rows stay on this machine: {error}"));
            }
        }
    }

    /// Returns false if the bucket has to be asked again.
    async fn judge_silence(&self) -> Outcome<bool> {
        let Ok(may_go_on) = self.ask(|standby| standby.may_go_on()).await else { return Ok(false) };
        let why = if let Route::Held(why, _) = &*self.route.borrow() { why.clone() } else { String::new() };
        match (may_go_on, self.belongs) {
            (true, _) => self.notes().say(&format!("{why}; this one takes over if the bucket shows no sign of it")),
            (false, true) => self.notes().tell(&format!(
                "{why}; it may have records that the bucket lacks, so start it again, or start this one with --take-over"
            )),
            (false, false) => return Err(self.refusal().await),
        }
        Ok(true)
    }

    async fn refusal(&self) -> Failure {
        let refusal = failure_of_start(self.standby.lock().await.refusal());
        match &*self.route.borrow() {
            Route::Held(why, _) => {
                Failure { message: format!("{}, and {}", refusal.message, why_short(why)), ..refusal }
            }
            Route::To(_) => refusal,
        }
    }

    fn notes(&self) -> Notes {
        Notes::new(&self.chosen.settings)
    }
}

/// Leaves out the name of the owner, which the sentence has already.
fn why_short(why: &str) -> String {
    why.find("does not answer")
        .map_or_else(|| "it does not answer".to_owned(), |at| format!("it {}", why.split_at(at).1))
}
