//! What a program must know before it combines a log with data derived from it, such as sealed chunks. *Roles* say
//! which consumer's position marks the end of the derived data. The *timeline history* shows whether a rollback has
//! given the ids in that data to other records.

use super::consumer::ConsumerStatus;
use super::reader::Reader;
use super::roles;
use crate::consumer_name::ConsumerName;
use crate::error::Error;
use crate::ids::{Place, TransId};

impl Reader {
    /// Durably assigns a role to the named consumer. A role is a label that tells other programs what the consumer's
    /// position means. The role is removed with the consumer.
    ///
    /// # Errors
    /// [`Error::BadName`] if the name or the role is not a valid consumer name; the error from
    /// [`Log::failure`](crate::Log::failure) if this process was the writer.
    pub fn give_role(&self, name: &str, role: &str) -> Result<(), Error> {
        self.ensure_open()?;
        roles::give(self.segments.disk(), &ConsumerName::new(name)?, &ConsumerName::new(role)?)
    }

    /// Returns the consumers that have this role.
    ///
    /// # Errors
    /// The errors of [`Reader::consumer_status`].
    pub fn consumers_in_role(&self, role: &str) -> Result<Vec<ConsumerStatus>, Error> {
        let names = self.while_open(|| roles::names(self.segments.disk(), &ConsumerName::new(role)?))?;
        names.iter().filter_map(|name| self.consumer_status(name.as_str()).transpose()).collect()
    }

    /// Returns the timeline history: the place at which each timeline of the current records begins, oldest first.
    /// Trimmed records are included, and the last timeline may have no record yet. Records before the first place are
    /// older than all timelines that the log retains.
    pub fn timelines(&self) -> Vec<Place> {
        let mut starts: Vec<Place> = Vec::new();
        for fork in &self.segments.timelines().get().forks {
            let id = TransId::after(TransId::new(fork.after));
            // A timeline replaces all those that began at the same record or a later one.
            starts.truncate(starts.partition_point(|start| start.id < id));
            starts.push(Place::new(id, fork.timeline));
        }
        starts
    }
}
