//! `Meetings`: the groups that have members. Each is stored when it changes, so its members need not notice a restart.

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

/// The most groups with members.
const GROUPS_MAX: usize = 10_000;

const NAME_BYTES_MAX: usize = 1024;

/// How often silent members are looked for, and a group is stored again after a failure.
const TEND_EVERY: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Meetings {
    all: Mutex<All>,
    /// The writes of one group take turns, so that the last one has its latest state. Groups share these few locks.
    turns: [tokio::sync::Mutex<()>; 16],
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct All {
    groups: HashMap<String, Meeting>,
    /// The groups whose files are out of date.
    unstored: BTreeSet<String>,
}

/// A group while it has members.
#[derive(Debug)]
struct Meeting {
    group: Group,
    /// The streams that its first member may read. Members see each other's topics and assign them, so another one has to read
    /// the same, or all.
    patterns: BTreeSet<String>,
    memory: Share,
}

#[derive(Serialize, Deserialize)]
struct File {
    name: String,
    patterns: BTreeSet<String>,
    group: Stored,
}

fn patterns_of(rights: &Rights) -> BTreeSet<String> {
    rights.patterns(Scope::Read).map(str::to_owned).collect()
}

impl Meeting {
    fn is_open_to(&self, rights: &Rights) -> bool {
        rights.has(Scope::Read) || patterns_of(rights) == self.patterns
    }
}

impl All {
    /// Removes the members that have gone silent, and the groups that have no other.
    fn forget_silent(&mut self, now: Duration) {
        self.groups.retain(|name, meeting| {
            meeting.group.advance(now);
            self.unstored.extend(meeting.group.take_change().then(|| name.clone()));
            !meeting.group.is_empty()
        });
    }
}

pub(super) fn expect_welcome(caller: &Caller, group: &str) -> Outcome<()> {
    caller.expect(Scope::Read, Code::GroupAuthorizationFailed)?;
    if (1..=NAME_BYTES_MAX).contains(&group.len()) {
        return Ok(());
    }
    Err(caller
        .told(Code::InvalidGroupId.because(format!("the name of a group has 1 to {NAME_BYTES_MAX} bytes"))))
}

/// Fails if the group would be one too many.
pub(super) fn expect_place(caller: &Caller, name: &str) -> Outcome<()> {
    let mut all = locked(&caller.broker.meetings.all);
    if all.groups.len() >= GROUPS_MAX {
        all.forget_silent(Clock::system().monotonic());
    }
    if all.groups.len() >= GROUPS_MAX && !all.groups.contains_key(name) {
        drop(all);
        return Err(caller
            .told(Code::GroupMaxSizeReached.because(format!("{GROUPS_MAX} groups have members already"))));
    }
    Ok(())
}

/// Does work on a group as it is now. A group without members is not kept.
pub(super) fn with_group<T>(
    caller: &Caller,
    name: &str,
    work: impl FnOnce(&mut Group, Duration) -> Outcome<T>,
) -> Outcome<T> {
    with_larger_group(caller, name, 0, work)
}

/// The same for work that may add so many bytes to the group.
pub(super) fn with_larger_group<T>(
    caller: &Caller,
    name: &str,
    bytes: usize,
    work: impl FnOnce(&mut Group, Duration) -> Outcome<T>,
) -> Outcome<T> {
    expect_welcome(caller, name)?;
    let (room, rights) = (&caller.broker.daemon.budget.clients, &caller.sender.rights);
    let (now, mut all) = (Clock::system().monotonic(), locked(&caller.broker.meetings.all));
    let mut known = all.groups.remove(name);
    if let Some(meeting) = &mut known {
        meeting.group.advance(now);
        all.unstored.extend(meeting.group.take_change().then(|| name.to_owned()));
    }
    let new = || Meeting { group: Group::default(), patterns: patterns_of(rights), memory: Share::default() };
    let mut meeting = known.filter(|meeting| !meeting.group.is_empty()).unwrap_or_else(new);
    let mut has_room = || bytes == 0 || room.try_grow(&mut meeting.memory, meeting.group.bytes() + bytes);
    let has_room = has_room() || {
        all.forget_silent(now);
        has_room()
    };
    let done = if !meeting.is_open_to(rights) {
        Err(caller.told(
            Code::GroupAuthorizationFailed
                .because(format!("the members of the group {name:?} may read other streams")),
        ))
    } else if has_room {
        work(&mut meeting.group, now)
    } else {
        Err(caller.told(
            Code::CoordinatorNotAvailable
                .because("the members of groups take all memory that there is for them"),
        ))
    };
    all.unstored.extend(meeting.group.take_change().then(|| name.to_owned()));
    if !meeting.group.is_empty() {
        meeting.memory.shrink(meeting.group.bytes());
        caller.broker.streams.keep_group(name);
        all.groups.insert(name.to_owned(), meeting);
    }
    done
}

/// Returns the name and the kind of each group whose members the caller may know of.
pub(super) fn list(caller: &Caller) -> Vec<(String, String)> {
    let mut all = locked(&caller.broker.meetings.all);
    all.forget_silent(Clock::system().monotonic());
    let open = all.groups.iter().filter(|(_, meeting)| meeting.is_open_to(&caller.sender.rights));
    open.map(|(name, meeting)| (name.clone(), meeting.group.describe().kind)).collect()
}

/// Returns when the file of a group has its present state. If that fails, the group goes on, and would only join again after a restart.
pub(super) async fn store(broker: &Broker, name: &str) {
    let Meetings { all, turns, hasher } = &broker.meetings;
    let Some(turn) = turns.get(usize::from(hasher.hash_one(name).to_le_bytes()[0]) % turns.len()) else {
        return;
    };
    let _turn = turn.lock().await;
    let file = {
        let mut all = locked(all);
        if !all.unstored.remove(name) {
            return;
        }
        let file = |meeting: &Meeting| {
            Some(File {
                name: name.to_owned(),
                patterns: meeting.patterns.clone(),
                group: meeting.group.stored()?,
            })
        };
        all.groups.get(name).and_then(file)
    };
    let bytes = file.and_then(|file| serde_json::to_vec(&file).ok());
    if broker.streams.change(To::All, StoreMembers(name.to_owned(), bytes)).await.is_err() {
        locked(all).unstored.insert(name.to_owned());
    }
}

/// Takes the stored groups. Each member has its whole session from now on to show that it is still there.
pub(super) async fn load(broker: &Arc<Broker>) {
    let broker = Arc::clone(broker);
    let load = move || {
        let now = Clock::system().monotonic();
        for File { name, patterns, group } in
            broker.streams.stored_members().iter().flat_map(|bytes| serde_json::from_slice(bytes))
        {
            let mut meeting =
                Meeting { group: Group::restored(&name, group, now), patterns, memory: Share::default() };
            let has_room = broker.daemon.budget.clients.try_grow(&mut meeting.memory, meeting.group.bytes());
            let mut all = locked(&broker.meetings.all);
            if has_room {
                all.groups.insert(name, meeting);
            } else {
                all.unstored.insert(name);
            }
        }
    };
    let _has_crashed = tokio::task::spawn_blocking(load).await;
}

/// Keeps the files of the groups up to date while no member asks for anything. It never ends.
pub(super) async fn tend(broker: &Broker) {
    loop {
        tokio::time::sleep(TEND_EVERY).await;
        let unstored = {
            let mut all = locked(&broker.meetings.all);
            all.forget_silent(Clock::system().monotonic());
            all.unstored.clone()
        };
        for name in unstored {
            store(broker, &name).await;
        }
    }
}
