//! The backend of a simulated disk. Every call is counted and traced, and may get an injected fault. Handles from
//! before a crash are rejected.

use std::ffi::OsString;
use std::fmt::Arguments as Call;
use std::path::Path;
use std::sync::Arc;
use std::{io, process};

use rustix::io::Errno;

use crate::backend::{DiskBackend, FileBackend, RenameMode};
use crate::blocks::Blocks;
use crate::disk::{Entry, OpenMode, Space, Stat};
use crate::errors::invalid;
use crate::file::Identity;
use crate::lock::{DirLock, HeldLock, LockError};
use crate::mapped::Mapped;
use crate::sim::SimDisk;
use crate::sim::content::PAGE_BYTES;
use crate::sim::fault::CallOutcome;
use crate::sim::names::{FileId, Node};
use crate::sim::state::{State, SyncOutcome};
use crate::watch::Events;

/// The system calls use signed offsets.
const OFFSET_MAX: u64 = i64::MAX.unsigned_abs();

/// A handle to the simulated disk, which is valid until the next crash or kill.
#[derive(Clone, Debug)]
pub(super) struct SimBackend {
    pub(super) sim: SimDisk,
    pub(super) generation: u64,
}

impl SimBackend {
    fn call<T>(&self, what: Call<'_>, body: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.sim.state();
        self.ensure_not_crashed(&state)?;
        let done = match state.faults.admit(false) {
            CallOutcome::Succeed => body(&mut state),
            CallOutcome::Fail(error) | CallOutcome::FailAndLoseWrites(error) => Err(error),
        };
        let number = state.faults.calls;
        state.trace.call(number, what, &done);
        done
    }

    /// Runs a sync. `body` also runs after an injected I/O error, to mark the dirty pages as clean.
    fn sync_call(
        &self,
        what: Call<'_>,
        body: impl FnOnce(&mut State, SyncOutcome) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut state = self.sim.state_for_sync();
        self.ensure_not_crashed(&state)?;
        let done = match state.faults.admit(true) {
            CallOutcome::Succeed => body(&mut state, SyncOutcome::Written),
            CallOutcome::Fail(error) => Err(error),
            CallOutcome::FailAndLoseWrites(error) => body(&mut state, SyncOutcome::Lost).and(Err(error)),
        };
        let number = state.faults.calls;
        state.trace.call(number, what, &done);
        done
    }

    /// Runs an operation that the kernel serves from memory. It is not counted as a disk call, and gets no injected
    /// faults.
    fn query_from_memory<T>(&self, body: impl FnOnce(&mut State) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.sim.state();
        self.ensure_not_crashed(&state)?;
        body(&mut state)
    }

    fn ensure_not_crashed(&self, state: &State) -> io::Result<()> {
        if self.generation == state.generation {
            Ok(())
        } else {
            Err(io::Error::other("the handle is from before the crash: take SimDisk::disk anew"))
        }
    }
}

impl DiskBackend for SimBackend {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.call(format_args!("create_dir {}", path.display()), |state| state.create_dir(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.call(format_args!("list {}", path.display()), |state| {
            state.ensure_reachable(path)?;
            state.list(path)
        })
    }

    fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.call(format_args!("stat {}", path.display()), |state| {
            state.ensure_reachable(path)?;
            state.stat(path)
        })
    }

    fn identify(&self, path: &Path) -> io::Result<Identity> {
        self.query_from_memory(|state| match state.live.find(path) {
            Ok(Node::File(id)) => identity_of(state, id),
            _ => Err(Errno::NOENT.into()),
        })
    }

    fn measure(&self, path: &Path) -> io::Result<Vec<(OsString, Stat)>> {
        self.call(format_args!("measure {}", path.display()), |state| {
            state.ensure_reachable(path)?;
            let entries = state.list(path)?.into_iter();
            entries.map(|entry| Ok((entry.name.clone(), state.stat(&path.join(entry.name))?))).collect()
        })
    }

    fn open(&self, path: &Path, how: OpenMode) -> io::Result<Arc<dyn FileBackend>> {
        let (id, number) = self.call(format_args!("open {how:?} {}", path.display()), |state| {
            if how == OpenMode::Read {
                state.ensure_reachable(path)?;
            }
            let id = state.open(path, how)?;
            let file = state.file(id)?;
            file.handles += 1;
            Ok((id, state.faults.calls))
        })?;
        Ok(Arc::new(SimFile { backend: self.clone(), id, number, is_writable: how != OpenMode::Read }))
    }

    fn rename(&self, from: &Path, to: &Path, mode: RenameMode) -> io::Result<()> {
        let what = format_args!("rename {} {}", from.display(), to.display());
        self.call(what, |state| state.rename(from, to, mode))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.call(format_args!("remove_file {}", path.display()), |state| state.remove_file(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.call(format_args!("remove_dir {}", path.display()), |state| state.remove_dir(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.sync_call(format_args!("sync_dir {}", path.display()), |state, end| state.sync_dir(path, end))
    }

    fn keeps_names(&self) -> io::Result<bool> {
        Ok(true)
    }

    fn sync_file_system(&self) -> io::Result<bool> {
        self.sync_call(format_args!("sync_all"), |state, end| {
            state.sync_all(end);
            Ok(())
        })?;
        Ok(true)
    }

    fn space(&self) -> io::Result<Space> {
        self.call(format_args!("space"), |state| Ok(state.space()))
    }

    fn file_system(&self) -> io::Result<&'static str> {
        Ok("simulation")
    }

    fn is_in_place(&self) -> io::Result<bool> {
        Ok(true)
    }

    fn watch(&self, path: &Path) -> io::Result<Events> {
        self.call(format_args!("watch {}", path.display()), |state| state.stat(path).map(|_| ()))?;
        Ok(Events::Simulated)
    }

    fn lock_tree(&self, path: &Path) -> Result<DirLock, LockError> {
        self.lock(path)
    }

    fn lock(&self, path: &Path) -> Result<DirLock, LockError> {
        let what = format_args!("lock {}", path.display());
        let taken = self.call(what, |state| {
            let id = match state.open(path, OpenMode::Edit) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    state.open(path, OpenMode::Create)?
                }
                opened => opened?,
            };
            Ok(state.locks.insert(id).then_some(id))
        });
        match taken {
            Ok(Some(id)) => {
                let lock = SimLock { backend: self.clone(), id };
                Ok(DirLock { held: Box::new(lock) })
            }
            // No other process can use a simulated disk.
            Ok(None) => Err(LockError::Held { pid: Some(process::id()) }),
            Err(error) => Err(LockError::Io(error)),
        }
    }
}

fn identity_of(state: &mut State, id: FileId) -> io::Result<Identity> {
    Ok(Identity { inode: (0, id.0), len: state.file(id)?.live.len() })
}

#[derive(Debug)]
struct SimFile {
    backend: SimBackend,
    id: FileId,
    /// The number of the call that opened this handle, which distinguishes it from other handles of the file.
    number: u64,
    is_writable: bool,
}

impl SimFile {
    /// Runs a call that changes the file up to the offset `end`.
    fn edit(
        &self,
        what: Call<'_>,
        end: u64,
        body: impl FnOnce(&mut State) -> io::Result<()>,
    ) -> io::Result<()> {
        self.backend.call(what, |state| {
            if !self.is_writable {
                return Err(Errno::BADF.into());
            }
            if end > OFFSET_MAX {
                return Err(invalid("the offset is beyond what a file can have"));
            }
            body(state)
        })
    }
}

impl FileBackend for SimFile {
    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buffer, offset)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let count = buffer.len();
        let what = format_args!("read {} +{offset} {count}", self.id.0);
        self.backend.call(what, |state| Ok(state.file(self.id)?.live.read(buffer, offset)))
    }

    fn read_direct(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.read_at(buffer, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let end = offset.saturating_add(bytes.len() as u64);
        self.edit(format_args!("write {} +{offset} {}", self.id.0, bytes.len()), end, |state| {
            if bytes.is_empty() {
                return Ok(());
            }
            state.allocate(self.id, end)?;
            state.file(self.id)?.write(bytes, offset);
            Ok(())
        })
    }

    fn write_blocks(&self, blocks: &Blocks) -> io::Result<()> {
        self.write_all_at(blocks.bytes(), blocks.offset())
    }

    fn rewrite_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let end = offset.saturating_add(bytes.len() as u64);
        self.edit(format_args!("rewrite {} +{offset} {}", self.id.0, bytes.len()), end, |state| {
            // A disk gives out whole blocks, so the rest of a block that is in use takes no more space.
            if end > state.file(self.id)?.allocated.next_multiple_of(PAGE_BYTES) {
                state.allocate(self.id, end)?;
            }
            state.file(self.id)?.rewrite(bytes, offset);
            Ok(())
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.backend.call(format_args!("len {}", self.id.0), |state| Ok(state.file(self.id)?.live.len()))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.edit(format_args!("set_len {} {len}", self.id.0), len, |state| {
            let file = state.file(self.id)?;
            file.allocated = file.allocated.min(len);
            file.set_len(len);
            Ok(())
        })
    }

    fn preallocate(&self, len: u64) -> io::Result<()> {
        self.edit(format_args!("preallocate {} {len}", self.id.0), len, |state| {
            state.allocate(self.id, len)?;
            let file = state.file(self.id)?;
            if file.live.len() < len {
                file.set_len(len);
            }
            Ok(())
        })
    }

    /// This disk always overwrites in place.
    fn overwrite_in_place(&self) {}

    fn sync(&self) -> io::Result<()> {
        self.backend.sync_call(format_args!("sync {}", self.id.0), |state, end| {
            state.file(self.id)?.sync(end);
            Ok(())
        })
    }

    /// Has no effect, because any part of the unsynced data may survive a crash anyway.
    fn begin_sync(&self) -> io::Result<()> {
        self.backend.call(format_args!("begin_sync {}", self.id.0), |_| Ok(()))
    }

    fn evict(&self) -> io::Result<bool> {
        self.backend.call(format_args!("evict {}", self.id.0), |_| Ok(true))
    }

    fn link_count(&self) -> io::Result<u64> {
        Ok(self.backend.sim.state().file(self.id)?.is_named.into())
    }

    fn identify(&self) -> io::Result<Identity> {
        self.backend.query_from_memory(|state| identity_of(state, self.id))
    }

    fn attend(&self) -> io::Result<()> {
        self.backend.query_from_memory(|state| {
            if !self.is_writable {
                return Err(Errno::BADF.into());
            }
            let holder = *state.liveness_locks.entry(self.id).or_insert(self.number);
            if holder == self.number { Ok(()) } else { Err(Errno::AGAIN.into()) }
        })
    }

    fn leave(&self) {
        let mut state = self.backend.sim.state();
        if self.backend.ensure_not_crashed(&state).is_ok()
            && state.liveness_locks.get(&self.id) == Some(&self.number)
        {
            state.liveness_locks.remove(&self.id);
        }
    }

    fn is_attended(&self) -> bool {
        self.backend.sim.state().liveness_locks.get(&self.id).is_some_and(|holder| *holder != self.number)
    }

    fn map(&self, _len: u64) -> io::Result<Option<Mapped>> {
        Ok(None)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        self.leave();
        let mut state = self.backend.sim.state();
        if self.backend.ensure_not_crashed(&state).is_ok() {
            state.close(self.id);
        }
    }
}

#[derive(Debug)]
struct SimLock {
    backend: SimBackend,
    id: FileId,
}

impl HeldLock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.backend.sim.state();
        if self.backend.ensure_not_crashed(&state).is_ok() {
            state.locks.remove(&self.id);
        }
    }
}
