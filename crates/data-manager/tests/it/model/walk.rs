//! A random walk: calls, faults, crashes and restarts in any order, checked by the oracle after each step.
//! The seed determines the whole walk, and a failure prints the last steps.

use std::collections::VecDeque;
use std::fmt::Display;
use std::time::Duration;

use data_manager::ChunkRef;
use data_manager::assignment::{Assignment, Dropping, Priority};
use data_manager::data_manager::DataManagerImpl;
use data_manager::data_source::SourceErrorKind;
use data_manager::verify::Verify;
use host::sim::{Fault, Times};

use crate::model::absence::{Absence, Part};
use crate::model::leases::Promises;
use crate::model::look::Look;
use crate::model::oracle::{End, Oracle, Wish};
use crate::model::source::{Flavour, Manner, blocks, chunk, dataset, files, flavour, id, place};
use crate::model::world::World;
use host::sim::Random;

const CHUNKS: u8 = 20;

/// The lines of the story that a failure prints.
const STORY_LINES: usize = 200;

/// The most pins at once.
const PINS_MAX: usize = 6;

pub(crate) struct Walk {
    seed: u64,
    random: Random,
    pub(crate) world: World,
    pub(crate) oracle: Oracle,
    pins: Vec<ChunkRef>,
    leases: Promises,
    absence: Absence,
    /// Something came back since the last start.
    is_back: bool,
    /// Every event, and the number of disk calls at each step. Two walks with the same seed must have the
    /// same story.
    pub(crate) story: VecDeque<String>,
    story_lines_max: usize,
    step: u64,
    /// The disk call at which everything stops. `off_end` says how.
    off_at: Option<u64>,
    off_end: End,
    /// A call was made to fail since the last start, so files may stay in the trash until the next one.
    has_fault: bool,
}

impl Walk {
    pub(crate) fn new(seed: u64) -> Walk {
        Walk {
            seed,
            random: Random::new(seed),
            world: World::started(seed),
            oracle: Oracle::new(CHUNKS),
            pins: Vec::new(),
            leases: Promises::default(),
            absence: Absence::default(),
            is_back: false,
            story: VecDeque::new(),
            story_lines_max: STORY_LINES,
            step: 0,
            off_at: None,
            off_end: End::PowerCut,
            has_fault: false,
        }
    }

    /// Keeps the whole story.
    pub(crate) fn telling_all(mut self) -> Walk {
        self.story_lines_max = usize::MAX;
        self
    }

    pub(crate) fn run(&mut self, steps: u64) {
        for _ in 0..steps {
            self.step += 1;
            self.act();
            self.listen();
            self.check();
        }
        self.settle_down();
    }

    fn tell(&mut self, line: impl Display) {
        if self.story.len() >= self.story_lines_max {
            self.story.pop_front();
        }
        self.story.push_back(format!("{}: {line}", self.step));
    }

    fn must<T>(&self, result: Result<T, String>) -> T {
        result.unwrap_or_else(|reason| {
            let story: Vec<&str> = self.story.iter().map(String::as_str).collect();
            let calls = self.world.last_calls(80).join("\n");
            panic!(
                "{reason}\nLOGHOLD_SEED={} at step {}\n{}\nthe disk's last calls:\n{calls}",
                self.seed,
                self.step,
                story.join("\n")
            )
        })
    }

    /// Cuts the power at the `call`th disk call from now.
    pub(crate) fn cut_power_in(&mut self, call: u64) {
        let at = self.world.sim.calls() + call;
        self.world.sim.crash_at(at);
        self.off_at = Some(at);
        self.off_end = End::PowerCut;
    }

    /// Makes the `call`th disk call from now fail.
    pub(crate) fn fail_in(&mut self, call: u64, fault: Fault) {
        self.has_fault = true;
        self.oracle.may_quarantine |= fault == Fault::Eio;
        self.world.sim.fail_call(self.world.sim.calls() + call, fault, Times::Once);
    }

    pub(crate) fn pin(&mut self, number: u8) {
        self.pins.push(self.world.pin(number));
    }

    pub(crate) fn unpin_all(&mut self) {
        self.pins.clear();
    }

    /// Waits until all immediate work is done or the power is cut.
    pub(crate) fn come_to_rest(&mut self) {
        for _ in 0..40 {
            if self.is_off() {
                return;
            }
            self.world.pass(Duration::from_millis(20));
            self.listen();
            if !self.is_off() {
                self.pins.iter().for_each(|pin| self.expect_whole(pin));
                self.check_leases();
            }
        }
    }

    fn is_off(&self) -> bool {
        self.off_at.is_some_and(|at| self.world.sim.calls() >= at)
    }

    // ---- one step ----

    fn act(&mut self) {
        let number = u8::try_from(self.random.below(CHUNKS.into())).unwrap();
        match self.random.below(1_000) {
            0..240 => self.download(number),
            240..262 => self.take_lease(number),
            262..272 => self.renew_lease(),
            272..280 => self.release_lease(),
            280..460 => self.delete(number),
            460..560 => self.find(number),
            560..640 => self.unpin(),
            640..830 => self.let_time_pass(),
            830..850 => self.apply(),
            850..915 => self.turn_source(number),
            915..924 => self.take_away(number),
            924..930 => self.bring_back(),
            930..940 => self.world.source.change(number),
            940..946 => self.delete_many(),
            946..950 => self.rot(number),
            950..965 => self.break_disk(),
            965..970 => self.change_capacity(),
            970..982 => self.plan_power_cut(),
            982..987 => self.restart(End::PowerCut),
            987..991 => self.restart(End::Killed),
            991..994 => self.restart(End::Closed),
            994..997 => self.settle_down(),
            _ => self.verify(),
        }
        if !self.is_off() && self.random.once_in(2) {
            let times = self.random.below(12);
            self.world.step(times);
        }
        if self.is_off() {
            self.restart(End::PowerCut);
        }
    }

    pub(crate) fn download(&mut self, number: u8) {
        self.listen();
        let signature = self.random.below(3);
        self.tell(format!("download {number}"));
        let result = self.world.call(|hold| hold.download_chunk(chunk(number, signature)));
        if self.is_rightly_refused(&result) {
            return;
        }
        self.must(result.map_err(|error| format!("the download of {number} was refused: {error}")));
        self.oracle.downloaded(number);
    }

    /// Returns whether a request was refused by a hold in which a sync has failed. It has changed nothing then.
    fn is_rightly_refused(&self, result: &data_manager::error::Result<()>) -> bool {
        let has_failed = || self.world.call(|hold| hold.data_dirs().iter().all(|dir| dir.until_restart));
        result.as_ref().is_err_and(|error| error.kind() == data_manager::ErrorKind::Io) && has_failed()
    }

    pub(crate) fn delete(&mut self, number: u8) {
        self.listen();
        self.tell(format!("delete {number}"));
        self.world.call(|hold| hold.delete_chunk(id(number)));
        self.oracle.deleted(number);
    }

    /// Deletes more chunks than can be removed at once, with pins and new downloads in between.
    fn delete_many(&mut self) {
        for number in 0..CHUNKS / 2 {
            self.delete(number);
        }
        let times = self.random.below(30);
        self.world.step(times);
        for number in 0..CHUNKS / 4 {
            self.download(number);
            if self.world.list().contains(&number) && self.pins.len() < PINS_MAX {
                self.pins.push(self.world.pin(number));
                self.delete(number);
            }
        }
    }

    fn find(&mut self, number: u8) {
        let block = blocks(number).start + self.random.below(12);
        let found = self.world.call(|hold| hold.find_chunk(dataset(number), block));
        let listed = self.world.list();
        let starts = listed
            .iter()
            .filter(|other| dataset(**other) == dataset(number) && blocks(**other).contains(&block));
        let highest = starts.map(|other| blocks(*other).start).max();
        if found.as_ref().map(|chunk| chunk.block_range().start) != highest {
            self.must(Err::<(), _>(format!(
                "block {block} is answered by {found:?}, and {listed:?} are listed"
            )));
        }
        let Some(found) = found else { return };
        self.expect_whole(&found);
        if self.pins.len() < PINS_MAX {
            self.tell(format!("pin {}", found.id()[0]));
            self.pins.push(found);
        }
    }

    fn unpin(&mut self) {
        if !self.pins.is_empty() {
            let pin = usize::try_from(self.random.below(self.pins.len() as u64)).unwrap();
            let pin = self.pins.swap_remove(pin);
            self.tell(format!("unpin {}", pin.id()[0]));
        }
    }

    pub(crate) fn take_lease(&mut self, number: u8) {
        let chunks: Vec<ChunkRef> = [number, (number + 1) % CHUNKS]
            .into_iter()
            .filter_map(|number| self.world.call(|hold| hold.get_chunk(id(number))))
            .chain(self.pins.last().cloned())
            .collect();
        if chunks.is_empty() || self.leases.is_full() {
            return;
        }
        let lifetime = Duration::from_secs(1 + self.random.below(120));
        let name = format!("l{}-{}", self.step, self.world.sim.calls());
        self.tell(format!(
            "lease {name} of {:?}",
            chunks.iter().map(|chunk| chunk.id()[0]).collect::<Vec<_>>()
        ));
        match self.world.lease(&name, &chunks, lifetime) {
            Ok(lease) => self.leases.took(lease),
            Err(error) => self.expect_trouble(&format!("a lease was refused: {error}")),
        }
    }

    fn renew_lease(&mut self) {
        let lifetime = Duration::from_secs(1 + self.random.below(120));
        let now = self.world.wall();
        let Some(lease) = self.leases.take_one(self.random.below(8), now) else { return };
        self.tell(format!("renew {}", lease.name));
        match self.world.renew(&lease, lifetime) {
            Ok(renewed) => self.leases.took(renewed),
            Err(error) => {
                // It is unknown whether the lease has its old or its new end.
                self.leases.took_until(lease, now + lifetime);
                self.expect_trouble(&format!("a renewal was refused: {error}"));
            }
        }
    }

    pub(crate) fn release_lease(&mut self) {
        let Some(lease) = self.leases.take_one(self.random.below(8), self.world.wall()) else { return };
        self.tell(format!("release {}", lease.name));
        if let Err(error) = self.world.release(&lease) {
            self.expect_trouble(&format!("a release was refused: {error}"));
        }
    }

    /// Notes an error. Only a fault, a full disk or a cut excuses it.
    fn expect_trouble(&mut self, error: &str) {
        self.tell(error);
        self.listen();
        if !(self.is_off() || self.has_fault || self.oracle.may_be_full || self.oracle.is_poisoned) {
            self.must(Err::<(), _>(error.to_string()));
        }
    }

    /// Checks that the chunks of all leases are there and complete, whatever was deleted, cut off or
    /// restarted since.
    fn check_leases(&mut self) {
        if self.oracle.may_quarantine {
            // A good chunk may look damaged while reads fail, and may then be put aside.
            return self.leases.clear();
        }
        for (name, number) in self.leases.promised(self.world.wall()) {
            if let Look::Broken(reason) = self.world.look_where_it_stands(number)
                && !self.oracle.may_be_broken(number)
            {
                self.must(Err::<(), _>(format!("the lease {name} holds chunk {number}, and {reason}")));
            }
        }
    }

    /// Moves a mount, a directory or a file away. This is neither a fault of the disk nor a deletion.
    fn take_away(&mut self, number: u8) {
        let part = match self.random.below(4) {
            0 => Part::Dataset,
            1 => Part::Chunk,
            2 => Part::File,
            _ => Part::Record,
        };
        // A fault that is planned for the hold would affect the move itself.
        if self.has_fault || self.off_at.is_some() || self.oracle.is_poisoned {
            return;
        }
        self.listen();
        let is_taken = if self.random.once_in(5) {
            self.absence.put_out_of_reach(&self.world.sim, number).then_some(Part::Dataset)
        } else {
            self.absence.take(&self.world.sim, number, part).then_some(part)
        };
        if let Some(part) = is_taken {
            self.tell(format!("{part:?} of {number} is away"));
            let is_hit = |other: &u8| match part {
                Part::Dataset => dataset(*other) == dataset(number),
                _ => *other == number,
            };
            self.oracle.went_away((0..CHUNKS).filter(is_hit));
        }
    }

    fn bring_back(&mut self) {
        if self.has_fault || self.off_at.is_some() || self.oracle.is_poisoned {
            return;
        }
        self.listen();
        if self.absence.bring_one_back(&self.world.sim).is_some() {
            self.tell("something is back");
            self.oracle.came_back();
            self.is_back = true;
        }
    }

    /// Flips a bit of a chunk, and lets the hold read everything. Only chunks with digests, because the
    /// source may have new versions of the others.
    fn rot(&mut self, number: u8) {
        if !self.is_off() && self.rot_unseen(number - number % 4) {
            self.verify();
        }
    }

    /// The same, but without reading.
    pub(crate) fn rot_unseen(&mut self, number: u8) -> bool {
        assert_eq!(flavour(number), Flavour::Digests);
        self.listen();
        let is_here = self.world.sim.rot(&place(number).join(files(number)[0].0), 7, 1).is_ok();
        if is_here {
            self.tell(format!("rot in {number}"));
            self.oracle.rotted(number);
        }
        is_here
    }

    fn let_time_pass(&mut self) {
        let time = match self.random.below(4) {
            0 => Duration::ZERO,
            1 => Duration::from_millis(self.random.below(50)),
            2 => Duration::from_millis(self.random.below(2_000)),
            _ => Duration::from_secs(self.random.below(90)),
        };
        self.world.pass(time);
    }

    fn apply(&mut self) {
        self.listen();
        let members: Vec<u8> = (0..CHUNKS).filter(|_| self.random.once_in(2)).collect();
        let drop = match self.random.below(3) {
            0 => Dropping::Now,
            1 => Dropping::AfterApplied(Duration::ZERO),
            _ => Dropping::AfterApplied(Duration::from_secs(self.random.below(30))),
        };
        let listed = self.world.list();
        self.tell(format!("apply {members:?}, drop {drop:?}"));
        let chunks =
            members.iter().map(|number| (chunk(*number, 0), Priority(i32::from(number % 3)))).collect();
        let result =
            self.world.call(|hold| hold.apply(Assignment { id: format!("a{}", self.step), chunks, drop }));
        if self.is_rightly_refused(&result) {
            return;
        }
        self.must(result.map_err(|error| format!("the assignment was refused: {error}")));
        self.oracle.applied(&members, drop == Dropping::Now, &listed);
    }

    fn turn_source(&mut self, number: u8) {
        let manner = match self.random.below(12) {
            0..5 => Manner::Good,
            5 => Manner::Fails(SourceErrorKind::Transient),
            6 => Manner::Fails(SourceErrorKind::Permanent),
            7 => Manner::Fails(SourceErrorKind::Busy),
            8 => Manner::BreaksOff,
            9 => Manner::Slow(Duration::from_millis(1 + self.random.below(400))),
            10 => Manner::Hangs,
            _ => return self.world.source.release(),
        };
        self.tell(format!("the source of {number}: {manner:?}"));
        self.world.source.set(number, manner);
    }

    fn break_disk(&mut self) {
        self.has_fault = true;
        self.off_end = End::PowerCut;
        if self.random.once_in(5) {
            self.tell("the next sync fails");
            return self.world.sim.fail_sync_next();
        }
        let fault = match self.random.below(3) {
            0 => Fault::Eio,
            1 => Fault::Enospc,
            _ => Fault::Emfile,
        };
        self.oracle.may_quarantine |= fault == Fault::Eio;
        let call = self.world.sim.calls() + 1 + self.random.below(150);
        self.tell(format!("call {call} fails: {fault:?}"));
        self.world.sim.fail_call(call, fault, Times::Once);
    }

    fn change_capacity(&mut self) {
        self.has_fault = true;
        let bytes = if self.random.once_in(2) { 1 << 40 } else { 4_000 + self.random.below(40_000) };
        self.tell(format!("the disk has {bytes} bytes"));
        self.world.sim.capacity(bytes);
        self.oracle.may_be_full = bytes < 1 << 40;
    }

    fn plan_power_cut(&mut self) {
        let at = self.world.sim.calls() + 1 + self.random.below(300);
        if self.off_at.is_none() {
            let is_cut = self.has_fault || self.random.once_in(2);
            self.off_end = if is_cut { End::PowerCut } else { End::Killed };
            self.tell(format!("{:?} at call {at}", self.off_end));
            self.world.sim.crash_at(at);
            self.off_at = Some(at);
        }
    }

    pub(crate) fn verify(&mut self) {
        self.tell("verify");
        // The results are reported as events.
        drop(self.world.call(|hold| hold.verify(Verify::default())));
    }

    // ---- ends and starts ----

    pub(crate) fn restart(&mut self, end: End) {
        // A sync that fails because the program was killed is no failure of the disk.
        let is_killed = self.is_off() && self.off_end == End::Killed && !self.oracle.is_poisoned;
        self.listen();
        // After a failed sync, the data in memory looks good but is not on the disk. Only a power cut shows
        // that.
        let end = if self.is_off() { self.off_end } else { end };
        let end = if self.oracle.is_poisoned && !is_killed { End::PowerCut } else { end };
        if end == End::Closed {
            self.world.pass(Duration::ZERO);
            self.listen();
            self.world.close();
        }
        let end = if self.is_off() { self.off_end } else { end };
        // A sync may have failed while the hold was closed, which no event reports.
        let end = if self.has_fault { End::PowerCut } else { end };
        self.tell(format!("{end:?}"));
        self.pins.clear();
        match end {
            End::PowerCut => {
                self.world.cut_power();
                self.off_at = None;
            }
            End::Killed if self.is_off() => {
                self.world.kill_where_stopped();
                self.off_at = None;
            }
            End::Closed | End::Killed => self.world.kill(),
        }
        self.reopen(end);
    }

    fn reopen(&mut self, mut end: End) {
        // Faults may be planned for calls of the start, or the disk may be full.
        for attempt in 0.. {
            let Err(error) = self.world.open() else { break };
            self.tell(format!("the start failed: {error}"));
            let is_off = self.is_off();
            if is_off || error.to_string().contains("sync") || attempt > 3 {
                self.world.cut_power();
                self.off_at = None;
                end = End::PowerCut;
            }
            if attempt > 3 {
                self.world.sim.capacity(1 << 40);
            }
            assert!(attempt < 9, "LOGHOLD_SEED={}: it does not start: {error}", self.seed);
        }
        let listed = self.world.list();
        self.tell(format!("after {end:?} listed: {listed:?}"));
        let reopened = self.oracle.reopened(end, &listed);
        self.must(reopened);
        if !self.is_off() {
            self.expect_all_whole();
            self.check_leases();
        }
        self.has_fault = self.has_fault && end != End::PowerCut;
        self.is_back = false;
        self.oracle.may_quarantine = self.has_fault;
    }

    /// Ends all faults, waits until the hold has nothing left to do, and compares.
    pub(crate) fn settle_down(&mut self) {
        self.listen();
        self.tell("settle down");
        if self.off_at.is_some() || self.oracle.is_poisoned || self.has_fault {
            self.restart(End::PowerCut);
        }
        self.world.sim.capacity(1 << 40);
        self.oracle.may_be_full = false;
        while self.absence.bring_one_back(&self.world.sim).is_some() {
            self.oracle.came_back();
            self.is_back = true;
        }
        if self.is_back {
            // A chunk that was deleted while it was away, and then came back, is found by a start.
            self.restart(End::Closed);
        }
        self.world.source.heal();
        if self.random.once_in(2) {
            self.pins.clear();
        }
        // The hold first has to find what came back, damaged or not. It repairs damaged chunks even with pins
        // and leases.
        self.world.pass(Duration::from_secs(1));
        self.verify();
        self.world.pass(Duration::from_secs(10));
        self.pins.clear();
        // Staged files that no request needs are kept for an hour.
        self.world.pass(Duration::from_secs(3_700));
        for _ in 0..300 {
            self.listen();
            let totals = self.world.call(DataManagerImpl::totals);
            let busy = totals.queued + totals.failed + totals.staging + totals.retired + totals.removing;
            if busy == 0 {
                break;
            }
            self.world.pass(Duration::from_mins(1));
        }
        self.listen();
        self.oracle.all_is_back();
        self.oracle.all_is_read();
        let listed = self.world.list();
        let quiet = self.oracle.check_quiet(&listed);
        self.must(quiet);
        self.expect_all_whole();
        let standing = self.world.standing();
        if standing != listed {
            self.must(Err::<(), _>(format!("{listed:?} are listed, and {standing:?} stand on the disk")));
        }
        for place in [".staging", ".trash", ".leases", ".hidden"] {
            let mut stray = self.world.names(place);
            stray.retain(|name| !name.starts_with(".unpublished-"));
            if !stray.is_empty() {
                self.must(Err::<(), _>(format!("{place} is not empty: {stray:?}")));
            }
        }
    }

    // ---- looking ----

    pub(crate) fn listen(&mut self) {
        while let Some(event) = self.world.next_event() {
            self.tell(format!("{} {}", self.world.sim.calls(), told(&event)));
            let heard = self.oracle.hear(&event);
            self.must(heard);
        }
    }

    fn check(&mut self) {
        let listed = self.world.list();
        let checked = self.oracle.check_listed(&listed);
        self.must(checked);
        if self.is_off() {
            return;
        }
        if self.random.once_in(4)
            && let Some(pin) = self.pins.last()
        {
            self.expect_whole(pin);
        }
        if self.random.once_in(16) {
            self.pins.iter().for_each(|pin| self.expect_whole(pin));
        }
        if self.random.once_in(8) {
            self.check_leases();
        }
        if self.random.once_in(24) {
            self.expect_all_whole();
        }
        let number = u8::try_from(self.random.below(CHUNKS.into())).unwrap();
        if self.oracle.wish(number) == Wish::Absent && !self.oracle.is_away(number) {
            let is_hidden = self.world.call(|hold| hold.get_chunk(id(number))).is_none();
            self.must(is_hidden.then_some(()).ok_or(format!("chunk {number} is given after its deletion")));
        } else if self.oracle.must_be_listed(number) {
            let found = self.world.call(|hold| hold.get_chunk(id(number)));
            let found = self.must(found.ok_or(format!("chunk {number} is not given")));
            self.expect_whole(&found);
        }
    }

    fn expect_all_whole(&self) {
        for number in self.world.list() {
            if let Some(chunk) = self.world.call(|hold| hold.get_chunk(id(number))) {
                self.expect_whole(&chunk);
            }
        }
    }

    fn expect_whole(&self, chunk: &ChunkRef) {
        if self.oracle.may_be_broken(chunk.id()[0]) {
            return;
        }
        if let Look::Broken(reason) = self.world.look_at(chunk) {
            self.must(Err::<(), _>(format!("a pinned or listed chunk is not whole: {reason}")));
        }
    }
}

fn told(event: &data_manager::event::Event) -> String {
    let text = format!("{event:?}");
    // Ids in the model are one byte, repeated.
    match (text.find('['), text.find(']')) {
        (Some(from), Some(to)) => {
            let first = text[from + 1..to].split(',').next().unwrap_or_default();
            format!("{}{first}{}", &text[..from], &text[to + 1..])
        }
        _ => text,
    }
}
