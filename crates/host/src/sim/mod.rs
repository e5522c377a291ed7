//! The simulated machine: an in-memory disk with injected power cuts, I/O errors and bit flips, and a manual clock.
//! The same seed and the same calls always give the same result.

mod backend;
mod clock;
mod content;
mod crash;
mod fault;
mod folder;
mod linux_only;
mod names;
mod random;
mod repetitions;
mod state;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use crate::disk::{Disk, Kind};
use crate::errors::failed;
use crate::mutex::locked;
use crate::paths::checked_relative;

use backend::SimBackend;
pub use clock::ManualClock;
use fault::PlannedFault;
pub use fault::{Fault, Times};
use folder::Folder;
pub use random::Random;
pub use repetitions::repetitions;
use state::State;

/// The path of the root of every simulated disk.
const ROOT: &str = "/sim";

/// The test's handle to a simulated disk, with which it injects faults and cuts the power.
///
/// The program under test gets [`SimDisk::disk`]. There are two images: the live one, which calls see, and
/// the durable one, to which a crash goes back. Changes that were not synced are in a list between them.
/// After a crash, any part of them survives that a real disk could have written:
///
/// - directory entries: a prefix of the changes, as in a journaling file system, or any consistent subset, as the
///   seed decides. A rename is atomic;
/// - bytes of each file: none, all, any subset of the writes with the last one torn at 512-byte sectors, or
///   the new length full of zeros. Bytes and names are independent: a name may survive without its bytes.
///
/// Cloning is cheap, and all clones are the same disk. Several threads may use it. The result is then only as
/// repeatable as the order of their calls.
#[derive(Clone)]
pub struct SimDisk {
    /// The state, shared with the handles of the program under test.
    ///
    /// The lock is held for one call at a time. This is memory work only, and nothing is called from inside it.
    state: Arc<Mutex<State>>,
    /// Signalled when a sync begins to wait, and when syncs may continue.
    changed: Arc<Condvar>,
}

impl SimDisk {
    /// Creates an empty disk of 1 TiB. The seed decides what survives each crash.
    pub fn new(seed: u64) -> SimDisk {
        SimDisk::with(State::new(seed))
    }

    /// Returns the disk for the program under test, with the root `/sim`.
    ///
    /// It can be used until the next [`SimDisk::crash`] or [`SimDisk::kill`]. Take a new one after that. So a
    /// thread that outlives the crash cannot write to the disk of the restarted program.
    pub fn disk(&self) -> Disk {
        let generation = self.state().generation;
        Disk::over(Path::new(ROOT), Arc::new(SimBackend { sim: self.clone(), generation }))
    }

    /// Like [`SimDisk::disk`], but returns a function that opens a subdirectory as a disk of its own, valid until the
    /// next crash. A server has many logs on one disk, and each log needs its own root.
    pub fn folders(&self) -> impl Fn(&Path) -> Disk + Send + Sync + use<> {
        let whole = self.disk();
        move |folder| {
            let backend = Folder { whole: Arc::clone(&whole.backend), folder: folder.to_owned() };
            Disk::over(&whole.root().join(folder), Arc::new(backend))
        }
    }

    /// Cuts the power, and turns the machine on again with a healthy disk. Planned faults are forgotten.
    ///
    /// Every call on a handle or lock from before the crash fails.
    pub fn crash(&self) {
        self.state().crash();
    }

    /// Returns how many outcomes a power cut may have now, if each sector, each length and each name reaches
    /// the disk independently; at most `u64::MAX`. A test can try all of them: see [`SimDisk::crash_as`].
    pub fn outcomes(&self) -> u64 {
        self.state().outcomes()
    }

    /// Cuts the power like [`SimDisk::crash`], with the outcome of this number. With outcome 0, nothing is
    /// left that was not synced.
    ///
    /// Returns false if this outcome is impossible, because a directory change cannot survive without those that it
    /// depends on. The result is then the same as that of another outcome.
    pub fn crash_as(&self, outcome: u64) -> bool {
        self.state().crash_as(outcome)
    }

    /// Returns another disk in the same state. From here on both are independent, so that a power cut can be
    /// tried on one.
    #[must_use]
    pub fn fork(&self) -> SimDisk {
        let mut state = self.state().clone();
        state.are_syncs_held = false;
        state.syncs_held = 0;
        SimDisk::with(state)
    }

    /// Sets another seed, which decides from here on what survives a crash.
    pub fn reseed(&self, seed: u64) {
        self.state().random = Random::new(seed);
    }

    /// Kills the program, and with it its handles, locks and planned faults. The machine continues: nothing
    /// is lost, and nothing is more durable than before.
    pub fn kill(&self) {
        self.state().kill();
    }

    /// Returns how many disk calls were made. Each call of a file or directory handle is one call, and a
    /// compound operation is several.
    pub fn calls(&self) -> u64 {
        self.state().faults.calls
    }

    /// Makes call number `call` fail. Calls are counted from 1, as by [`SimDisk::calls`], so the k-th call
    /// from now is `calls() + k`.
    ///
    /// A call that fails has done nothing, except for a sync, which loses data: see
    /// [`SimDisk::fail_sync_next`]. With `Emfile`, a sync has done nothing either.
    pub fn fail_call(&self, call: u64, fault: Fault, times: Times) {
        self.state().faults.plans.push(PlannedFault { call, fault, times });
    }

    /// Makes the next sync, of a file, a directory or everything, fail as on Linux: it returns EIO once, and
    /// marks what it should have written as written. The live image keeps those changes, but they never
    /// become durable, and the next sync returns `Ok`. As on ext4, later writes to the same pages do not
    /// become durable either, except by [`File::rewrite_at`](crate::File::rewrite_at).
    pub fn fail_sync_next(&self) {
        self.state().faults.is_next_sync_failing = true;
    }

    /// Makes every sync, of a file, a directory or everything, wait before it begins, until the returned
    /// guard is dropped. This is like an extremely slow disk. Other calls continue. It is for programs with
    /// several threads.
    #[must_use]
    pub fn hold_syncs(&self) -> HeldSyncs {
        self.state().are_syncs_held = true;
        HeldSyncs { sim: self.clone() }
    }

    /// Turns the machine off at call number `call`. This call and all later ones fail with "the machine is
    /// off", until [`SimDisk::crash`].
    pub fn crash_at(&self, call: u64) {
        self.state().faults.off_at = Some(call);
    }

    /// Sets the size of the disk. Writes and preallocations beyond it fail with `StorageFull`. Removing a
    /// file frees its space, once its last handle is dropped. Existing data stays, even if it is larger.
    pub fn capacity(&self, bytes: u64) {
        let mut state = self.state();
        state.capacity = Some(bytes);
        state.full_from = None;
    }

    /// Makes the disk full from call number `call` on, as if another program had taken the space. This lasts
    /// until [`SimDisk::capacity`] is set, even after a crash.
    pub fn full_from(&self, call: u64) {
        self.state().full_from = Some(call);
    }

    /// Makes the existing directories behave like those of a container's image: from now on no rename can
    /// move them (`CrossesDevices`).
    pub fn fix_dirs(&self) {
        self.state().fix_dirs();
    }

    /// Makes a path, and everything below it, unreadable until this is called again: listing, `stat` and opening for
    /// reading fail with EIO. Files that are already open, and changes, still work.
    pub fn put_out_of_reach(&self, path: Option<&Path>) {
        self.state().out_of_reach = path.map(Path::to_path_buf);
    }

    /// Flips one bit of a file in both images, like a bad sector. Only synced bytes stay damaged.
    pub fn rot(&self, path: &Path, offset: u64, bit: u8) -> io::Result<()> {
        let path = checked_relative(path)?;
        self.state()
            .rot(&path, offset, bit)
            .map_err(|cause| failed("rot", &Path::new(ROOT).join(path), cause))
    }

    /// Returns every file with its bytes, as the program sees it now, sorted by path.
    ///
    /// # Errors
    /// Fails if a call gets an injected fault.
    pub fn files(&self) -> io::Result<Vec<(PathBuf, Vec<u8>)>> {
        let disk = self.disk();
        let mut files = Vec::new();
        let mut dirs = vec![PathBuf::new()];
        while let Some(dir) = dirs.pop() {
            for entry in disk.list(&dir)? {
                let path = dir.join(&entry.name);
                if entry.kind == Kind::Dir {
                    dirs.push(path);
                    continue;
                }
                let bytes = disk.open_file(&path)?.read_all(u64::MAX)?;
                files.push((path, bytes));
            }
        }
        files.sort();
        Ok(files)
    }

    /// Returns the last calls and crashes, oldest first, one line each. Read them when a test fails.
    pub fn trace(&self) -> Vec<String> {
        self.state().trace.text.lines().map(str::to_owned).collect()
    }

    fn with(state: State) -> SimDisk {
        SimDisk { state: Arc::new(Mutex::new(state)), changed: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    /// Waits until syncs are no longer held, and locks the state.
    fn state_for_sync(&self) -> MutexGuard<'_, State> {
        let mut state = self.state();
        if state.are_syncs_held {
            state.syncs_held += 1;
            self.changed.notify_all();
            let waited = self.changed.wait_while(state, |state| state.are_syncs_held);
            state = waited.unwrap_or_else(PoisonError::into_inner);
            state.syncs_held -= 1;
        }
        state
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a simulated disk")
    }
}

/// The guard of [`SimDisk::hold_syncs`]. Dropping it lets the blocked syncs continue.
#[derive(Debug)]
pub struct HeldSyncs {
    sim: SimDisk,
}

impl HeldSyncs {
    /// Returns how many syncs are waiting now.
    pub fn count(&self) -> u64 {
        self.sim.state().syncs_held
    }

    /// Waits until a sync is waiting. Returns false if none came within this time.
    pub fn wait_for_one(&self, time: Duration) -> bool {
        let state = self.sim.state();
        let waited = self.sim.changed.wait_timeout_while(state, time, |state| state.syncs_held == 0);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        state.syncs_held > 0
    }
}

impl Drop for HeldSyncs {
    fn drop(&mut self) {
        self.sim.state().are_syncs_held = false;
        self.sim.changed.notify_all();
    }
}
