//! `PageFiles`: the on-disk part of the listing cache. Keeps the last response to each listing request, within a quota.
//! `docs/formats/objects.md` describes the files.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use host::{Disk, locked};

/// For disk accounting: a file takes whole blocks, plus a fixed overhead for its inode and name.
const BLOCK_BYTES: u64 = 4096;
const FILE_OVERHEAD_BYTES: u64 = 384;

/// The limit on the number of cached listing pages (responses to S3 list requests).
const FILES_MAX: usize = 50_000;

/// The maximum size of one response to an S3 list request: 1,000 keys of 1 KiB each, with every byte escaped.
const PAGE_BYTES_MAX: u64 = 8 << 20;

/// The disk quota for a bucket's cached listings.
pub trait DiskQuota: Send + Sync + 'static {
    /// Returns the current limit in bytes.
    fn bytes_max(&self) -> u64;

    /// Returns whether the disk has this many bytes to spare.
    fn has_free(&self, bytes: u64) -> bool;
}

/// A cached listing page, and when it was fetched from the store.
#[derive(Clone)]
pub(crate) struct CachedPage {
    pub(crate) page: String,
    pub(crate) fetched_at: SystemTime,
}

pub(crate) struct PageFiles {
    disk: Disk,
    quota: Box<dyn DiskQuota>,
    index: Mutex<PageIndex>,
}

/// The files in the cache directory.
struct PageIndex {
    by_name: HashMap<String, PageFile>,
    /// The disk space that all files take together.
    total_bytes: u64,
}

struct PageFile {
    disk_bytes: u64,
    fetched_at: SystemTime,
    /// Whether this is a second or later page of a paginated S3 listing. Such pages are evicted first, so that one long
    /// listing does not displace many short ones. Always false for files found at startup.
    is_continuation: bool,
    /// The checksum of the listing response in this file, to avoid rewriting an unchanged one. `None` if the file was
    /// found at startup, or if writing it failed.
    checksum: Option<String>,
}

impl PageFiles {
    /// Indexes the cached listing responses that are already on `disk`. Blocks the thread, like all methods of
    /// `PageFiles`.
    pub(crate) fn open(disk: Disk, quota: impl DiskQuota) -> PageFiles {
        let found = disk.measure(Path::new("")).unwrap_or_default().into_iter().filter_map(|(name, stat)| {
            let fetched_at = stat.modified.unwrap_or(UNIX_EPOCH);
            Some((
                name.into_string().ok()?,
                PageFile {
                    disk_bytes: disk_usage(stat.len),
                    fetched_at,
                    is_continuation: false,
                    checksum: None,
                },
            ))
        });
        let by_name: HashMap<String, PageFile> = found.collect();
        let total_bytes = by_name.values().map(|file| file.disk_bytes).sum();
        let files =
            PageFiles { disk, quota: Box::new(quota), index: Mutex::new(PageIndex { by_name, total_bytes }) };
        files.evict_to_fit(&mut locked(&files.index), 0);
        files
    }

    pub(crate) fn read(&self, name: &str) -> Option<CachedPage> {
        let _unchanged = locked(&self.index);
        let file = self.disk.open_file(Path::new(name)).ok()?;
        let text = String::from_utf8(file.read_all(PAGE_BYTES_MAX).ok()?).ok()?;
        let (since_epoch, page) = decode_page(&text)?;
        Some(CachedPage { page: page.to_owned(), fetched_at: UNIX_EPOCH.checked_add(since_epoch)? })
    }

    /// Caches one page of an S3 listing on disk. Errors are ignored: the page is then merely unavailable during an
    /// outage of the store.
    pub(crate) fn write(&self, name: &str, cached: &CachedPage, is_continuation: bool) {
        let CachedPage { page, fetched_at } = cached;
        let path = Path::new(name);
        let checksum = checksum_of(page);
        let time = host::unix_time(*fetched_at);
        let mut index = locked(&self.index);

        // If the file already has this listing response, rewrite only the fetch time at its start.
        if let Some(file) = index.by_name.get_mut(name)
            && file.checksum.as_ref() == Some(&checksum)
        {
            let write_time =
                || self.disk.edit_file(path)?.write_all_at(time.as_secs().to_string().as_bytes(), 0);
            let is_same_second =
                file.fetched_at.duration_since(UNIX_EPOCH).is_ok_and(|old| old.as_secs() == time.as_secs());
            if is_same_second || write_time().is_ok() {
                file.fetched_at = *fetched_at;
                return;
            }
        }

        self.remove(&mut index, name);
        let text = format!("{} {checksum}\n{page}", time.as_secs());
        let bytes = disk_usage(text.len() as u64);
        if self.quota.has_free(bytes) && self.evict_to_fit(&mut index, bytes) {
            let written = self.disk.create_file(path).and_then(|file| file.write_all_at(text.as_bytes(), 0));
            index.by_name.insert(
                name.to_owned(),
                PageFile {
                    disk_bytes: bytes,
                    fetched_at: *fetched_at,
                    is_continuation,
                    checksum: written.is_ok().then_some(checksum),
                },
            );
            index.total_bytes += bytes;
        }
    }

    pub(crate) fn evict(&self, name: &str) {
        self.remove(&mut locked(&self.index), name);
    }

    /// Evicts the oldest files as needed, and returns whether a new file of `bytes` fits into the quota.
    fn evict_to_fit(&self, index: &mut PageIndex, bytes: u64) -> bool {
        let limit = self.quota.bytes_max();
        if bytes <= limit && (index.total_bytes + bytes > limit || index.by_name.len() >= FILES_MAX) {
            let mut order: Vec<_> = index
                .by_name
                .iter()
                .map(|(name, file)| (!file.is_continuation, file.fetched_at, name.clone()))
                .collect();
            order.sort_unstable();
            // Evict down to 90 or 95 % of the limit at once, because finding the oldest files takes a full scan.
            for (is_first_page, _, name) in order {
                let twentieths = if is_first_page { 19 } else { 18 };
                if index.total_bytes + bytes <= limit / 20 * twentieths
                    && index.by_name.len() < FILES_MAX / 20 * 19
                {
                    break;
                }
                self.remove(index, &name);
            }
        }
        index.total_bytes + bytes <= limit
    }

    fn remove(&self, index: &mut PageIndex, name: &str) {
        if let Some(file) = index.by_name.remove(name) {
            index.total_bytes -= file.disk_bytes;
            let _stays = self.disk.remove_file(Path::new(name));
        }
    }
}

fn disk_usage(len: u64) -> u64 {
    FILE_OVERHEAD_BYTES + len.next_multiple_of(BLOCK_BYTES)
}

/// Prefixes one page of an S3 listing with a header line: `time` in seconds, and the page's checksum. This format is
/// used on disk and between fleet peers.
pub(crate) fn encode_page(time: Duration, page: &str) -> String {
    format!("{} {}\n{page}", time.as_secs(), checksum_of(page))
}

/// Parses the output of `encode_page` into the time in its header and the page of an S3 listing. Returns `None` if it
/// is corrupt, for example after a power cut.
pub(crate) fn decode_page(text: &str) -> Option<(Duration, &str)> {
    let (head, page) = text.split_once('\n')?;
    let (time, checksum) = head.split_once(' ')?;
    (checksum == checksum_of(page)).then_some((Duration::from_secs(time.parse().ok()?), page))
}

pub(crate) fn checksum_of(text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    hex::encode(digest.as_ref().get(..16).unwrap_or_default())
}

/// A fixed quota in bytes.
impl DiskQuota for u64 {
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
        let open = |quota: u64| PageFiles::open(Disk::open(dir.path()).unwrap(), quota);
        let cached = |seconds: u64| CachedPage {
            page: "a page".into(),
            fetched_at: UNIX_EPOCH + Duration::from_secs(1_800_000_000 + seconds),
        };
        let count = || Disk::open(dir.path()).unwrap().list("".as_ref()).unwrap().len();
        let files = open(100 << 10);
        files.write("short", &cached(0), false);
        files.write("short", &cached(9), false);
        for number in 10..200 {
            files.write(&format!("long {number}"), &cached(number), true);
            assert!(count() <= 25);
        }
        assert!(files.read("long 199").is_some() && files.read("long 10").is_none());
        assert_eq!(open(100 << 10).read("short").map(|cached| cached.fetched_at), Some(cached(9).fetched_at));
        drop(open(20 << 10));
        assert!((1..=5).contains(&count()));
    }
}
