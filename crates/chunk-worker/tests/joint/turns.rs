//! A deterministic scheduler that runs one process at a time. Each process is a thread that blocks before every store
//! request until its next turn, so the seed alone decides how the requests interleave.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::Scope;

/// What happens to a process in its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Well,
    /// Its request has no effect.
    Refused,
    /// Its request has an effect, but the answer is lost.
    AnswerLost,
    /// No request has an effect any more, and the process starts anew.
    Killed,
}

/// Where a process has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    BeforeWork,
    BeforeRequest,
}

/// The side of the processes. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Gate(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    fates: Mutex<Receiver<Fate>>,
    /// `None` says that the process has ended.
    stops: SyncSender<Option<Stop>>,
    is_killed: AtomicBool,
    is_hit: AtomicBool,
}

/// How a piece of work begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// With what the process has in memory.
    Warm,
    /// After a kill.
    Cold,
}

impl Gate {
    /// Waits for the turn in which the next piece of work begins. `None` when the run is over.
    pub(crate) fn begin(&self) -> Option<Start> {
        let fate = self.stop(Stop::BeforeWork)?;
        self.0.is_hit.store(false, Ordering::SeqCst);
        let was_killed = self.0.is_killed.swap(false, Ordering::SeqCst);
        Some(if was_killed || fate == Fate::Killed { Start::Cold } else { Start::Warm })
    }

    /// Waits for the turn of a request, and returns what happens to it.
    pub(crate) fn request(&self) -> Fate {
        if self.0.is_killed.load(Ordering::SeqCst) {
            return Fate::Killed;
        }
        let fate = self.stop(Stop::BeforeRequest).unwrap_or(Fate::Killed);
        self.0.is_killed.store(fate == Fate::Killed, Ordering::SeqCst);
        self.0.is_hit.fetch_or(fate != Fate::Well, Ordering::SeqCst);
        fate
    }

    /// Returns true if a request of this piece of work was made to fail.
    pub(crate) fn is_hit(&self) -> bool {
        self.0.is_hit.load(Ordering::SeqCst)
    }

    fn stop(&self, stop: Stop) -> Option<Fate> {
        self.0.stops.send(Some(stop)).ok()?;
        self.0.fates.lock().unwrap().recv().ok()
    }
}

/// Says that a process has ended, also if it panics.
struct End(SyncSender<Option<Stop>>);

impl Drop for End {
    fn drop(&mut self) {
        let _run_is_over = self.0.send(None);
    }
}

/// The side of the seed. Dropping it ends the processes.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    processes: Vec<Process>,
}

#[derive(Debug)]
struct Process {
    fates: SyncSender<Fate>,
    stops: Receiver<Option<Stop>>,
    at: Stop,
}

impl Turns {
    /// Starts a process, and waits until it asks for its first turn.
    pub(crate) fn start<'scope>(
        &mut self,
        scope: &'scope Scope<'scope, '_>,
        work: impl FnOnce(&Gate) + Send + 'scope,
    ) {
        let (fates, its_fates) = sync_channel(0);
        let (its_stops, stops) = sync_channel(0);
        scope.spawn(move || {
            let _end = End(its_stops.clone());
            let fates = Mutex::new(its_fates);
            let is_killed = AtomicBool::default();
            let is_hit = AtomicBool::default();
            work(&Gate(Arc::new(Shared { fates, stops: its_stops, is_killed, is_hit })));
        });
        let at = stops.recv().unwrap().expect("the process has failed");
        self.processes.push(Process { fates, stops, at });
    }

    /// Lets a process run until it stops again.
    pub(crate) fn give(&mut self, process: usize, fate: Fate) {
        let process = &mut self.processes[process];
        process.fates.send(fate).unwrap();
        process.at = process.stops.recv().unwrap().expect("the process has failed");
    }

    pub(crate) fn is_between_work(&self, process: usize) -> bool {
        self.processes[process].at == Stop::BeforeWork
    }

    /// Lets a process end the piece of work that it has begun.
    pub(crate) fn finish(&mut self, process: usize) {
        while self.processes[process].at == Stop::BeforeRequest {
            self.give(process, Fate::Well);
        }
    }
}
