//! Detects unmounted disks at startup. If a disk is not mounted, its data directory looks new, and the data manager
//! would fill the file system underneath. To prevent that, each data directory records the mount points of all of
//! them. Public names call a directory on an unmounted disk *away*.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use host::{Disk, mount_point};

use crate::data_dir::reading::read_text;
use crate::error::{Error, ErrorKind, Result};
use crate::on_disk::layout;
use crate::options::Options;

/// The read limit for the file of mount points. The data manager never writes a longer one.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A data directory whose disk is not mounted.
#[doc(alias = "unmounted")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwayDir {
    /// The data directory.
    pub dir: PathBuf,
    /// The mount point of its disk.
    pub mount: PathBuf,
}

/// The mount point of each data directory.
type Mounts = BTreeMap<PathBuf, PathBuf>;

/// Returns the data directories in the options whose disks are not mounted.
pub fn away_dirs(options: &Options) -> Vec<AwayDir> {
    let dirs = || options.data_dirs.iter().filter_map(|dir| std::path::absolute(&dir.path).ok());
    let existing_disks = dirs().filter_map(|dir| Disk::open_existing(&dir).ok());
    let recorded_mounts: Mounts = existing_disks.flat_map(|disk| read_mounts(&disk)).collect();
    let has_catalogue = |dir: &Path| {
        let disk = Disk::open_existing(dir);
        disk.is_ok_and(|disk| disk.stat(Path::new(layout::CATALOGUE)).is_ok())
    };
    let candidates =
        dirs().filter_map(|dir| Some(AwayDir { mount: recorded_mounts.get(&dir)?.clone(), dir }));
    let is_mounted = |mount: &Path| mount_point(mount).is_ok_and(|point| point == mount);
    // A directory with a catalogue has its data, even if the mount point has changed.
    candidates.filter(|away| !has_catalogue(&away.dir) && !is_mounted(&away.mount)).collect()
}

/// Records the mount points of all data directories in each of them. Does nothing for a single directory, whose
/// record would vanish together with its disk.
pub(crate) fn record_mounts(disks: &[Disk]) {
    if disks.len() <= 1 {
        return;
    }

    let root = Path::new("/");
    let current_mounts =
        disks.iter().filter_map(|disk| Some((disk.root().to_owned(), mount_point(disk.root()).ok()?)));
    let current_mounts: Mounts = current_mounts.collect();
    for disk in disks {
        let recorded_mounts = read_mounts(disk);
        let mut updated_mounts = recorded_mounts.clone();
        updated_mounts.extend(current_mounts.clone());
        // The root file system is always mounted.
        updated_mounts.retain(|_, mount| mount != root);
        if updated_mounts != recorded_mounts {
            // If this fails, the next startup tries again.
            let _unwritten =
                disk.publish_file(Path::new(layout::MOUNTS), mounts_text(&updated_mounts).as_bytes());
        }
    }
}

fn read_mounts(disk: &Disk) -> Mounts {
    let text = read_text(disk, Path::new(layout::MOUNTS), FILE_BYTES_MAX);
    let pairs = text.lines().filter_map(|line| line.split_once('\t'));
    pairs.map(|(dir, mount)| (dir.into(), mount.into())).collect()
}

/// Formats the mount points, one line for each directory. A path with a tab or a newline is omitted, so a missing mount
/// of that directory goes undetected.
fn mounts_text(mounts: &Mounts) -> String {
    let storable = |path: &Path| path.to_str().filter(|path| !path.contains(['\t', '\n'])).map(str::to_owned);
    let lines =
        mounts.iter().filter_map(|(dir, mount)| Some(format!("{}\t{}\n", storable(dir)?, storable(mount)?)));
    lines.collect()
}

/// Checks that all disks are mounted. This must precede the opening of a directory, which writes to it.
///
/// # Errors
/// Returns `Missing` with the first directory that is not mounted.
pub(crate) fn ensure_mounted(options: &Options) -> Result<()> {
    match away_dirs(options).first() {
        None => Ok(()),
        Some(AwayDir { dir, mount }) => {
            let dir = dir.display();
            let mount = mount.display();
            Err(Error::new(
                ErrorKind::Missing,
                format!(
                    "the disk of the data directory {dir} is not mounted at {mount}: mount it; to start \
                     without it, create the directory {dir}/{}",
                    layout::CATALOGUE
                ),
            ))
        }
    }
}
