//! `Streams`: the streams of a process by name. They share one runtime, and one budget of memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use sealer::{Objects, Scratch};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use crate::condition::Condition;
use crate::log::home::Home;
use crate::output::Output;
use crate::stream::{Stream, StreamSettings};
use crate::tasks::{Task, step, tend_log, tend_output};

/// How often the files of old snapshots are removed.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// The streams of a process. Their tasks run until they are removed, or the last clone of this is dropped.
#[derive(Clone, Debug)]
pub struct Streams(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    runtime: Handle,
    clock: Clock,
    objects: Objects,
    running: Mutex<BTreeMap<String, Running>>,
    _sweeping: Task,
}

#[derive(Debug)]
struct Running {
    stream: Stream,
    /// Each with the way to wake it when its settings have changed.
    outputs: Vec<(Arc<Output>, Arc<Notify>, Task)>,
    _tending: Task,
}

impl Streams {
    /// Returns an empty set of streams. The unsealed records of all of them share the room of `scratch`.
    pub fn new(runtime: &Handle, scratch: &Scratch, clock: &Clock) -> Streams {
        let objects = Objects::new(scratch, clock);
        let kept = objects.clone();
        let sweep = async move {
            loop {
                tokio::time::sleep(SWEEP_EVERY).await;
                step(&kept, Objects::sweep).await;
            }
        };
        let (sweeping, running) = (Task::start(runtime, sweep), Mutex::default());
        Streams(Arc::new(Shared {
            runtime: runtime.clone(),
            clock: clock.clone(),
            objects,
            running,
            _sweeping: sweeping,
        }))
    }

    /// Starts a stream, or gives other settings to the one of this name, which keeps its home. It may wait for the
    /// disk, and must not be called for one name by two threads at once.
    pub fn open(&self, name: &str, home: Home, settings: StreamSettings) -> Stream {
        let Shared { runtime, clock, objects, running, .. } = &*self.0;
        let stream = self.get(name).unwrap_or_else(|| Stream::new(home, objects.scratch(), clock));
        // The tasks begin after this, so that no trim comes before the consumers.
        stream.configure(settings);
        let mut running = locked(running);
        let start = || Running {
            stream: stream.clone(),
            outputs: Vec::new(),
            _tending: Task::start(runtime, tend_log(stream.clone())),
        };
        let tasks = &mut running.entry(name.to_owned()).or_insert_with(start).outputs;
        let outputs = stream.outputs();
        tasks.retain(|(known, ..)| outputs.iter().any(|output| Arc::ptr_eq(known, output)));
        for output in outputs {
            if let Some((_, configured, _)) = tasks.iter().find(|(known, ..)| Arc::ptr_eq(known, &output)) {
                configured.notify_one();
                continue;
            }
            let configured = Arc::new(Notify::new());
            let work =
                tend_output(Arc::clone(&output), stream.log().changes.subscribe(), Arc::clone(&configured));
            tasks.push((output, configured, Task::start(runtime, work)));
        }
        stream
    }

    /// Returns the stream of this name.
    pub fn get(&self, name: &str) -> Option<Stream> {
        locked(&self.0.running).get(name).map(|running| running.stream.clone())
    }

    /// Returns all streams with their names, in order.
    pub fn all(&self) -> Vec<(String, Stream)> {
        locked(&self.0.running).iter().map(|(name, running)| (name.clone(), running.stream.clone())).collect()
    }

    /// Ends the tasks of a stream, and closes its log. It may wait for the disk, but not for a store.
    pub fn close(&self, name: &str) {
        let removed = locked(&self.0.running).remove(name);
        if let Some(Err(error)) = removed.map(|running| running.stream).as_ref().map(Stream::close) {
            tracing::debug!(stream = name, %error, "its log had failed before it was closed");
        }
    }

    /// Returns the files of the snapshots of all streams.
    pub fn objects(&self) -> &Objects {
        &self.0.objects
    }

    /// Returns what needs care in all streams. It waits for nothing.
    pub fn health(&self) -> Vec<Condition> {
        self.all().iter().flat_map(|(_, stream)| stream.health()).collect()
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.0.runtime
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.0.clock
    }
}
