//! Creates the streams of a run. The process that writes the log has the one that takes all changes. Every other
//! process that serves or seals has its own.

use std::sync::Arc;

use host::sim::{ManualClock, SimDisk};
use sealer::{Plan, Scratch, Store};
use streams::{
    Change, Error, LogLocation, Output, OutputEvent, OutputSettings, PlanSource, SealingMode,
    SingleLogConfig, Stream, Streams, Target,
};

/// So little that some files of the head are on the disk.
const MEMORY_BYTES_MAX: u64 = 2000;

#[derive(Debug)]
struct Fixed(Plan, Store);

impl PlanSource for Fixed {
    fn plan(&self) -> Result<Plan, sealer::Error> {
        Ok(self.0.clone())
    }

    fn store(&self, _: &Plan) -> Result<Store, sealer::Error> {
        Ok(self.1.clone())
    }

    fn is_store_trusted(&self) -> bool {
        true
    }

    fn report(&self, _: OutputEvent<'_>) {}
}

/// Returns a stream of the log on this disk, and the room for its unsealed records.
pub(crate) fn stream_on(sim: &SimDisk, time: &ManualClock) -> (Stream, Scratch) {
    let scratch = Scratch::on_disk(SimDisk::new(0).disk(), MEMORY_BYTES_MAX).unwrap();
    (Stream::new(LogLocation::Simulated(sim.disk()), &scratch, &time.clock()), scratch)
}

/// Gives a stream one dataset, in the place of the one that it had.
pub(crate) fn output_of(stream: &Stream, plan: &Plan, store: &Store, sealing: SealingMode) -> Arc<Output> {
    stream.configure(SingleLogConfig::default());
    let output = OutputSettings {
        name: plan.consumer.clone(),
        source: Arc::new(Fixed(plan.clone(), store.clone())),
        sealing,
    };
    stream.configure(SingleLogConfig { outputs: vec![output], ..SingleLogConfig::default() });
    stream.outputs().pop().unwrap()
}

pub(crate) fn change<C: Change>(stream: &Stream, change: C) -> Result<C::Response, Error> {
    let streams = Streams::without_tasks(&Scratch::in_memory(0), &host::Clock::system());
    tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap()
        .block_on(streams.change(Target::Stream(stream), change))
}
