//! The state of a simulated disk: the live image, the durable one, and the changes between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use crate::backend::RenameMode;
use crate::disk::{Entry, Kind, OpenMode, Space, Stat};
use crate::errors::invalid;
use crate::sim::content::{Change, Content, PAGE_BYTES, pieces};
use crate::sim::fault::{Faults, Trace};
use crate::sim::names::{DirId, DirTree, FileId, NameChange, Node};
use crate::sim::random::Random;

/// The size of a disk whose capacity was not set.
const CAPACITY_BYTES: u64 = 1 << 40;

#[derive(Clone, Default)]
pub(super) struct State {
    /// The number of crashes and kills. Each handle has the number under which it was created.
    pub(super) generation: u64,
    pub(super) random: Random,
    pub(super) faults: Faults,
    pub(super) capacity: Option<u64>,
    /// The call from which on the disk is full, whatever the capacity is.
    pub(super) full_from: Option<u64>,
    /// This path and everything below it cannot be read.
    pub(super) out_of_reach: Option<PathBuf>,
    /// Whether syncs have to wait before they begin, and how many are waiting.
    pub(super) are_syncs_held: bool,
    pub(super) syncs_held: u64,
    pub(super) trace: Trace,
    pub(super) live: DirTree,
    pub(super) durable: DirTree,
    /// The unsynced directory changes, which lead from the durable image to the live one, oldest first.
    pub(super) pending: Vec<Pending>,
    pub(super) files: BTreeMap<FileId, FileState>,
    /// The lock files that are held.
    pub(super) locks: BTreeSet<FileId>,
    /// The files with the lock of `File::attend`, each with the number of the handle that holds it.
    pub(super) liveness_locks: BTreeMap<FileId, u64>,
    /// The number of the last file or directory that was created. The root has number 0.
    last_id: u64,
    /// Directories up to this number are on a lower layer of an overlay, and cannot be moved.
    fixed_dirs: u64,
}

#[derive(Clone)]
pub(super) struct Pending {
    pub(super) change: NameChange,
    /// A sync failed to write this change and marked it as written. It will never be durable, and neither
    /// will any change that needs it.
    pub(super) is_lost: bool,
}

#[derive(Clone, Default)]
pub(super) struct FileState {
    pub(super) live: Content,
    pub(super) durable: Content,
    pub(super) pending: Vec<Change>,
    /// Pages that a failed sync has left in memory. As on ext4 with reserved space, usual writes to them
    /// never reach the disk again.
    stuck_pages: BTreeSet<u64>,
    /// How many bytes of the disk it takes: up to the end of the last write or reservation.
    pub(super) allocated: u64,
    pub(super) handles: u64,
    /// True if the file has a name in the live image.
    pub(super) is_named: bool,
    /// True if its removal is durable, so that only open handles keep it.
    pub(super) is_gone: bool,
}

/// The largest folio of Linux where pages have 4 KiB: 2 MiB.
const FOLIO_PAGES: u64 = 512;

/// How a sync ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SyncOutcome {
    Written,
    /// The sync has failed: the dirty pages are marked as clean, and exist only in the page cache.
    Lost,
}

impl FileState {
    pub(super) fn after_crash(content: Content) -> FileState {
        FileState {
            live: content.clone(),
            allocated: content.len(),
            durable: content,
            is_named: true,
            ..FileState::default()
        }
    }

    pub(super) fn set_len(&mut self, len: u64) {
        self.live.set_len(len);
        self.pending.push(Change::SetLen(len));
        drop(self.stuck_pages.split_off(&len.div_ceil(PAGE_BYTES)));
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) {
        self.live.write(bytes, offset);
        if self.stuck_pages.is_empty() {
            return self.pending.push(Change::Write { offset, bytes: bytes.into() });
        }
        for (at, piece) in pieces(bytes, offset, PAGE_BYTES) {
            if !self.stuck_pages.contains(&(at / PAGE_BYTES)) {
                self.pending.push(Change::Write { offset: at, bytes: piece.into() });
            }
        }
    }

    /// Writes with direct I/O, which reaches the disk even for pages that a failed sync has left in memory. As on
    /// Linux, this evicts whole folios from the page cache, so their other stuck pages are lost.
    pub(super) fn rewrite(&mut self, bytes: &[u8], offset: u64) {
        let mut folios = BTreeSet::new();
        for (at, piece) in pieces(bytes, offset, PAGE_BYTES) {
            if piece.len() as u64 == PAGE_BYTES {
                self.stuck_pages.remove(&(at / PAGE_BYTES));
                folios.insert(at / PAGE_BYTES / FOLIO_PAGES);
            }
        }
        for page in self.stuck_pages.iter().filter(|page| folios.contains(&(*page / FOLIO_PAGES))) {
            self.live.take_page(*page, &self.durable);
        }
        self.write(bytes, offset);
    }

    pub(super) fn sync(&mut self, end: SyncOutcome) {
        for change in self.pending.drain(..) {
            match change {
                change if end == SyncOutcome::Written => self.durable.apply(&change),
                Change::Write { offset, bytes } => {
                    self.stuck_pages
                        .extend(pieces(&bytes, offset, PAGE_BYTES).map(|(at, _)| at / PAGE_BYTES));
                }
                Change::SetLen(_) => {}
            }
        }
    }
}

impl State {
    pub(super) fn new(seed: u64) -> State {
        State { random: Random::new(seed), ..State::default() }
    }

    pub(super) fn fix_dirs(&mut self) {
        self.fixed_dirs = self.last_id;
    }

    pub(super) fn create_dir(&mut self, path: &Path) -> io::Result<()> {
        self.add(path, |id| Node::Dir(DirId(id))).map(drop)
    }

    pub(super) fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let dir = self.live.find_dir(path)?;
        Ok(self
            .live
            .list(dir)
            .map(|(name, node)| Entry { name: name.clone(), kind: kind_of(node) })
            .collect())
    }

    pub(super) fn stat(&self, path: &Path) -> io::Result<Stat> {
        let node = self.live.find(path)?;
        let len = match node {
            Node::File(file) => self.files.get(&file).map_or(0, |file| file.live.len()),
            Node::Dir(_) => 0,
        };
        Ok(Stat { kind: kind_of(node), len, modified: None })
    }

    /// Finds or creates a file. The caller counts its handles.
    pub(super) fn open(&mut self, path: &Path, how: OpenMode) -> io::Result<FileId> {
        if how != OpenMode::Create {
            return match self.live.find(path)? {
                Node::File(file) => Ok(file),
                Node::Dir(_) => Err(Errno::ISDIR.into()),
            };
        }
        let file = FileId(self.add(path, |id| Node::File(FileId(id)))?);
        self.files.insert(file, FileState { is_named: true, ..FileState::default() });
        Ok(file)
    }

    /// Creates a file or a directory, and returns its number.
    fn add(&mut self, path: &Path, node: impl FnOnce(u64) -> Node) -> io::Result<u64> {
        let slot = self.live.slot(path)?;
        if self.live.get(&slot).is_some() {
            return Err(Errno::EXIST.into());
        }
        self.last_id += 1;
        let entries = vec![(slot, Some(node(self.last_id)))];
        self.record(NameChange { entries, ..NameChange::default() });
        Ok(self.last_id)
    }

    /// Fails with EIO if the test has made the path unreadable.
    pub(super) fn ensure_reachable(&self, path: &Path) -> io::Result<()> {
        let is_out = self.out_of_reach.as_ref().is_some_and(|place| path.starts_with(place));
        if is_out { Err(Errno::IO.into()) } else { Ok(()) }
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path, mode: RenameMode) -> io::Result<()> {
        let from_slot = self.live.slot(from)?;
        let to_slot = self.live.slot(to)?;
        let node = self.live.get(&from_slot).ok_or(Errno::NOENT)?;
        let target = self.live.get(&to_slot);
        let dirs_above = |path: &Path| self.live.dirs_above(path.parent().unwrap_or(Path::new("")));

        match (mode, node, target) {
            (RenameMode::Exchange, _, None) => return Err(Errno::NOENT.into()),
            (RenameMode::NoReplace | RenameMode::NoReplaceAtomic, _, Some(_)) => {
                return Err(Errno::EXIST.into());
            }
            (RenameMode::Replace, Node::Dir(_), _) => return Err(Errno::ISDIR.into()),
            (RenameMode::Replace, _, Some(Node::Dir(dir))) => {
                // Linux has another error for a directory above the file, because it is in use.
                let is_above = dirs_above(from)?.contains(&dir);
                return Err(if is_above { Errno::NOTEMPTY } else { Errno::ISDIR }.into());
            }
            (RenameMode::Replace, _, Some(other)) if node == other => return Ok(()),
            _ => {}
        }

        let back = target.filter(|_| mode == RenameMode::Exchange);
        let moved: Vec<DirId> = [Some(node), back].into_iter().flatten().filter_map(Node::dir).collect();
        let mut above = Vec::new();
        if !moved.is_empty() {
            above.extend(dirs_above(to)?);
        }
        if back.is_some() {
            above.extend(dirs_above(from)?);
        }
        if moved.iter().any(|dir| above.contains(dir)) {
            return Err(Errno::INVAL.into());
        }
        if moved.iter().any(|dir| dir.0 <= self.fixed_dirs) {
            return Err(Errno::XDEV.into());
        }

        let unnamed = target.filter(|_| mode == RenameMode::Replace);
        let entries = vec![(from_slot, back), (to_slot, Some(node))];
        self.record(NameChange { entries, unnamed, moved, above });
        Ok(())
    }

    pub(super) fn remove_file(&mut self, path: &Path) -> io::Result<()> {
        self.remove(path, |_, node| if node.dir().is_some() { Err(Errno::ISDIR) } else { Ok(()) })
    }

    pub(super) fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        self.remove(path, |names, node| {
            let is_empty = names.list(node.dir().ok_or(Errno::NOTDIR)?).next().is_none();
            if is_empty { Ok(()) } else { Err(Errno::NOTEMPTY) }
        })
    }

    /// Removes a directory entry, unless `check` rejects it.
    fn remove(
        &mut self,
        path: &Path,
        check: impl FnOnce(&DirTree, Node) -> Result<(), Errno>,
    ) -> io::Result<()> {
        let slot = self.live.slot(path)?;
        let node = self.live.get(&slot).ok_or(Errno::NOENT)?;
        check(&self.live, node)?;
        self.record(NameChange { entries: vec![(slot, None)], unnamed: Some(node), ..NameChange::default() });
        Ok(())
    }

    /// Syncs the changes in a directory, with the earlier ones that they need.
    pub(super) fn sync_dir(&mut self, path: &Path, end: SyncOutcome) -> io::Result<()> {
        let wanted = self.needed_for(self.live.find_dir(path)?);
        self.sync_names(wanted, end);
        Ok(())
    }

    pub(super) fn sync_all(&mut self, end: SyncOutcome) {
        self.files.values_mut().for_each(|file| file.sync(end));
        self.sync_names(std::iter::repeat(true), end);
    }

    pub(super) fn space(&self) -> Space {
        let is_full = self.full_from.is_some_and(|call| call <= self.faults.calls);
        let total = if is_full { 0 } else { self.capacity.unwrap_or(CAPACITY_BYTES) };
        let held = |file: &&FileState| file.is_named || file.handles > 0;
        let used: u64 = self.files.values().filter(held).map(|file| file.allocated).sum();
        Space { free: total.saturating_sub(used), total }
    }

    pub(super) fn file(&mut self, id: FileId) -> io::Result<&mut FileState> {
        self.files.get_mut(&id).ok_or_else(|| Errno::BADF.into())
    }

    /// Reserves the space for a file up to `end`.
    pub(super) fn allocate(&mut self, id: FileId, end: u64) -> io::Result<()> {
        let more = end.saturating_sub(self.file(id)?.allocated);
        let is_bounded = self.capacity.is_some() || self.full_from.is_some();
        if more > 0 && is_bounded && more > self.space().free {
            return Err(Errno::NOSPC.into());
        }
        let file = self.file(id)?;
        file.allocated = file.allocated.max(end);
        Ok(())
    }

    pub(super) fn close(&mut self, id: FileId) {
        if let Some(file) = self.files.get_mut(&id) {
            file.handles -= 1;
        }
        self.forget(id);
    }

    pub(super) fn rot(&mut self, path: &Path, offset: u64, bit: u8) -> io::Result<()> {
        let id = self.open(path, OpenMode::Read)?;
        let file = self.file(id)?;
        if offset >= file.live.len() {
            return Err(invalid("the file ends before this byte"));
        }
        file.live.flip(offset, bit);
        file.durable.flip(offset, bit);
        Ok(())
    }

    fn record(&mut self, change: NameChange) {
        self.live.apply(&change);
        if let Some(Node::File(file)) = change.unnamed
            && let Some(file) = self.files.get_mut(&file)
        {
            file.is_named = false;
        }
        self.pending.push(Pending { change, is_lost: false });
    }

    /// Marks the pending changes in a directory, and all changes that they need.
    fn needed_for(&self, dir: DirId) -> VecDeque<bool> {
        let mut needed: Vec<&NameChange> = Vec::new();
        let mut marks = VecDeque::new();
        for Pending { change, .. } in self.pending.iter().rev() {
            let is_needed = change.is_in(dir) || needed.iter().any(|later| later.depends_on(change));
            if is_needed {
                needed.push(change);
            }
            marks.push_front(is_needed);
        }
        marks
    }

    /// Makes the marked changes durable, or loses them. A change that needs a lost one is lost with it.
    fn sync_names(&mut self, wanted: impl IntoIterator<Item = bool>, end: SyncOutcome) {
        let mut later: Vec<Pending> = Vec::new();
        for (mut pending, is_wanted) in std::mem::take(&mut self.pending).into_iter().zip(wanted) {
            let depends_on = |lost: &Pending| lost.is_lost && pending.change.depends_on(&lost.change);
            pending.is_lost |= is_wanted && (end == SyncOutcome::Lost || later.iter().any(depends_on));
            if is_wanted && !pending.is_lost {
                self.make_durable(&pending.change);
            } else {
                later.push(pending);
            }
        }
        self.pending = later;
    }

    fn make_durable(&mut self, change: &NameChange) {
        self.durable.apply(change);
        if let Some(Node::File(id)) = change.unnamed {
            if let Some(file) = self.files.get_mut(&id) {
                file.is_gone = true;
            }
            self.forget(id);
        }
    }

    fn forget(&mut self, id: FileId) {
        if self.files.get(&id).is_some_and(|file| file.is_gone && file.handles == 0) {
            self.files.remove(&id);
        }
    }
}

fn kind_of(node: Node) -> Kind {
    match node {
        Node::File(_) => Kind::File,
        Node::Dir(_) => Kind::Dir,
    }
}
