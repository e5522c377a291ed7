//! The starts of servers: on the same disk, on an empty one, on that of a former owner, and from a backup.

use std::sync::Arc;

use host::locked;
use host::sim::SimDisk;

use super::Setup;
use super::model::Directory;
use super::run::Run;
use crate::IfClaimed;
use crate::simulation::bucket::{Bucket, Fault};
use crate::simulation::server::{Command, client_of};
use crate::simulation::warnings;

/// A data directory that no server uses.
pub(super) struct Shelved {
    /// The step in which it was lost or copied.
    step: u64,
    disk: SimDisk,
    directory: Directory,
}

pub(super) fn command(setup: Setup, bucket: &Arc<Bucket>, disk: &SimDisk, if_claimed: IfClaimed) -> Command {
    Command { ack: setup.ack, if_claimed, ..Command::new(client_of(bucket), disk) }
}

impl Run {
    pub(super) fn restart(&mut self) {
        self.start(&self.machine.disk.clone(), IfClaimed::Fail);
    }

    pub(super) fn lose_machine(&mut self) {
        let disk = SimDisk::new(self.random.next());
        self.take_over(&disk, Directory::default());
        if !self.setup.has_journal() {
            self.create_readers();
        }
    }

    pub(super) fn bring_back_owner(&mut self) {
        let Some(index) = self.pick_index(self.former_owners.len()) else { return };
        let owner = self.former_owners.remove(index);
        println!("    the owner until step {}", owner.step);
        self.take_over(&owner.disk, owner.directory);
    }

    pub(super) fn back_up(&mut self) {
        self.backups.push(self.shelve());
    }

    pub(super) fn restore(&mut self) {
        let Some(index) = self.pick_index(self.backups.len()) else {
            println!("    there is no backup, so one is taken");
            return self.back_up();
        };
        let backup = &self.backups[index];
        println!("    the backup of step {}", backup.step);
        self.take_over(&backup.disk.fork(), backup.directory.clone());
    }

    fn shelve(&self) -> Shelved {
        Shelved { step: self.step, disk: self.machine.disk.fork(), directory: self.model.current.clone() }
    }

    fn take_over(&mut self, disk: &SimDisk, directory: Directory) {
        self.machine.disk.crash();
        self.former_owners.push(self.shelve());
        warnings::take();
        self.start(disk, IfClaimed::TakeOver);
        self.model.has_withheld = warnings::take().iter().any(|warning| warning.says("or superseded there"));
        self.model.unreplicated.clear();
        self.model.check_take_over(self.setup, self.view(), directory);
    }

    fn start(&mut self, disk: &SimDisk, if_claimed: IfClaimed) {
        self.end_outage();
        disk.crash();
        for _ in 0..std::mem::take(&mut self.interruptions) {
            self.interrupt_start(disk, if_claimed);
        }
        let started = command(self.setup, &self.bucket, disk, if_claimed).start(&self.world);
        let server = started.expect("the server does not start");
        self.machine = server.machine;
        self.client = server.client;
    }

    fn interrupt_start(&mut self, disk: &SimDisk, if_claimed: IfClaimed) {
        let (calls, requests) = self.measure_start(disk, if_claimed);
        let command = command(self.setup, &self.bucket, disk, if_claimed);
        if self.random.once_in(2) {
            let call = 1 + self.random.below(calls);
            println!("    the power is cut at call {call} of {calls}");
            disk.crash_at(disk.calls() + call);
        } else {
            let fault = if self.random.once_in(2) { Fault::Dropped } else { Fault::ResponseLost };
            let request = self.random.below(requests);
            println!("    {fault:?} after {request} of {requests} requests");
            *locked(&command.client.fault) = Some((request, fault));
        }
        let _stopped_by_the_crash = command.start(&self.world);
        disk.crash();
    }

    /// Rehearses a start on copies, and returns its disk calls and bucket requests, so that a fault can hit any.
    fn measure_start(&self, disk: &SimDisk, if_claimed: IfClaimed) -> (u64, u64) {
        let bucket = Arc::new(Bucket::default());
        locked(&bucket.objects).clone_from(&locked(&self.bucket.objects));
        let rehearsal = command(self.setup, &bucket, &disk.fork(), if_claimed);
        *locked(&rehearsal.client.fault) = Some((u64::MAX, Fault::Dropped));
        let server = rehearsal.start(&self.world).expect("the server does not start");
        let (requests_left, _) = locked(&server.client.fault).take().unwrap();
        (rehearsal.disk.calls() - disk.calls(), u64::MAX - requests_left)
    }
}
