//! `PageFiles`: a directory with the last answer to each request for a list, within a limit.
//! `docs/formats/objects.md` describes the files.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use host::{Disk, locked};

/// A file takes whole blocks of this size, and this much for its inode and its name.
const BLOCK_BYTES: u64 = 4096;
const NAME_BYTES: u64 = 384;

/// The highest number of files.
const FILES_MAX: usize = 50_000;

/// No page is longer: a thousand keys of a kilobyte each, in which every byte is escaped.
const PAGE_BYTES_MAX: u64 = 8 << 20;

/// Says how much of the disk the remembered lists of a bucket may take.
pub trait Room: Send + Sync + 'static {
    /// Returns the most bytes that they may take now.
    fn bytes_max(&self) -> u64;

    /// Returns true if the disk has this many bytes to spare.
    fn has_free(&self, bytes: u64) -> bool;
}

/// A page, and when the store gave it.
#[derive(Clone)]
pub(crate) struct Kept {
    pub(crate) page: String,
    pub(crate) told: SystemTime,
}

pub(crate) struct PageFiles {
    disk: Disk,
    room: Box<dyn Room>,
    /// Each file by its name, and the room that all of them take.
    files: Mutex<(HashMap<String, Written>, u64)>,
}

struct Written {
    room: u64,
    told: SystemTime,
    /// Whether it is not the first page of its list. Those are removed first, so that one long list does not
    /// displace many short ones. It is not known after a restart.
    is_later: bool,
    /// The checksum of the page, unless an earlier process wrote it.
    sum: Option<String>,
}

impl PageFiles {
    /// Counts the files that are there. It blocks the thread, as all other functions do.
    pub(crate) fn open(disk: Disk, room: impl Room) -> PageFiles {
        let found = disk.measure(Path::new("")).unwrap_or_default().into_iter().filter_map(|(name, stat)| {
            let told = stat.modified.unwrap_or(UNIX_EPOCH);
            Some((
                name.into_string().ok()?,
                Written { room: room_of(stat.len), told, is_later: false, sum: None },
            ))
        });
        let files: HashMap<String, Written> = found.collect();
        let taken = files.values().map(|file| file.room).sum();
        let files = PageFiles { disk, room: Box::new(room), files: Mutex::new((files, taken)) };
        files.make_room(&mut locked(&files.files), 0);
        files
    }

    pub(crate) fn read(&self, name: &str) -> Option<Kept> {
        let _unchanged = locked(&self.files);
        let file = self.disk.open_file(Path::new(name)).ok()?;
        let text = String::from_utf8(file.read_all(PAGE_BYTES_MAX).ok()?).ok()?;
        let (told, page) = decoded(&text)?;
        Some(Kept { page: page.to_owned(), told: UNIX_EPOCH.checked_add(told)? })
    }

    /// Keeps a page. If that fails, the page is only missing during an outage.
    pub(crate) fn write(&self, name: &str, Kept { page, told }: &Kept, is_later: bool) {
        let (path, sum, time) =
            (Path::new(name), sum_of(page), told.duration_since(UNIX_EPOCH).unwrap_or_default());
        let mut files = locked(&self.files);
        if let Some(same) = files.0.get_mut(name).filter(|file| file.sum.as_ref() == Some(&sum)) {
            let write_time =
                || self.disk.edit_file(path)?.write_all_at(time.as_secs().to_string().as_bytes(), 0);
            let is_same_second =
                same.told.duration_since(UNIX_EPOCH).is_ok_and(|old| old.as_secs() == time.as_secs());
            if is_same_second || write_time().is_ok() {
                same.told = *told;
                return;
            }
        }
        self.remove(&mut files, name);
        let text = format!("{} {sum}\n{page}", time.as_secs());
        let room = room_of(text.len() as u64);
        if self.room.has_free(room) && self.make_room(&mut files, room) {
            let written = self.disk.create_file(path).and_then(|file| file.write_all_at(text.as_bytes(), 0));
            files.0.insert(
                name.to_owned(),
                Written { room, told: *told, is_later, sum: written.ok().map(|()| sum) },
            );
            files.1 += room;
        }
    }

    pub(crate) fn forget(&self, name: &str) {
        self.remove(&mut locked(&self.files), name);
    }

    /// Returns true if there is room for another file of this size, after the oldest ones were removed.
    fn make_room(&self, files: &mut (HashMap<String, Written>, u64), room: u64) -> bool {
        let most = self.room.bytes_max();
        if room <= most && (files.1 + room > most || files.0.len() >= FILES_MAX) {
            let mut order: Vec<_> =
                files.0.iter().map(|(name, file)| (!file.is_later, file.told, name.clone())).collect();
            order.sort_unstable();
            // Some more is freed at once, because it takes a look at all files to find the oldest.
            for (is_first, _, name) in order {
                let share = if is_first { 19 } else { 18 };
                if files.1 + room <= most / 20 * share && files.0.len() < FILES_MAX / 20 * 19 {
                    break;
                }
                self.remove(files, &name);
            }
        }
        files.1 + room <= most
    }

    fn remove(&self, files: &mut (HashMap<String, Written>, u64), name: &str) {
        if let Some(file) = files.0.remove(name) {
            files.1 -= file.room;
            let _stays = self.disk.remove_file(Path::new(name));
        }
    }
}

fn room_of(len: u64) -> u64 {
    NAME_BYTES + len.next_multiple_of(BLOCK_BYTES)
}

/// Returns a page after a time in seconds and its checksum, as it is kept and sent.
pub(crate) fn encoded(time: Duration, page: &str) -> String {
    format!("{} {}\n{page}", time.as_secs(), sum_of(page))
}

/// Returns `None` for a page that is not whole, for instance after a power cut.
pub(crate) fn decoded(text: &str) -> Option<(Duration, &str)> {
    let (head, page) = text.split_once('\n')?;
    let (time, sum) = head.split_once(' ')?;
    (sum == sum_of(page)).then_some((Duration::from_secs(time.parse().ok()?), page))
}

pub(crate) fn sum_of(text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    hex::encode(digest.as_ref().get(..16).unwrap_or_default())
}

/// A fixed limit.
impl Room for u64 {
    fn bytes_max(&self) -> u64 {
        *self
    }

    fn has_free(&self, _: u64) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_displaces_only_itself_and_a_confirmed_page_gets_its_new_time() {
        let dir = tempfile::tempdir().unwrap();
        let open = |room: u64| PageFiles::open(Disk::open(dir.path()).unwrap(), room);
        let kept = |seconds: u64| Kept {
            page: "a page".into(),
            told: UNIX_EPOCH + Duration::from_secs(1_800_000_000 + seconds),
        };
        let count = || Disk::open(dir.path()).unwrap().list("".as_ref()).unwrap().len();
        let files = open(100 << 10);
        files.write("short", &kept(0), false);
        files.write("short", &kept(9), false);
        for number in 10..200 {
            files.write(&format!("long {number}"), &kept(number), true);
            assert!(count() <= 25);
        }
        assert!(files.read("long 199").is_some() && files.read("long 10").is_none());
        assert_eq!(open(100 << 10).read("short").map(|kept| kept.told), Some(kept(9).told));
        drop(open(20 << 10));
        assert!((1..=5).contains(&count()));
    }
}
