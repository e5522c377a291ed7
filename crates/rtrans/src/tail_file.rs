//! The file `tail`: the writer's progress, for readers in other processes and for crash recovery. A commit writes it
//! without an fsync, and a log can be read without it.
//!
//! The file proves that the last batch was durable, which a data file cannot prove about its own end. It is written
//! after that batch's fsync, so it never claims too much. After a power failure it may be stale.
//!
//! The writer holds an advisory lock (`File::attend`) while it keeps the file current, so that readers can rely on it.
//! A record is *confirmed* once this file says that it has reached the durability level that its producer requested.

use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use host::{Disk, File, Identity, if_exists, locked};

use crate::bytes::{has_crc, on_disk, with_crc};
use crate::error::Error;
use crate::rewrite::rewrite;
use crate::watched_file::{reopen, replaced};

/// The name of the file.
pub(crate) const TAIL: &str = "tail";

const MAGIC: &[u8; 8] = b"LOGHTAIL";
const TAIL_BYTES: usize = 80;

/// How many times a reader tries to read the file while a writer runs. A read that races with a write may be torn.
const READS_MAX: usize = 3;

on_disk! {
    /// The contents of the file `tail`.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct Tail {
        pub(crate) log_id: u64 at 8,
        /// The id after the last record that has reached the durability level that its producer requested.
        pub(crate) next: u64 at 16,
        /// The id after the last durable record.
        pub(crate) durable_next: u64 at 24,
        /// The sequence number of the last durable batch. In format 1, the id of the last durable record.
        pub(crate) durable_seq: u64 at 32,
        /// The number of the data file that is being written.
        pub(crate) number: u64 at 40,
        /// The offset in that file up to which it is durable.
        pub(crate) position: u64 at 48,
        /// The first record that was not trimmed.
        pub(crate) first: u64 at 56,
        pub(crate) pid: u32 at 64,
        /// The writer has closed the log, and everything is durable.
        pub(crate) is_clean: bool at 68,
        /// The writer has stopped after a failure, and the files may have records from `next` on that no sync can
        /// make durable.
        pub(crate) has_failed: bool at 72,
    }
}

/// The contents of the file as a reader sees them, and whether they are current.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TailStatus {
    /// `None` if the file is missing, incomplete or unreadable.
    pub(crate) tail: Option<Tail>,
    /// A running writer keeps the file up to date.
    pub(crate) has_live_writer: bool,
}

impl TailStatus {
    pub(crate) fn read(disk: &Disk) -> TailStatus {
        let Ok(file) = disk.open_file(Path::new(TAIL)) else { return TailStatus::default() };
        // The lock is checked first: if the writer has exited, the contents that are read afterwards are final.
        let has_live_writer = file.is_attended();
        let reads = if has_live_writer { READS_MAX } else { 1 };
        TailStatus { tail: (0..reads).find_map(|_| read_from(&file).ok()?), has_live_writer }
    }

    /// Returns the id after the last record that the writer has confirmed.
    pub(crate) fn confirmed(&self) -> u64 {
        self.tail.map_or(1, |tail| tail.next)
    }

    /// Returns true if a writer is running and has not failed.
    pub(crate) fn is_writing(&self) -> bool {
        self.has_live_writer && self.tail.is_none_or(|tail| !tail.has_failed)
    }

    /// Returns true if an incomplete write at record `id` may still be in progress, and so is not a torn tail.
    pub(crate) fn may_be_writing(&self, id: u64) -> bool {
        self.is_writing() && id >= self.confirmed()
    }

    /// Returns true if readers must stop at the confirmed records: a running writer has yet to confirm the later
    /// ones, or a failed writer never will.
    pub(crate) fn is_authoritative(&self) -> bool {
        self.tail.is_some_and(|tail| self.has_live_writer || tail.has_failed)
    }
}

impl Tail {
    pub(crate) fn encode(&self) -> [u8; TAIL_BYTES] {
        with_crc(MAGIC, |bytes| self.put_into(bytes))
    }

    fn decode(bytes: &[u8; TAIL_BYTES]) -> Option<Tail> {
        if bytes.starts_with(MAGIC) && has_crc(bytes) { Tail::read_from(bytes) } else { None }
    }
}

/// Reads the file. Returns `None` if it is missing, incomplete or unreadable.
pub(crate) fn read(disk: &Disk) -> Option<Tail> {
    try_read(disk).ok()?
}

/// Like [`read`], but returns I/O errors. Returns `None` if the file is missing or incomplete.
pub(crate) fn try_read(disk: &Disk) -> io::Result<Option<Tail>> {
    let Some(file) = if_exists(disk.open_file(Path::new(TAIL)))? else { return Ok(None) };
    read_from(&file)
}

fn read_from(file: &File) -> io::Result<Option<Tail>> {
    let mut bytes = [0; TAIL_BYTES];
    let bytes_read = file.read_up_to_at(&mut bytes, 0)?;
    Ok(Tail::decode(&bytes).filter(|_| bytes_read == TAIL_BYTES))
}

/// The writer's handle on the file `tail`.
#[derive(Debug)]
pub(crate) struct TailFile {
    disk: Disk,
    /// `None` while the idle log has closed its files, and after the log was closed. Only the thread that currently
    /// writes the log uses it.
    file: Mutex<Option<File>>,
    identity: Identity,
    /// Whether the last write succeeded. The advisory lock is held only then. Only the thread that currently writes the
    /// log changes this.
    is_current: AtomicBool,
}

impl TailFile {
    pub(crate) fn open(disk: &Disk) -> Result<TailFile, Error> {
        let path = Path::new(TAIL);
        let file = if let Some(file) = if_exists(disk.edit_file(path))? {
            file
        } else {
            let file = disk.create_file(path)?;
            file.overwrite_in_place();
            file
        };
        let identity = file.identify()?;
        Ok(TailFile {
            disk: disk.clone(),
            file: Mutex::new(Some(file)),
            identity,
            is_current: AtomicBool::new(false),
        })
    }

    /// Writes the file, which wakes readers in other processes. If this fails, they miss a wake-up and sync
    /// records themselves, and the next recovery takes longer, but nothing else is lost.
    pub(crate) fn write(&self, tail: &Tail) -> io::Result<()> {
        let file = self.file()?;
        let written = file.write_all_at(&tail.encode(), 0);
        if written.is_err() {
            self.leave();
        } else if !self.is_current.swap(true, Ordering::Relaxed) {
            // If the OS has no such locks, readers fsync records themselves.
            drop(file.attend());
        }
        written
    }

    /// Releases the advisory lock, which tells readers that the file is no longer kept current.
    pub(crate) fn leave(&self) {
        self.is_current.store(false, Ordering::Relaxed);
        if let Some(file) = &*locked(&self.file) {
            file.leave();
        }
    }

    /// Closes the file. Its contents stay valid, and [`TailFile::ensure_intact`] still checks them.
    pub(crate) fn suspend(&self) {
        if let Some(file) = locked(&self.file).take() {
            file.leave();
        }
    }

    /// Reopens the file. Returns [`Error::Replaced`] if it was replaced or removed.
    pub(crate) fn resume(&self) -> Result<(), Error> {
        let file = reopen(&self.disk, Path::new(TAIL), self.identity)?;
        if self.is_current.load(Ordering::Relaxed) {
            // If the OS has no such locks, readers fsync records themselves.
            drop(file.attend());
        }
        *locked(&self.file) = Some(file);
        Ok(())
    }

    /// Returns [`Error::Replaced`] if the file was replaced, or no longer contains `written`. Readers would then miss
    /// new records. Restoring a backup over the log always changes this file.
    pub(crate) fn ensure_intact(&self, written: &Tail) -> Result<(), Error> {
        let path = Path::new(TAIL);
        let is_in_place =
            if_exists(self.disk.identify(path))?.is_some_and(|file| file.inode == self.identity.inode);
        let is_current = self.is_current.load(Ordering::Relaxed);
        if is_in_place && (!is_current || read_from(&self.file()?)? == Some(*written)) {
            return Ok(());
        }
        Err(replaced(&self.disk, path))
    }

    /// Writes the file durably when the log is opened. If a sync of an earlier writer has failed, a normal
    /// sync might leave the old content on disk for ever.
    pub(crate) fn rewrite(&self, tail: &Tail) -> Result<(), Error> {
        self.write(tail)?;
        rewrite(&self.file()?, 0)
    }

    /// Writes the file durably when the log is closed.
    pub(crate) fn write_durably(&self, tail: &Tail) -> io::Result<()> {
        self.write(tail)?;
        self.file()?.sync()
    }

    fn file(&self) -> io::Result<File> {
        locked(&self.file).clone().ok_or_else(|| io::Error::other("the file `tail` is closed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_of_a_tail_is_found() {
        let tail = Tail {
            log_id: 1,
            next: 9,
            durable_next: 8,
            durable_seq: 3,
            pid: 77,
            is_clean: true,
            ..Tail::default()
        };
        let mut bytes = tail.encode();
        assert_eq!(Tail::decode(&bytes), Some(tail));
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Tail::decode(&bytes), None, "bit {bit}");
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
