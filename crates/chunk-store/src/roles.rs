//! The roles of a log's consumers. A *sealer* turns records into chunks, a *relay* replicates them to other machines,
//! and a *follower* passes them to a data manager.
//!
//! Each registers as a consumer before it reads, so that log retention never *trims* (deletes) a record that it still
//! needs. The log stores which consumers are sealers and relays, so that other processes know what their positions
//! mean.

use std::thread;
use std::time::Duration;

use rtrans::{Consumer, ConsumerStatus, Error, Reader};

/// The name of the sealer role, and the default consumer name of a sealer. Sealers of earlier versions had no role, and
/// are only recognized by this name.
const SEALER: &str = "sealer";
const RELAY: &str = "relay";

/// Registering a consumer holds its lock for one fsync. Other processes retry for at most two seconds.
const LOCK_PAUSE: Duration = Duration::from_millis(20);
const LOCK_TRIES: u32 = 100;

/// What the position of a consumer means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The records up to the position are sealed in a store.
    Sealer,
    /// The records up to the position are replicated to other machines.
    Relay,
    /// The records up to the position are in a data manager.
    Follower,
}

/// Opens a consumer. When this returns, trims wait for it, even if it has not read anything yet.
///
/// # Errors
/// Those of [`Reader::consumer`].
pub fn open_consumer(log: &Reader, name: &str, role: Role) -> Result<Consumer, Error> {
    let mut tries = 1;
    let mut consumer = loop {
        match log.consumer(name) {
            // The lock of a consumer without a position may be held only briefly, by a process that registers it.
            Err(Error::Locked { .. }) if tries < LOCK_TRIES && has_no_position(log, name)? => {
                thread::park_timeout(LOCK_PAUSE);
                tries += 1;
            }
            opened => break opened?,
        }
    };
    give_role(log, name, role)?;
    if consumer.is_new() {
        // This stores the consumer without a position, which makes trims wait for it.
        consumer.reset(None)?;
    }
    Ok(consumer)
}

/// Makes trims wait for a consumer that will read the log later, or that another process runs.
///
/// # Errors
/// Those of [`Reader::consumer`].
pub fn register(log: &Reader, name: &str, role: Role) -> Result<(), Error> {
    let mut tries = 1;
    while log.consumer_status(name)?.is_none() {
        match log.consumer(name) {
            Ok(mut consumer) if consumer.is_new() => consumer.reset(None)?,
            Ok(_) => break,
            Err(Error::Locked { .. }) if tries < LOCK_TRIES => thread::park_timeout(LOCK_PAUSE),
            Err(error) => return Err(error),
        }
        tries += 1;
    }
    give_role(log, name, role)
}

/// Returns true if the consumer of this name is a sealer, so that the records up to its position are sealed.
/// If the roles cannot be read, every consumer counts as a sealer.
pub fn is_sealer(log: &Reader, name: &str) -> bool {
    name == SEALER
        || log
            .consumers_in_role(SEALER)
            .map_or(true, |consumers| consumers.iter().any(|sealer| sealer.name == name))
}

/// Returns the relay that is furthest behind, if the log has one. Only the records up to its position survive
/// the loss of this machine, so only they may be sealed.
///
/// # Errors
/// Those of [`Reader::consumers`].
pub fn slowest_relay(log: &Reader) -> Result<Option<ConsumerStatus>, Error> {
    Ok(log.consumers_in_role(RELAY)?.into_iter().min_by_key(|relay| relay.position))
}

/// Returns true if the consumer of this name is a relay.
pub fn is_relay(log: &Reader, name: &str) -> bool {
    log.consumers_in_role(RELAY).is_ok_and(|consumers| consumers.iter().any(|relay| relay.name == name))
}

fn has_no_position(log: &Reader, name: &str) -> Result<bool, Error> {
    Ok(log.consumer_status(name)?.is_none_or(|status| status.position.is_none()))
}

fn give_role(log: &Reader, name: &str, role: Role) -> Result<(), Error> {
    match role {
        Role::Sealer => log.give_role(name, SEALER),
        Role::Relay => log.give_role(name, RELAY),
        // Nothing else depends on a follower's position.
        Role::Follower => Ok(()),
    }
}
