//! The group coordinator: tracks all groups that have members. Membership is persisted on change, so a server restart
//! does not force a rebalance.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use budget::Share;
use host::{Clock, locked};
use kafka_wire::{Code, Outcome};
use serde::{Deserialize, Serialize};
use streams::{StoreMembers, To};

use crate::server::kafka::broker::{Broker, Caller};
use crate::server::kafka::membership::{Group, Stored};
use crate::server::rights::{Rights, Scope};

/// The maximum number of groups with members.
const GROUPS_MAX: usize = 10_000;

const NAME_BYTES_MAX: usize = 1024;

/// How often the background task expires members and retries failed writes of group state.
const TEND_EVERY: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Meetings {
    all: Mutex<All>,
    /// Striped locks that serialize the writes of each group, so that the last write has the latest state.
    turns: [tokio::sync::Mutex<()>; 16],
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct All {
    groups: HashMap<String, Meeting>,
    /// The groups with changes that have not been persisted yet.
    unstored: BTreeSet<String>,
}

/// A group that has members, with its authorization data and its memory reservation.
#[derive(Debug)]
struct Meeting {
    group: Group,
    /// The stream patterns that the first member may read. Members see and assign each other's topics, so other clients
    /// need the same patterns, or read access to all streams.
    patterns: BTreeSet<String>,
    memory: Share,
}

/// The persisted form of a group.
#[derive(Serialize, Deserialize)]
struct File {
    name: String,
    patterns: BTreeSet<String>,
    group: Stored,
}

fn patterns_of(permissions: &Rights) -> BTreeSet<String> {
    permissions.patterns(Scope::Read).map(str::to_owned).collect()
}

impl Meeting {
    fn is_open_to(&self, permissions: &Rights) -> bool {
        permissions.has(Scope::Read) || patterns_of(permissions) == self.patterns
    }
}

impl All {
    /// Removes timed-out members, and then the groups that have become empty.
    fn forget_silent(&mut self, now: Duration) {
        self.groups.retain(|name, entry| {
            entry.group.advance(now);
            if entry.group.take_change() {
                self.unstored.insert(name.clone());
            }
            !entry.group.is_empty()
        });
    }
}

/// Fails unless the client may use groups and the group id has a valid length.
pub(super) fn expect_welcome(caller: &Caller, group: &str) -> Outcome<()> {
    caller.expect(Scope::Read, Code::GroupAuthorizationFailed)?;
    if (1..=NAME_BYTES_MAX).contains(&group.len()) {
        return Ok(());
    }
    Err(caller
        .told(Code::InvalidGroupId.because(format!("the name of a group has 1 to {NAME_BYTES_MAX} bytes"))))
}

/// Fails if creating this group would exceed the limit on groups with members.
pub(super) fn expect_place(caller: &Caller, name: &str) -> Outcome<()> {
    let mut state = locked(&caller.broker.meetings.all);
    if state.groups.len() >= GROUPS_MAX {
        state.forget_silent(Clock::system().monotonic());
    }
    if state.groups.len() >= GROUPS_MAX && !state.groups.contains_key(name) {
        drop(state);
        return Err(caller
            .told(Code::GroupMaxSizeReached.because(format!("{GROUPS_MAX} groups have members already"))));
    }
    Ok(())
}

/// Runs `work` on a group under the coordinator's lock, after expiring its timed-out members. The group is created on
/// demand, and dropped if it ends up empty.
pub(super) fn with_group<T>(
    caller: &Caller,
    name: &str,
    work: impl FnOnce(&mut Group, Duration) -> Outcome<T>,
) -> Outcome<T> {
    with_larger_group(caller, name, 0, work)
}

/// Like `with_group`, but first reserves memory for `work` to grow the group by `bytes`.
pub(super) fn with_larger_group<T>(
    caller: &Caller,
    name: &str,
    bytes: usize,
    work: impl FnOnce(&mut Group, Duration) -> Outcome<T>,
) -> Outcome<T> {
    expect_welcome(caller, name)?;
    let pool = &caller.broker.daemon.budget.clients;
    let permissions = &caller.sender.rights;
    let now = Clock::system().monotonic();
    let mut state = locked(&caller.broker.meetings.all);
    let mut existing = state.groups.remove(name);
    if let Some(entry) = &mut existing {
        entry.group.advance(now);
        if entry.group.take_change() {
            state.unstored.insert(name.to_owned());
        }
    }
    let new_entry =
        || Meeting { group: Group::default(), patterns: patterns_of(permissions), memory: Share::default() };
    let mut entry = existing.filter(|entry| !entry.group.is_empty()).unwrap_or_else(new_entry);
    let mut try_reserve = || bytes == 0 || pool.try_grow(&mut entry.memory, entry.group.bytes() + bytes);
    let mut has_memory = try_reserve();
    if !has_memory {
        state.forget_silent(now);
        has_memory = try_reserve();
    }
    let result = if !entry.is_open_to(permissions) {
        Err(caller.told(
            Code::GroupAuthorizationFailed
                .because(format!("the members of the group {name:?} may read other streams")),
        ))
    } else if has_memory {
        work(&mut entry.group, now)
    } else {
        Err(caller.told(
            Code::CoordinatorNotAvailable
                .because("the members of groups take all memory that there is for them"),
        ))
    };
    if entry.group.take_change() {
        state.unstored.insert(name.to_owned());
    }
    if !entry.group.is_empty() {
        entry.memory.shrink(entry.group.bytes());
        caller.broker.streams.keep_group(name);
        state.groups.insert(name.to_owned(), entry);
    }
    result
}

/// Returns the id and protocol type of each group with members that the client is authorized to see.
pub(super) fn list(caller: &Caller) -> Vec<(String, String)> {
    let mut state = locked(&caller.broker.meetings.all);
    state.forget_silent(Clock::system().monotonic());
    let visible = state.groups.iter().filter(|(_, entry)| entry.is_open_to(&caller.sender.rights));
    visible.map(|(name, entry)| (name.clone(), entry.group.describe().kind)).collect()
}

/// Persists a group's membership if it has changed. A failed write is retried in the background. The group keeps
/// working meanwhile, and would at worst rebalance after a restart.
pub(super) async fn store(broker: &Broker, name: &str) {
    let coordinator = &broker.meetings;
    let stripe = usize::from(coordinator.hasher.hash_one(name).to_le_bytes()[0]) % coordinator.turns.len();
    let Some(write_lock) = coordinator.turns.get(stripe) else { return };
    let _write_guard = write_lock.lock().await;
    let file = {
        let mut state = locked(&coordinator.all);
        if !state.unstored.remove(name) {
            return;
        }
        let to_file = |entry: &Meeting| {
            Some(File {
                name: name.to_owned(),
                patterns: entry.patterns.clone(),
                group: entry.group.stored()?,
            })
        };
        state.groups.get(name).and_then(to_file)
    };
    let bytes = file.and_then(|file| serde_json::to_vec(&file).ok());
    if broker.streams.change(To::All, StoreMembers(name.to_owned(), bytes)).await.is_err() {
        locked(&coordinator.all).unstored.insert(name.to_owned());
    }
}

/// Loads the persisted groups at startup. Each member's session timeout starts again from now.
pub(super) async fn load(broker: &Arc<Broker>) {
    let broker = Arc::clone(broker);
    let load = move || {
        let now = Clock::system().monotonic();
        for File { name, patterns, group } in
            broker.streams.stored_members().iter().flat_map(|bytes| serde_json::from_slice(bytes))
        {
            let mut entry =
                Meeting { group: Group::restored(&name, group, now), patterns, memory: Share::default() };
            let has_memory = broker.daemon.budget.clients.try_grow(&mut entry.memory, entry.group.bytes());
            let mut state = locked(&broker.meetings.all);
            if has_memory {
                state.groups.insert(name, entry);
            } else {
                state.unstored.insert(name);
            }
        }
    };
    let _panicked = tokio::task::spawn_blocking(load).await;
}

/// The coordinator's background task: periodically expires members and persists changed groups, even without requests.
/// Never returns.
pub(super) async fn tend(broker: &Broker) {
    loop {
        tokio::time::sleep(TEND_EVERY).await;
        let dirty = {
            let mut state = locked(&broker.meetings.all);
            state.forget_silent(Clock::system().monotonic());
            state.unstored.clone()
        };
        for name in dirty {
            store(broker, &name).await;
        }
    }
}
