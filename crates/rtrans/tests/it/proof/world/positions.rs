//! The calls that commit positions, either at once or with the next group commit.

use rtrans::{Consumer, Error, Ticket, TransId};

use super::{NAMES, World};

impl World {
    pub(super) fn commit(&mut self, name: usize, back: u64, is_reset: bool) -> Result<(), Error> {
        let Some(to) = self.back(back) else { return Ok(()) };
        let log = self.log();
        let key = NAMES[name];
        if !is_reset && self.is_backwards(name, to) {
            return expect_refusal(self.consumer(name)?.commit(to));
        }
        self.commits.retain(|(_, before, _)| *before != key);
        self.consumer(name)?;
        self.oracle.maybe_positions.push((key, to.get()));
        let consumer = self.consumer(name)?;
        match if is_reset { consumer.reset(Some(to)) } else { consumer.commit(to) } {
            Err(error) if self.may_refuse(key, &error) => return Ok(()),
            done => done?,
        }
        self.oracle.maybe_positions.retain(|(maybe, _)| *maybe != key);
        self.oracle.positions.insert(key, to.get());
        self.oracle.settle();
        let found = log.consumers()?.into_iter().find(|consumer| consumer.name == key).unwrap();
        assert_eq!(found.position, Some(to), "the position that was committed");
        assert_eq!(found.lag, self.last() - to.get());
        if is_reset {
            let next = self.consumers.get_mut(&name).unwrap().next_batch(3)?;
            for record in &next {
                self.oracle.compare_one(record);
            }
            assert_eq!(next.first().map(|record| record.id), (to.get() < self.last()).then(|| to.next()));
        }
        Ok(())
    }

    /// Commits with the next group commit. The result is known after waiting for it.
    pub(super) fn commit_async(&mut self, name: usize, back: u64) -> Result<(), Error> {
        let Some(to) = self.back(back) else { return Ok(()) };
        let key = NAMES[name];
        if self.is_backwards(name, to) {
            return expect_refusal(self.consumer(name)?.commit_async(to).map(drop));
        }
        self.consumer(name)?;
        self.oracle.maybe_positions.push((key, to.get()));
        let ticket = match self.consumer(name)?.commit_async(to) {
            Err(error) if self.may_refuse(key, &error) => return Ok(()),
            ticket => ticket?,
        };
        self.commits.push((ticket, key, to.get()));
        Ok(())
    }

    pub(super) fn wait_for_commits(&mut self) -> Result<(), Error> {
        for (ticket, key, to) in std::mem::take(&mut self.commits) {
            ticket.wait()?;
            self.committed(key, to);
        }
        Ok(())
    }

    /// Notes that all pending commits are done.
    pub(super) fn know_commits(&mut self) {
        for (_, key, to) in std::mem::take(&mut self.commits) {
            self.committed(key, to);
        }
    }

    /// Notes a committed position, which is no longer pending. Other pending positions stay possible.
    fn committed(&mut self, key: &'static str, to: u64) {
        self.oracle.positions.insert(key, to);
        let maybe = &mut self.oracle.maybe_positions;
        if let Some(at) = maybe.iter().position(|found| *found == (key, to)) {
            maybe.remove(at);
        }
        self.oracle.settle();
    }

    /// Returns true if a consumer has committed a later record, or is about to.
    fn is_backwards(&self, name: usize, to: TransId) -> bool {
        let is_alive = |ticket: &Ticket| !ticket.is_done() || ticket.wait().is_ok();
        let own =
            self.commits.iter().rev().filter(|(_, key, later)| *key == NAMES[name] && *later > to.get());
        let pending = own.filter(|(ticket, ..)| is_alive(ticket)).map(|(_, _, later)| *later).next();
        pending.or(self.oracle.positions.get(NAMES[name]).copied()) > Some(to.get())
    }

    /// Returns true if a commit was refused because of an earlier one whose result nobody has seen.
    fn may_refuse(&self, key: &'static str, error: &Error) -> bool {
        matches!(error, Error::Backwards { position, .. } if self.oracle.maybe_positions.contains(&(key, position.get())))
    }

    fn consumer(&mut self, name: usize) -> Result<&mut Consumer, Error> {
        if !self.consumers.contains_key(&name) {
            let consumer = self.log().consumer(NAMES[name])?;
            self.consumers.insert(name, consumer);
            self.oracle.positions.entry(NAMES[name]).or_insert(0);
        }
        Ok(self.consumers.get_mut(&name).unwrap())
    }
}

/// Checks that a commit has not moved a consumer back.
fn expect_refusal(committed: Result<(), Error>) -> Result<(), Error> {
    match committed {
        Ok(()) => panic!("a commit has moved a consumer back"),
        Err(Error::Backwards { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
