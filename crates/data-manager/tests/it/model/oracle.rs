//! Decides what must be true. For each chunk it remembers the last call and all promises since then, from
//! calls, events and listings.

use data_manager::event::Event;

/// The state that the last call for a chunk asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wish {
    Present,
    Absent,
    /// An assignment no longer names the chunk. It is removed once the assignment is applied.
    Draining,
    /// There was no call since the start, and no promise before it.
    Unknown,
}

#[derive(Debug, Clone, Copy)]
struct Known {
    wish: Wish,
    /// It was reported ready or found by a start, and not deleted since. So it must always be listed.
    is_promised: bool,
    /// Its removal was reported. No crash may bring it back.
    is_gone: bool,
    /// A part of it is or was out of reach. So it may be hidden, but must be shown again when the part is
    /// back.
    is_away: bool,
    rot: Rot,
}

/// Whether bytes of a chunk have changed by themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rot {
    No,
    /// The hold may not know it yet.
    There,
    /// The hold has reported it since the last start. When the chunk is ready again, it is complete.
    Found,
}

/// The known state of all chunks.
#[derive(Debug)]
pub(crate) struct Oracle {
    known: Vec<Known>,
    /// A sync failed, so no chunk may be reported ready until the next start.
    pub(crate) is_poisoned: bool,
    /// The disk may fail reads, so a good chunk may look damaged.
    pub(crate) may_quarantine: bool,
    /// The disk may be full, so the last calls may not be saved.
    pub(crate) may_be_full: bool,
}

/// How a run of the program ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Closed,
    Killed,
    PowerCut,
}

impl Oracle {
    pub(crate) fn new(chunks: u8) -> Oracle {
        let nothing =
            Known { wish: Wish::Absent, is_promised: false, is_gone: true, is_away: false, rot: Rot::No };
        Oracle {
            known: vec![nothing; chunks.into()],
            is_poisoned: false,
            may_quarantine: false,
            may_be_full: false,
        }
    }

    fn numbers(&self) -> impl Iterator<Item = u8> + use<> {
        0..u8::try_from(self.known.len()).unwrap()
    }

    fn at(&mut self, number: u8) -> &mut Known {
        &mut self.known[usize::from(number)]
    }

    // ---- calls ----

    pub(crate) fn downloaded(&mut self, number: u8) {
        let known = self.at(number);
        known.wish = Wish::Present;
        known.is_gone = false;
    }

    pub(crate) fn deleted(&mut self, number: u8) {
        let known = self.at(number);
        *known = Known { wish: Wish::Absent, is_promised: false, is_gone: false, ..*known };
    }

    /// Notes a new wanted set. `listed` must be the listing directly before the call.
    pub(crate) fn applied(&mut self, members: &[u8], drops_now: bool, listed: &[u8]) {
        for number in self.numbers() {
            if members.contains(&number) {
                self.downloaded(number);
            } else if !drops_now && listed.contains(&number) {
                self.at(number).wish = Wish::Draining;
            } else if self.at(number).wish != Wish::Absent {
                self.deleted(number);
            }
        }
    }

    // ---- parts that are out of reach ----

    /// Notes that parts of these chunks went away.
    pub(crate) fn went_away(&mut self, numbers: impl Iterator<Item = u8>) {
        numbers.for_each(|number| self.at(number).is_away = true);
    }

    /// Notes that a part came back. If its chunk was deleted meanwhile, the hold may take it for a new chunk.
    pub(crate) fn came_back(&mut self) {
        for known in &mut self.known {
            if known.is_away && matches!(known.wish, Wish::Absent | Wish::Draining) {
                *known = Known { wish: Wish::Unknown, is_promised: false, is_gone: false, ..*known };
            }
        }
    }

    /// Notes that everything is back, and that the hold has looked at it since.
    pub(crate) fn all_is_back(&mut self) {
        self.known.iter_mut().for_each(|known| known.is_away = false);
    }

    pub(crate) fn is_away(&self, number: u8) -> bool {
        self.known[usize::from(number)].is_away
    }

    /// Notes that a bit of a chunk has flipped.
    pub(crate) fn rotted(&mut self, number: u8) {
        self.at(number).rot = Rot::There;
    }

    /// Notes that every chunk was read, and that damaged ones were fetched again.
    pub(crate) fn all_is_read(&mut self) {
        self.known.iter_mut().for_each(|known| known.rot = Rot::No);
    }

    pub(crate) fn may_be_broken(&self, number: u8) -> bool {
        let known = &self.known[usize::from(number)];
        known.is_away || known.rot != Rot::No
    }

    // ---- events ----

    pub(crate) fn hear(&mut self, event: &Event) -> Result<(), String> {
        let number = |id: &[u8; 32]| id[0];
        match event {
            Event::Ready(id) if self.is_poisoned => {
                return Err(format!("chunk {} is reported ready after a sync failed", number(id)));
            }
            Event::Ready(id) => {
                let known = self.at(number(id));
                if known.wish == Wish::Absent && known.is_away {
                    // The chunk came back on the disk, and the hold did not know that when it was deleted.
                    known.wish = Wish::Unknown;
                }
                if known.wish == Wish::Absent {
                    return Err(format!("chunk {} is reported ready after its deletion", number(id)));
                }
                known.is_promised = true;
                known.is_gone = false;
                if known.rot == Rot::Found {
                    known.rot = Rot::No;
                }
            }
            Event::Hidden(id) => {
                let known = self.at(number(id));
                match known.wish {
                    // The chunk may have been dropped, or hidden as damaged or away. It may be listed again
                    // before it is dropped.
                    Wish::Draining if known.is_away || known.rot != Rot::No => known.is_promised = false,
                    _ if known.is_away || known.rot != Rot::No => {}
                    Wish::Draining if known.is_promised => self.deleted(number(id)),
                    Wish::Present | Wish::Unknown if known.is_promised => {
                        return Err(format!("chunk {} was hidden, and nobody deleted it", number(id)));
                    }
                    _ => {}
                }
            }
            Event::Removed(id) => {
                // After a failed sync nothing is certain, and the failed publication may have left files.
                let is_durable = !self.is_poisoned;
                let known = self.at(number(id));
                known.is_gone |= known.wish == Wish::Absent && is_durable;
            }
            Event::Quarantined { id, reason } => {
                let may_quarantine = self.may_quarantine;
                let known = self.at(number(id));
                if known.rot != Rot::No {
                    known.rot = Rot::Found;
                    return Ok(());
                }
                if !may_quarantine && !known.is_away {
                    return Err(format!("chunk {} was taken for damaged: {reason}", number(id)));
                }
                known.is_away = true;
            }
            Event::Paused { reason, .. } if is_of_a_sync(reason) => self.is_poisoned = true,
            Event::Lagged(missed) => return Err(format!("{missed} events were missed")),
            _ => {}
        }
        Ok(())
    }

    // ---- checks ----

    /// Checks what must be true at any time.
    pub(crate) fn check_listed(&self, listed: &[u8]) -> Result<(), String> {
        for (number, known) in self.numbers().zip(&self.known) {
            let is_listed = listed.contains(&number);
            match known.wish {
                Wish::Absent if is_listed && !known.is_away => {
                    return Err(format!("chunk {number} is listed after its deletion"));
                }
                Wish::Present | Wish::Unknown
                    if known.is_promised && !is_listed && !known.is_away && known.rot == Rot::No =>
                {
                    return Err(format!("chunk {number} was ready, nobody deleted it, and it is not listed"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks what must be true when the hold has nothing left to do.
    pub(crate) fn check_quiet(&self, listed: &[u8]) -> Result<(), String> {
        self.check_listed(listed)?;
        for (number, known) in self.numbers().zip(&self.known) {
            let is_listed = listed.contains(&number);
            match known.wish {
                Wish::Present if !is_listed => {
                    return Err(format!("chunk {number} is wanted and did not come"));
                }
                Wish::Draining if is_listed => {
                    return Err(format!("chunk {number} was to be dropped and stayed"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks the first listing after a start.
    pub(crate) fn reopened(&mut self, end: End, listed: &[u8]) -> Result<(), String> {
        let was_poisoned = std::mem::take(&mut self.is_poisoned);
        self.may_quarantine = false;
        for number in self.numbers() {
            let is_listed = listed.contains(&number);
            let may_be_full = self.may_be_full;
            let known = self.at(number);
            if known.rot != Rot::No {
                // A damaged chunk was put aside, and is fetched when it is requested again.
                known.rot = Rot::There;
                known.is_promised &= is_listed;
            }
            // A part that came back unnoticed is found by this start, even if its chunk was deleted
            // meanwhile.
            let is_deleted =
                !known.is_away && (known.is_gone || (end == End::Closed && !was_poisoned && !may_be_full));
            match known.wish {
                Wish::Absent if is_deleted => {
                    if is_listed {
                        return Err(format!("chunk {number} came back after its durable deletion"));
                    }
                    known.is_gone = true;
                    continue;
                }
                Wish::Present | Wish::Unknown | Wish::Draining if known.is_away => {
                    // The chunk must be listed when the part is back, unless it was being dropped.
                    known.is_promised &= known.wish != Wish::Draining;
                    known.wish = Wish::Unknown;
                    continue;
                }
                Wish::Present | Wish::Unknown if known.is_promised && !is_listed => {
                    return Err(format!("chunk {number} was reported ready and is not there after {end:?}"));
                }
                _ => {}
            }
            *known = Known { wish: Wish::Unknown, is_promised: is_listed, is_gone: false, ..*known };
        }
        Ok(())
    }

    pub(crate) fn wish(&self, number: u8) -> Wish {
        self.known[usize::from(number)].wish
    }

    /// Whether a chunk must be listed now.
    pub(crate) fn must_be_listed(&self, number: u8) -> bool {
        let known = &self.known[usize::from(number)];
        known.is_promised
            && !self.may_be_broken(number)
            && matches!(known.wish, Wish::Present | Wish::Unknown)
    }
}

fn is_of_a_sync(reason: &str) -> bool {
    ["syncing", "writing a new catalog", "until restart"].iter().any(|text| reason.contains(text))
}
