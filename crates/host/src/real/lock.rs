//! Locks by `flock`: [`FileLock`] for one file, and [`RootLock`] for a whole tree.
//!
//! An owner writes its *signature* (process id, scope of that id, and time) into the lock file. The signature names
//! the owner in error messages, and reveals a second owner on a mount that does not enforce locks.

mod of_file;

use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::time::Duration;
use std::{io, process};

use rustix::fs::{AtFlags, FlockOperation, Mode, OFlags, flock, fstat, ftruncate, open, openat, unlinkat};
use rustix::io::{Errno, ioctl_fionread, pread, pwrite, read, retry_on_intr};
use rustix::process::{Pid, test_kill_process};

use crate::clock::Clock;
use crate::lock::{HeldLock, LockError, Lost};
use crate::mapped::Mapped;
use crate::mutex::locked;
use crate::platform::{FileVersion, WatchEvents, file_calls, if_supported, process_calls};
use crate::real::file_system::{Capability, supports};
use crate::real::retry::retry_for;
use crate::real::{FILE_MODE, FileOwner, ROOT_FLAGS, inode_of, leads_to};

pub(crate) use of_file::FileLock;

/// How long to wait for a busy lock. Programs that clean up temporary files lock directories briefly.
const BUSY_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to wait for a lock file that has replaced a deleted one. A process that finds the directory locked holds
/// the file briefly.
const RELOCK_TIMEOUT: Duration = Duration::from_millis(200);

/// How often to check for changes that inotify does not report: to an ancestor that cannot be watched, or a mount
/// over the tree.
const CHECK_INTERVAL_MS: u64 = 10;

const EVENT_BYTES: usize = 4096;

/// The watch id while no directory is followed.
const NO_WATCH: i32 = -1;

/// The lock of a whole tree, either active or idle with its descriptors closed.
#[derive(Debug)]
pub(crate) enum TreeLock {
    Awake(RootLock),
    Resting(RestingLock),
}

impl TreeLock {
    fn awake(&self) -> Result<&RootLock, Lost> {
        match self {
            TreeLock::Awake(lock) => Ok(lock),
            TreeLock::Resting(_) => Err(io::Error::other("the lock is idle, so it cannot be checked").into()),
        }
    }
}

impl HeldLock for TreeLock {
    fn look(&self) -> Result<bool, Lost> {
        self.awake()?.look()
    }

    fn look_ahead(&self) -> Result<(), Lost> {
        self.awake()?.look_ahead()
    }

    fn follow(&self, dir: &Path) {
        if let TreeLock::Awake(lock) = self {
            lock.follow(dir);
        }
    }

    fn stop_watching(&mut self) {
        if let TreeLock::Awake(lock) = self {
            lock.events = None;
        }
    }

    fn rest(&mut self) {
        if let TreeLock::Awake(lock) = self
            && let Ok(resting) = RestingLock::of(lock)
        {
            *self = TreeLock::Resting(resting);
        }
    }

    fn wake(&mut self) -> Result<(), Lost> {
        if let TreeLock::Resting(lock) = self {
            *self = TreeLock::Awake(lock.wake()?);
        }
        Ok(())
    }
}

/// An idle tree lock, after `DirLock::rest`. Only the lock file is still locked.
#[derive(Debug)]
pub(crate) struct RestingLock {
    root: PathBuf,
    name: PathBuf,
    /// The root's device and inode numbers; `None` if they could not be read.
    dir: Option<(u64, u64)>,
    signature: String,
    /// Keeps the lock file open, and so locked. It is never read.
    map: Option<Mapped>,
    /// Keeps the lock file locked on a file system where a map does not.
    file: Option<Flocked>,
}

impl RestingLock {
    /// Takes over the file lock of `lock`, which is about to be dropped.
    fn of(lock: &RootLock) -> io::Result<RestingLock> {
        let mut signed = locked(&lock.file);
        let held = &mut signed.lock.file;
        let map = held.map();
        let file =
            if map.is_some() { None } else { Some(Flocked { file: held.file.try_clone()?, pid: held.pid }) };
        held.pid = None;
        let root = lock.root.clone();
        let name = lock.name.clone();
        let signature = signed.lock.signature.clone();
        Ok(RestingLock { root, name, dir: inode_of(&lock.dir).ok(), signature, map, file })
    }

    fn wake(&mut self) -> Result<RootLock, Lost> {
        let dir = match open(&self.root, ROOT_FLAGS, Mode::empty()) {
            Err(Errno::NOENT | Errno::NOTDIR) => return Err(Lost::Moved),
            dir => Flocked::new(dir?),
        };
        if Some(inode_of(&dir)?) != self.dir {
            return Err(Lost::Moved);
        }

        let file = Flocked::new(open_lock_file(&dir, &self.name)?);
        let mut lock = RealLock { file, signature: self.signature.clone() };
        let taken = |lock: &RealLock| Lost::Taken { pid: owner(&lock.file) };
        // Lock the directory first. It keeps others out while the file lock moves to the new descriptor.
        if retry_for(BUSY_TIMEOUT, || io::Result::Ok(lock_dir(&dir).then_some(())))?.is_none()
            || !lock.is_signed_in(&lock.file)
        {
            return Err(taken(&lock));
        }

        self.map = None;
        self.file = None;
        let hold = || match retry_on_intr(|| flock(&lock.file, FlockOperation::NonBlockingLockExclusive)) {
            Err(Errno::WOULDBLOCK) => Ok(None),
            held => held.map(Some),
        };
        // A process that waits for the directory locks the file repeatedly, each time briefly.
        retry_for(BUSY_TIMEOUT, hold)?.ok_or_else(|| taken(&lock))?;
        if text_of(&lock.file).is_some_and(|text| text.is_empty()) {
            lock.sign();
        }

        let woken = RootLock::new(&self.root, &self.name, dir, lock);
        // The signature was just compared. With the file's version recorded, the next check need not open the file.
        locked(&woken.file).version = woken.version()?;
        Ok(woken)
    }
}

/// An active tree lock: `flock` on both the root directory and the lock file in it.
#[derive(Debug)]
pub(crate) struct RootLock {
    root: PathBuf,
    name: PathBuf,
    dir: Flocked,
    file: Mutex<SignedLockFile>,
    /// The inotify queue. `None` if inotify is unavailable, or after `stop_watching`.
    events: Option<OwnedFd>,
    /// The watch id of the directory of `follow`, or `NO_WATCH`.
    followed: AtomicI32,
    /// Forces the next `look` to return true, even without inotify events.
    must_report_change: AtomicBool,
    /// Whether the file system may have writers that this kernel does not see, so that no check can be skipped.
    is_remote: bool,
    /// The time of the last check, in milliseconds of the monotonic clock.
    checked_at: AtomicU64,
}

/// The lock file, and its version when it was last known to have our signature.
#[derive(Debug)]
struct SignedLockFile {
    lock: RealLock,
    version: Option<FileVersion>,
}

impl RootLock {
    /// Locks a tree. `open` opens the file, and creates it if it is missing.
    pub(crate) fn take(
        root: &Path,
        beneath: impl AsFd,
        name: &Path,
        open: impl Fn() -> io::Result<OwnedFd>,
    ) -> Result<RootLock, LockError> {
        let dir =
            openat(beneath, ".", ROOT_FLAGS, Mode::empty()).map_err(|errno| LockError::Io(errno.into()))?;
        let mut lock = retry_for(BUSY_TIMEOUT, || {
            // Lock the file first, because it names its owner. Release it if the directory is busy, because an owner
            // whose lock file was deleted needs the new one.
            let file = open().map_err(LockError::Io)?;
            let has_other_names = fstat(&file).is_ok_and(|stat| stat.st_nlink > 1);
            match RealLock::hold(file) {
                // A hard-linked copy of a tree shares its lock file with the original, whose owner holds it.
                Err(LockError::Held { .. }) if has_other_names && lock_dir(&dir) => {
                    unlinkat(&dir, name, AtFlags::empty()).map_err(|errno| LockError::Io(errno.into()))?;
                    Ok(None)
                }
                held => {
                    let lock = held?;
                    Ok(lock_dir(&dir).then_some(lock))
                }
            }
        })?
        .ok_or(LockError::Held { pid: None })?;

        lock.sign();
        let taken = RootLock::new(root, name, Flocked::new(dir), lock);
        taken.check().map_err(|lost| match lost {
            Lost::Taken { pid } => LockError::Held { pid },
            Lost::Moved => LockError::Io(io::ErrorKind::NotFound.into()),
            Lost::Io(error) => LockError::Io(error),
        })?;
        Ok(taken)
    }

    fn new(root: &Path, name: &Path, dir: Flocked, lock: RealLock) -> RootLock {
        RootLock {
            root: root.to_owned(),
            name: name.to_owned(),
            is_remote: !supports(&dir, Capability::Local),
            dir,
            file: Mutex::new(SignedLockFile { lock, version: None }),
            events: watch(root, name).ok(),
            followed: AtomicI32::new(NO_WATCH),
            must_report_change: AtomicBool::new(false),
            checked_at: AtomicU64::new(0),
        }
    }

    fn is_due(&self) -> bool {
        let since =
            Clock::system().monotonic_coarse_ms().saturating_sub(self.checked_at.load(Ordering::Relaxed));
        self.is_remote || since >= CHECK_INTERVAL_MS
    }

    fn has_events(&self) -> bool {
        let Some(events) = &self.events else { return true };
        // The queue is nearly always empty, and `FIONREAD` is cheaper than a read that finds nothing.
        ioctl_fionread(events) != Ok(0)
            && !matches!(read(events, &mut [MaybeUninit::uninit(); EVENT_BYTES][..]), Err(Errno::AGAIN))
    }

    fn check(&self) -> Result<(), Lost> {
        self.checked_at.store(Clock::system().monotonic_coarse_ms(), Ordering::Relaxed);
        if !leads_to(&self.root, &self.dir)? {
            return Err(Lost::Moved);
        }

        let mut file = locked(&self.file);
        let version = self.version()?;
        if version.is_some() && version == file.version {
            return Ok(());
        }

        // The file was not seen before, has changed, or is missing.
        let current = open_lock_file(&self.dir, &self.name)?;
        if !file.lock.is_of(&current)? {
            // Another process has deleted the file. The directory was locked all the time.
            file.lock = Self::relock(&current)?;
            if let Some(events) = &self.events {
                // If this fails, the periodic check still notices a change.
                file_calls()
                    .add_watch(events, &self.root.join(&self.name), WatchEvents::FileName)
                    .unwrap_or_default();
            }
        } else if !file.lock.is_signed_in(&current) {
            return Err(Lost::Taken { pid: owner(&current) });
        }
        file.version = self.version()?;
        Ok(())
    }

    /// Locks the file that has replaced the deleted one.
    fn relock(current: &OwnedFd) -> Result<RealLock, Lost> {
        let mut holder = None;
        let taken = retry_for(RELOCK_TIMEOUT, || match RealLock::take(current.try_clone()?) {
            Err(LockError::Held { pid }) => {
                holder = pid;
                Ok(None)
            }
            Err(LockError::Io(error)) => Err(error),
            Ok(lock) => Ok(Some(lock)),
        })?;
        taken.ok_or(Lost::Taken { pid: holder })
    }

    /// Returns the inode and `ctime` of the file that now has the lock file's name.
    fn version(&self) -> Result<Option<FileVersion>, Lost> {
        // Without a version, the next check opens and reads the file.
        match if_supported(file_calls().version(self.dir.as_fd(), &self.name, self.is_remote)) {
            Err(Errno::NOENT) => Ok(None),
            version => Ok(version?),
        }
    }

    /// See [`DirLock::look`](crate::DirLock::look).
    pub(crate) fn look(&self) -> Result<bool, Lost> {
        let must_report_change = self.must_report_change.swap(false, Ordering::Relaxed);
        if self.has_events() || self.is_due() {
            self.check()?;
            return Ok(true);
        }
        Ok(must_report_change || self.followed.load(Ordering::Relaxed) == NO_WATCH)
    }

    /// See [`DirLock::look_ahead`](crate::DirLock::look_ahead).
    pub(crate) fn look_ahead(&self) -> Result<(), Lost> {
        if !self.is_due() {
            return Ok(());
        }
        // The caller of `look` checks its own files whenever a periodic check is due. This call uses up that check.
        self.must_report_change.store(true, Ordering::Relaxed);
        self.check()
    }

    /// See [`DirLock::follow`](crate::DirLock::follow).
    pub(crate) fn follow(&self, path: &Path) {
        let Some(events) = &self.events else { return };
        let watched = file_calls()
            .add_watch(events, &self.root, WatchEvents::DirEntries)
            .and_then(|_| file_calls().add_watch(events, &self.root.join(path), WatchEvents::DirEntries))
            .unwrap_or(NO_WATCH);
        // The watch does not report what happened before it began.
        self.must_report_change.store(true, Ordering::Relaxed);
        let before = self.followed.swap(watched, Ordering::Relaxed);
        if before != NO_WATCH && before != watched {
            file_calls().remove_watch(events, before);
        }
    }
}

/// Creates an inotify queue that watches the lock file, the root and its ancestors.
fn watch(root: &Path, name: &Path) -> Result<OwnedFd, Errno> {
    let queue = file_calls().watch_queue()?;
    file_calls().add_watch(&queue, &root.join(name), WatchEvents::FileName)?;
    for dir in root.ancestors().filter(|dir| dir.parent().is_some()) {
        // An unreadable directory cannot be watched, and is left to the periodic check.
        file_calls().add_watch(&queue, dir, WatchEvents::DirName).unwrap_or_default();
    }
    Ok(queue)
}

/// Opens the lock file of a tree that this process owns, and creates it if it was deleted.
fn open_lock_file(dir: &Flocked, name: &Path) -> io::Result<OwnedFd> {
    let how = OFlags::RDWR | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    match openat(dir, name, how, Mode::empty()) {
        Err(Errno::NOENT) => {
            let created = openat(dir, name, how | OFlags::CREATE, FILE_MODE)?;
            FileOwner::of(dir)?.apply_to(&created);
            Ok(created)
        }
        current => Ok(current?),
    }
}

/// Tries to lock a directory. Returns false only if another owner holds it.
fn lock_dir(dir: &impl AsFd) -> bool {
    // NFS cannot lock directories, so other errors are ignored, and the lock file must suffice.
    retry_on_intr(|| flock(dir, FlockOperation::NonBlockingLockExclusive)) != Err(Errno::WOULDBLOCK)
}

/// The length of the process id in a lock file, with the blanks after it. Earlier versions read this many
/// bytes as a number.
const PID_BYTES: usize = 15;

/// The read limit for a lock file, which exceeds the length of any signature.
const BYTES_MAX: usize = 256;

/// An open file or directory that may be locked, and is unlocked when this is dropped.
///
/// The kernel releases an `flock` only when the last descriptor of the open file is closed. That may be too late:
/// while another thread spawns a program, the child has a copy of every descriptor.
#[derive(Debug)]
pub(super) struct Flocked {
    file: OwnedFd,
    /// The process that unlocks it. A fork that drops its copy must not end the lock of its parent.
    pid: Option<u32>,
}

impl Flocked {
    pub(super) fn new(file: OwnedFd) -> Flocked {
        Flocked { file, pid: Some(process::id()) }
    }

    /// Returns a map that keeps the lock after the descriptor is closed, if the file system has such maps.
    fn map(&self) -> Option<Mapped> {
        if supports(self, Capability::LockByMap) { Mapped::new(&self.file, 1).ok() } else { None }
    }
}

impl AsFd for Flocked {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

impl Drop for Flocked {
    fn drop(&mut self) {
        if self.pid == Some(process::id()) {
            // If this fails, the lock ends with the last descriptor.
            retry_on_intr(|| flock(&self.file, FlockOperation::Unlock)).unwrap_or_default();
        }
    }
}

/// A held `flock` on a lock file, with the owner's signature. The kernel releases it however the process ends.
#[derive(Debug)]
pub(crate) struct RealLock {
    file: Flocked,
    signature: String,
}

impl RealLock {
    pub(crate) fn take(file: OwnedFd) -> Result<RealLock, LockError> {
        let mut lock = RealLock::hold(file)?;
        lock.sign();
        Ok(lock)
    }

    /// Locks a file without signing it, because its former owner would see the signature.
    pub(crate) fn hold(file: OwnedFd) -> Result<RealLock, LockError> {
        match retry_on_intr(|| flock(&file, FlockOperation::NonBlockingLockExclusive)) {
            Err(Errno::WOULDBLOCK) => Err(LockError::Held { pid: owner(&file) }),
            Err(Errno::NOLCK) => Err(LockError::Io(io::Error::new(io::ErrorKind::Unsupported, NO_LOCKS))),
            Err(errno) => Err(LockError::Io(errno.into())),
            Ok(()) => Ok(RealLock { file: Flocked::new(file), signature: signature() }),
        }
    }

    pub(crate) fn sign(&mut self) {
        // On a full disk, writing the signature may fail. Error messages then name no owner, and the file's current
        // content counts as the signature.
        if sign(&self.file, &self.signature).is_err() {
            self.signature = text_of(&self.file).unwrap_or_default();
        }
    }

    /// Returns true if this is the lock of that open file.
    pub(crate) fn is_of(&self, file: impl AsFd) -> io::Result<bool> {
        let own = fstat(&self.file)?;
        let other = fstat(file)?;
        Ok((own.st_dev, own.st_ino) == (other.st_dev, other.st_ino))
    }

    /// Returns true if no other process has signed the file since. On a mount that does not pass on locks,
    /// others may hold it too.
    pub(crate) fn is_signed_in(&self, file: impl AsFd) -> bool {
        // An empty file means that a full disk prevented this signature, and so any other too.
        text_of(file).is_none_or(|text| text.is_empty() || text == self.signature)
    }
}

const NO_LOCKS: &str = "the file system has no lock service; on NFS, start rpc.statd on the server, or mount with \
     `local_lock=flock` if no other machine uses the directory";

/// Returns the signature of an owner: its process id, where this id is valid, and when it took the lock.
fn signature() -> String {
    let now = crate::unix_time(Clock::system().wall()).as_nanos();
    format!("{:<PID_BYTES$}\n{}\n{now}\n", process::id(), process_calls().pid_scope().unwrap_or_default())
}

fn sign(file: impl AsFd, text: &str) -> rustix::io::Result<()> {
    // Emptying the file first would make ext4 write it to the disk when it is closed, which each commit of a consumer
    // would pay for. After a failure it is emptied, so that it names no earlier owner.
    let written = pwrite(&file, text.as_bytes(), 0);
    ftruncate(&file, written.unwrap_or(0) as u64)?;
    written.map(drop)
}

fn text_of(file: impl AsFd) -> Option<String> {
    let mut bytes = [0; BYTES_MAX];
    let len = pread(file, &mut bytes, 0).ok()?;
    std::str::from_utf8(bytes.get(..len)?).ok().map(str::to_owned)
}

/// Returns the process that holds a lock. Returns `None` if this is not written yet, or if the process is not
/// visible here because it is in another container.
pub(crate) fn owner(file: impl AsFd) -> Option<u32> {
    let text = text_of(file)?;
    let mut lines = text.lines();
    let pid: u32 = lines.next()?.trim_end().parse().ok()?;
    let is_here = match lines.next() {
        Some(scope) if !scope.is_empty() => process_calls().pid_scope()? == scope,
        // An earlier version wrote only the number. If it is the number of this process, it is probably from
        // another container.
        _ => pid != process::id(),
    };
    let is_dead = test_kill_process(Pid::from_raw(i32::try_from(pid).ok()?)?) == Err(Errno::SRCH);
    (is_here && !is_dead).then_some(pid)
}
