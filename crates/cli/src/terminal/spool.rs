//! A buffer for output that cannot be printed yet. Beyond a small size, it moves to a temporary file.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek, Write};
use std::path::PathBuf;

/// Keeps bytes in their order: the older ones in a file, and the newest in memory.
#[derive(Debug)]
pub(super) struct Spool {
    dir: PathBuf,
    memory: Vec<u8>,
    memory_max: usize,
    /// The file has no name, so nobody else can open it, and it is gone when the process ends.
    file: Option<File>,
    /// A failed write may leave more bytes than these in the file.
    file_bytes: u64,
}

impl Spool {
    pub(super) fn new(dir: PathBuf, memory_max: usize) -> Spool {
        Spool { dir, memory: Vec::new(), memory_max, file: None, file_bytes: 0 }
    }

    /// Appends bytes. The error, which comes at most once, says that the file cannot be written. Nothing is lost then:
    /// these bytes and all later ones stay in memory.
    pub(super) fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.memory.extend_from_slice(bytes);
        if self.memory.len() <= self.memory_max {
            return Ok(());
        }
        self.spill().inspect_err(|_| self.memory_max = usize::MAX)
    }

    fn spill(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile_in(&self.dir)?),
        };
        file.write_all(&self.memory)?;
        self.file_bytes += self.memory.len() as u64;
        self.memory.clear();
        Ok(())
    }

    pub(super) fn into_reader(self) -> io::Result<Box<dyn BufRead>> {
        let memory = Cursor::new(self.memory);
        let Some(mut file) = self.file else { return Ok(Box::new(memory)) };
        file.rewind()?;
        Ok(Box::new(BufReader::new(file.take(self.file_bytes)).chain(memory)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(spool: Spool) -> String {
        io::read_to_string(spool.into_reader().unwrap()).unwrap()
    }

    #[test]
    fn older_bytes_move_to_a_file_without_a_name() {
        let dir = tempfile::tempdir().unwrap();
        let mut spool = Spool::new(dir.path().into(), 4);
        for piece in ["abc", "def", "ghijk", "l"] {
            spool.push(piece.as_bytes()).unwrap();
            assert!(spool.memory.len() <= 4);
        }
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
        assert_eq!(contents(spool), "abcdefghijkl");
    }

    #[test]
    fn without_a_directory_it_fails_once_and_loses_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let mut spool = Spool::new(dir.path().join("absent"), 4);
        let results = ["abc", "def", "ghijk"].map(|piece| spool.push(piece.as_bytes()).is_ok());
        assert_eq!(results, [true, false, true]);
        assert_eq!(contents(spool), "abcdefghijk");
    }

    #[test]
    fn the_remains_of_a_failed_write_are_not_read() {
        let mut spool = Spool::new(std::env::temp_dir(), 4);
        spool.push(b"abcde").unwrap();
        spool.push(b"fgh").unwrap();
        spool.file.as_ref().unwrap().write_all(b"fg").unwrap();
        assert_eq!(contents(spool), "abcdefgh");
    }
}
