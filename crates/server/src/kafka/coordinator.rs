//! The group coordinator: tracks all groups that have members or pending members. Membership is persisted on change,
//! so a server restart does not force a rebalance.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use budget::Reservation;
use host::{Clock, locked};
use kafka_wire::{ErrorCode, KafkaResult, ListedGroup};
use serde::{Deserialize, Serialize};
use streams::{StoreMembers, Target};

use crate::auth::permissions::{Permissions, Scope};
use crate::kafka::broker::{Broker, Caller};
use crate::kafka::consumer_group::ConsumerGroup;
use crate::kafka::group::AnyGroup;
use crate::kafka::membership::{Group, StoredGroup};

/// The maximum number of groups with members.
const GROUPS_MAX: usize = 10_000;

const GROUP_ID_BYTES_MAX: usize = 1024;

/// How often the background task expires members and retries failed writes of group state.
const BACKGROUND_INTERVAL: Duration = Duration::from_secs(2);

/// Within this time after a start, a client that was waiting for the server has sent a heartbeat. The longest default
/// backoff between two attempts to connect is librdkafka's, with 10 s and half as much jitter.
const RECONNECT_TIME: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct GroupCoordinator {
    started_at: OnceLock<Duration>,
    /// Whether the persisted groups may lack members, or partitions that those hold.
    has_forgotten_members: AtomicBool,
    state: Mutex<CoordinatorState>,
    /// Striped locks that serialize the writes of each group, so that the last write has the latest state.
    write_locks: [tokio::sync::Mutex<()>; 16],
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct CoordinatorState {
    groups: HashMap<String, ActiveGroup>,
    /// The groups with changes that have not been persisted yet.
    dirty: BTreeSet<String>,
}

/// A group that has members, with its authorization data and its memory reservation.
#[derive(Debug)]
struct ActiveGroup {
    group: AnyGroup,
    /// The stream name patterns that the token of the group's first member may read. Members see and assign each
    /// other's topics, so other clients need the same patterns, or read access to all streams.
    read_patterns: BTreeSet<String>,
    /// The name of that token. It is not stored, because the first commit gives the group an owner.
    token_name: Option<String>,
    reservation: Reservation,
}

/// The persisted form of a group.
#[derive(Serialize, Deserialize)]
struct GroupFile {
    name: String,
    patterns: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<StoredGroup>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    consumer_group: Option<ConsumerGroup>,
}

fn read_patterns(permissions: &Permissions) -> BTreeSet<String> {
    permissions.patterns(Scope::Read).map(str::to_owned).collect()
}

impl GroupCoordinator {
    /// Returns whether forgotten members of the consumer protocol may still hold partitions. Each gives them up at its
    /// first heartbeat.
    pub(super) fn is_on_hold(&self, now: Duration) -> bool {
        self.has_forgotten_members.load(Ordering::Relaxed)
            && self.started_at.get().is_some_and(|started_at| now < *started_at + RECONNECT_TIME)
    }

    pub(super) fn note_forgotten_member(&self) {
        self.has_forgotten_members.store(true, Ordering::Relaxed);
    }
}

impl ActiveGroup {
    fn is_authorized(&self, permissions: &Permissions) -> bool {
        permissions.allows_all(Scope::Read) || read_patterns(permissions) == self.read_patterns
    }
}

impl CoordinatorState {
    /// Removes timed-out members, and then the groups that have become unused.
    fn expire_members(&mut self, now: Duration) {
        self.groups.retain(|name, entry| {
            entry.group.advance(now);
            if entry.group.take_dirty() {
                self.dirty.insert(name.clone());
            }
            !entry.group.is_unused()
        });
    }
}

/// Fails unless the client may use groups and the group id has a valid length.
pub(super) fn ensure_group_access(caller: &Caller, group: &str) -> KafkaResult<()> {
    caller.authorize(Scope::Read, ErrorCode::GroupAuthorizationFailed)?;
    if (1..=GROUP_ID_BYTES_MAX).contains(&group.len()) {
        return Ok(());
    }
    Err(caller.log_error(
        ErrorCode::InvalidGroupId
            .with_message(format!("a group id must have 1 to {GROUP_ID_BYTES_MAX} bytes")),
    ))
}

/// Returns whether the members of a group have a token with another name than the client's.
pub(super) fn has_members_of_others(caller: &Caller, name: &str) -> bool {
    let mut state = locked(&caller.broker.coordinator.state);
    let Some(entry) = state.groups.get_mut(name) else { return false };
    let theirs = entry.token_name.as_deref();
    if theirs.zip(caller.sender.permissions.token_name()).is_none_or(|(theirs, own)| theirs == own) {
        return false;
    }
    entry.group.advance(Clock::system().monotonic());
    !entry.group.is_empty()
}

/// Fails if creating this group would exceed the limit on groups with members.
pub(super) fn ensure_group_capacity(caller: &Caller, name: &str) -> KafkaResult<()> {
    let mut state = locked(&caller.broker.coordinator.state);
    if state.groups.len() >= GROUPS_MAX {
        state.expire_members(Clock::system().monotonic());
    }
    if state.groups.len() >= GROUPS_MAX && !state.groups.contains_key(name) {
        drop(state);
        return Err(caller.log_error(
            ErrorCode::GroupMaxSizeReached
                .with_message(format!("the limit of {GROUPS_MAX} groups with members has been reached")),
        ));
    }
    Ok(())
}

/// Runs `work` on a group under the coordinator's lock, after expiring its timed-out members. The group is created on
/// demand, and dropped if it ends up unused.
pub(super) fn with_group<T>(
    caller: &Caller,
    name: &str,
    work: impl FnOnce(&mut AnyGroup, Duration) -> KafkaResult<T>,
) -> KafkaResult<T> {
    with_group_reserving(caller, name, 0, work)
}

/// Like `with_group`, but first reserves memory for `work` to grow the group by `bytes`.
pub(super) fn with_group_reserving<T>(
    caller: &Caller,
    name: &str,
    bytes: usize,
    work: impl FnOnce(&mut AnyGroup, Duration) -> KafkaResult<T>,
) -> KafkaResult<T> {
    ensure_group_access(caller, name)?;
    let pool = &caller.broker.server.budget.clients;
    let permissions = &caller.sender.permissions;
    let now = Clock::system().monotonic();

    let mut state = locked(&caller.broker.coordinator.state);
    let mut existing = state.groups.remove(name);
    if let Some(entry) = &mut existing {
        entry.group.advance(now);
        if entry.group.take_dirty() {
            state.dirty.insert(name.to_owned());
        }
    }
    let new_entry = || ActiveGroup {
        group: AnyGroup::default(),
        read_patterns: read_patterns(permissions),
        token_name: permissions.token_name().map(str::to_owned),
        reservation: Reservation::default(),
    };
    let mut entry = existing.filter(|entry| !entry.group.is_unused()).unwrap_or_else(new_entry);

    let mut try_reserve =
        || bytes == 0 || pool.try_grow(&mut entry.reservation, entry.group.memory_usage() + bytes);
    let mut has_memory = try_reserve();
    if !has_memory {
        state.expire_members(now);
        has_memory = try_reserve();
    }

    let result = if !entry.is_authorized(permissions) {
        Err(caller.log_error(
            ErrorCode::GroupAuthorizationFailed
                .with_message(format!("the members of the group {name:?} have different read permissions")),
        ))
    } else if has_memory {
        work(&mut entry.group, now)
    } else {
        Err(caller.log_error(
            ErrorCode::CoordinatorNotAvailable
                .with_message("the memory budget for group members is exhausted"),
        ))
    };

    if entry.group.take_dirty() {
        state.dirty.insert(name.to_owned());
    }
    if !entry.group.is_unused() {
        entry.reservation.shrink(entry.group.memory_usage());
        caller.broker.streams.mark_group_used(name);
        state.groups.insert(name.to_owned(), entry);
    }
    result
}

/// Returns each group with members that the client is authorized to see.
pub(super) fn list(caller: &Caller) -> Vec<ListedGroup> {
    let mut state = locked(&caller.broker.coordinator.state);
    state.expire_members(Clock::system().monotonic());
    let visible = state.groups.iter().filter(|(_, entry)| entry.is_authorized(&caller.sender.permissions));
    visible.map(|(name, entry)| entry.group.list(name)).collect()
}

/// Persists a group's membership if it has changed. A failed write is retried in the background. The group keeps
/// working meanwhile, and would at worst rebalance after a restart.
pub(super) async fn persist_group(broker: &Broker, name: &str) {
    let coordinator = &broker.coordinator;
    let stripe =
        usize::from(coordinator.hasher.hash_one(name).to_le_bytes()[0]) % coordinator.write_locks.len();
    let Some(write_lock) = coordinator.write_locks.get(stripe) else { return };
    let _write_guard = write_lock.lock().await;
    let file = {
        let mut state = locked(&coordinator.state);
        if !state.dirty.remove(name) {
            return;
        }
        let to_file = |ActiveGroup { group, read_patterns, .. }: &ActiveGroup| GroupFile {
            name: name.to_owned(),
            patterns: read_patterns.clone(),
            group: group.classic.to_stored(),
            consumer_group: (!group.consumer.is_empty()).then(|| group.consumer.clone()),
        };
        state.groups.get(name).filter(|entry| !entry.group.is_empty()).map(to_file)
    };
    let bytes = file.and_then(|file| serde_json::to_vec(&file).ok());
    if broker.streams.change(Target::All, StoreMembers(name.to_owned(), bytes)).await.is_err() {
        locked(&coordinator.state).dirty.insert(name.to_owned());
    }
}

/// Loads the persisted groups at startup. Each member's session timeout starts again from now.
pub(super) async fn load_groups(broker: &Arc<Broker>) {
    let broker = Arc::clone(broker);
    let load = move || {
        let now = Clock::system().monotonic();
        broker.coordinator.started_at.get_or_init(|| now);
        // Only with `--ack bucket` does a successor get every change of a group.
        if broker.streams.has_taken_over() && !broker.streams.acks_from_bucket() {
            broker.coordinator.note_forgotten_member();
        }

        for GroupFile { name, patterns, group, consumer_group } in
            broker.streams.stored_members().iter().flat_map(|bytes| serde_json::from_slice(bytes))
        {
            let classic = group.map_or_default(|group| Group::from_stored(&name, group, now));
            let mut consumer = consumer_group.unwrap_or_default();
            consumer.resume(now);
            let mut entry = ActiveGroup {
                group: AnyGroup { classic, consumer },
                read_patterns: patterns,
                token_name: None,
                reservation: Reservation::default(),
            };
            let has_memory =
                broker.server.budget.clients.try_grow(&mut entry.reservation, entry.group.memory_usage());
            let mut state = locked(&broker.coordinator.state);
            if has_memory {
                state.groups.insert(name, entry);
            } else {
                state.dirty.insert(name);
            }
        }
    };
    let _panicked = tokio::task::spawn_blocking(load).await;
}

/// The coordinator's background task: periodically expires members and persists changed groups, even without requests.
/// Never returns.
pub(super) async fn run_background_task(broker: &Broker) {
    loop {
        tokio::time::sleep(BACKGROUND_INTERVAL).await;
        let dirty = {
            let mut state = locked(&broker.coordinator.state);
            state.expire_members(Clock::system().monotonic());
            state.dirty.clone()
        };
        for name in dirty {
            persist_group(broker, &name).await;
        }
    }
}
