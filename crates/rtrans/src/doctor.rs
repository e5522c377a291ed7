//! Disk diagnostics: measures fsync latency in a directory, and warns if the directory is unsuitable for a log. An
//! fsync that is implausibly fast cannot have made data durable. A slow one proves nothing.

use std::path::{Path, PathBuf};
use std::time::Duration;

use host::{Clock, File, if_exists};

use crate::error::Error;
use crate::read::read_only::open_dir;

/// The name of the temporary file that is measured.
const TEST_FILE: &str = ".doctor-trial";

/// How many small writes of each kind are measured: enough for a 99th percentile, and about a second on a slow disk.
const TRIALS: u64 = 100;

/// The size of a small write: a group commit with one small record.
const SMALL_BYTES: usize = 4096;

/// The size of a large write, which shows whether a sync takes longer for more data.
const LARGE_BYTES: usize = 4 << 20;

/// The shortest time in which a device can make a write durable. The fastest known ones take 10 microseconds.
const FLUSH_MIN: Duration = Duration::from_micros(8);

/// How much longer a write of 4 MiB must take than one of 4 KiB, if it really reaches the device. The fastest bus needs
/// 400 microseconds for 4 MiB.
const LARGE_EXTRA_MIN: Duration = Duration::from_micros(20);

/// File systems that lose everything in a power failure, by their names in the kernel.
const VOLATILE: [&str; 2] = ["tmpfs", "ramfs"];

/// The write latencies measured in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The directory that was measured.
    pub path: PathBuf,
    /// The kernel's name of the file system, such as `ext4`; `other` for an unknown one.
    pub file_system: String,
    /// The latency of overwriting part of a file, including the fsync. This is the cost of an append.
    pub overwrite: Sample,
    /// The latency of extending a file, including the fsync. This would be the cost of an append to a growing file.
    pub extend: Sample,
    /// The latency of a 4 MiB write, including the fsync.
    pub large: Sample,
    /// Reasons why the directory is unsuitable for a log.
    pub warnings: Vec<String>,
}

/// The latency distribution of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// The median.
    pub p50: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The minimum, which approximates the latency on an otherwise idle disk.
    pub min: Duration,
}

/// Measures write latency in an existing directory, using a temporary file. Takes about a second.
///
/// # Errors
/// [`Error::Io`], [`Error::DiskFull`].
pub fn measure(dir: impl AsRef<Path>) -> Result<Report, Error> {
    let disk = open_dir(dir.as_ref())?;
    let test_path = Path::new(TEST_FILE);
    // A run that was killed may have left the file behind.
    if_exists(disk.remove_file(test_path))?;
    let file = disk.create_file(test_path)?;
    let measured = measure_file(&file, &Clock::system());
    drop(file);
    if_exists(disk.remove_file(test_path))?;
    let Latencies { overwrite, extend, large } = measured?;

    let file_system = disk.file_system()?.to_owned();
    let mut warnings = warnings(&file_system, overwrite, large);
    if !disk.keeps_names()? {
        warnings.push(format!(
            "{file_system} cannot sync a directory: a power failure may lose new files, including \
             acknowledged records"
        ));
    }
    Ok(Report { path: disk.root().to_owned(), file_system, overwrite, extend, large, warnings })
}

/// The measured fields of a [`Report`].
struct Latencies {
    overwrite: Sample,
    extend: Sample,
    large: Sample,
}

fn measure_file(file: &File, clock: &Clock) -> Result<Latencies, Error> {
    // The bytes are not all equal, because some devices skip runs of equal bytes.
    let numbers = (0..LARGE_BYTES as u64 / 8).map(|number| number.wrapping_mul(0x9E37_79B9_7F4A_7C15));
    let bytes: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
    let small = bytes.get(..SMALL_BYTES).unwrap_or_default();
    let time_write = |bytes: &[u8], offset: u64| -> Result<Duration, Error> {
        let began = clock.monotonic();
        file.write_all_at(bytes, offset)?;
        file.sync()?;
        Ok(clock.monotonic().saturating_sub(began))
    };

    // The same writes run twice: first they extend the empty file, and then they overwrite it.
    let extend =
        sample((0..TRIALS).map(|number| time_write(small, number.saturating_mul(SMALL_BYTES as u64))))?;
    let overwrite =
        sample((0..TRIALS).map(|number| time_write(small, number.saturating_mul(SMALL_BYTES as u64))))?;
    // This write is not counted. It extends the file, so that the large writes below only overwrite.
    time_write(&bytes, 0)?;
    let large = sample((0..TRIALS / 10).map(|_| time_write(&bytes, 0)))?;
    Ok(Latencies { overwrite, extend, large })
}

fn sample(times: impl Iterator<Item = Result<Duration, Error>>) -> Result<Sample, Error> {
    let mut times = times.collect::<Result<Vec<_>, _>>()?;
    times.sort_unstable();
    let percentile = |percent: usize| times.get(times.len().saturating_sub(1).saturating_mul(percent) / 100);
    let [min, p50, p99] = [0, 50, 99].map(|percent| percentile(percent).copied().unwrap_or_default());
    Ok(Sample { p50, p99, min })
}

fn warnings(file_system: &str, overwrite: Sample, large: Sample) -> Vec<String> {
    let mut warnings = Vec::new();
    if VOLATILE.contains(&file_system) {
        warnings.push(format!("{file_system} is in memory: nothing survives a restart of the machine"));
        return warnings;
    }
    if overwrite.p50 < FLUSH_MIN {
        warnings.push(format!(
            "a sync takes {:?}, which is implausibly fast: the volume ignores flushes, and a power \
             failure will lose acknowledged records{}",
            overwrite.p50,
            if file_system == "overlay" { " (an overlay may be mounted `volatile`)" } else { "" }
        ));
    } else if large.min < overwrite.min.saturating_add(LARGE_EXTRA_MIN) {
        warnings.push(format!(
            "writing and syncing 4 MiB takes {:?} at best, hardly longer than 4 KiB ({:?}): a volatile \
             write cache may be acknowledging syncs",
            large.min, overwrite.min
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_of(micros: u64) -> Sample {
        let time = Duration::from_micros(micros);
        Sample { p50: time, p99: time, min: time }
    }

    #[test]
    fn a_volume_that_ignores_flushes_is_warned_of() {
        assert!(warnings("ext4", sample_of(900), sample_of(4000)).is_empty());
        assert!(
            warnings("ext4", sample_of(10), sample_of(1500)).is_empty(),
            "the fastest disks take no longer"
        );
        assert!(warnings("ext4", sample_of(5), sample_of(400))[0].contains("ignores flushes"));
        assert!(warnings("overlay", sample_of(5), sample_of(400))[0].contains("volatile"));
        assert!(warnings("ext4", sample_of(900), sample_of(905))[0].contains("hardly longer"));
        assert!(warnings("tmpfs", sample_of(2), sample_of(400))[0].contains("tmpfs is in memory"));
    }

    #[test]
    fn percentiles_are_taken_from_the_sorted_times() {
        let times = (1..=100).rev().map(|micros| Ok(Duration::from_micros(micros)));
        let [min, p50, p99] = [1, 50, 99].map(Duration::from_micros);
        assert_eq!(sample(times).unwrap(), Sample { p50, p99, min });
    }
}
