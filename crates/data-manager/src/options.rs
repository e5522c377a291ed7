//! Settings of the data manager, with their defaults, ranges and reasons.

use std::path::PathBuf;

use crate::headers::RequestHeaders;

/// The default for the disk space to keep free. On a small disk, a tenth of the disk applies instead. The extra byte
/// distinguishes the default from an explicit setting of 1 GiB, which applies to every disk.
pub(crate) const FREE_BYTES_MIN: u64 = (1 << 30) + 1;

/// The options for opening a data manager; see [`crate::data_manager::DataManagerImpl::open`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// The directories for chunks, one per disk, at least one. A new chunk goes to the one with the most free
    /// space.
    pub data_dirs: Vec<DataDir>,
    /// Limits that can also be changed at run time.
    pub limits: Limits,
    /// Which network addresses downloads may connect to. Default: only public ones, so that an untrusted descriptor
    /// cannot reach this machine's internal network (SSRF).
    pub network: Network,
    /// Whether chunks may name local files, by path or by `file://` URL. Default: `false`, because a descriptor could
    /// then copy any file that the process can read. [`DataManagerImpl::local`](crate::Hold::local) sets this option,
    /// and documents the rules for paths.
    pub local_files: bool,
    /// Mirrors of the same objects, used when the primary location fails or stalls.
    pub mirrors: Vec<Mirror>,
    /// PEM files with certificate authorities to trust in addition to the system's.
    pub ca_files: Vec<PathBuf>,
    /// The headers that HTTP sources send, such as `Authorization`. Default: none. They can be replaced at run time.
    pub headers: RequestHeaders,
}

impl Options {
    /// Returns the default options, with one data directory.
    pub fn new(data_dir: impl Into<PathBuf>) -> Options {
        Options {
            data_dirs: vec![DataDir { path: data_dir.into(), bytes_max: None }],
            limits: Limits::default(),
            network: Network::Public,
            local_files: false,
            mirrors: Vec::new(),
            ca_files: Vec::new(),
            headers: RequestHeaders::default(),
        }
    }
}

/// A directory for chunks on one disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataDir {
    /// The directory. It is created if missing.
    pub path: PathBuf,
    /// The quota for chunks in bytes, including partial downloads. `None`: limited only by disk space.
    pub bytes_max: Option<u64>,
}

/// Limits that can be changed while downloads run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The bandwidth limit across all downloads, in bytes per second, at least 1,024. `None`: no limit.
    pub bytes_per_second_max: Option<u64>,
    /// The maximum number of concurrent requests, 1 to 1,024. Default 256. Fewer are used when more would not be
    /// faster.
    pub connections_max: u32,
    /// The maximum number of concurrent requests to one source (scheme, host and port), 1 to 1,024. Default 256.
    pub connections_per_source_max: u32,
    /// The maximum number of chunks downloading concurrently, 1 to 4,096. Default 64. The chunk with the least left to
    /// download is served first.
    pub chunks_in_flight_max: u32,
    /// The disk space to keep free on each disk, in bytes: downloads pause before they would use it. Default 1 GiB, or
    /// a tenth of the disk if that is less.
    pub free_bytes_min: u64,
    /// The size limit of a file, in bytes. Default 64 GiB.
    pub file_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            bytes_per_second_max: None,
            connections_max: 256,
            connections_per_source_max: 256,
            chunks_in_flight_max: 64,
            free_bytes_min: FREE_BYTES_MIN,
            file_bytes_max: 64 << 30,
        }
    }
}

/// Which network addresses a descriptor may make this machine connect to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Network {
    /// Only public addresses. Loopback, private, link-local, multicast and unspecified addresses are rejected, even
    /// when a host name resolves to one.
    #[default]
    Public,
    /// Any address except link-local ones, where cloud providers serve credentials.
    Private,
}

/// A URL prefix whose objects are also available under other prefixes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror {
    /// The prefix, such as `https://data.example/`.
    pub prefix: String,
    /// The prefixes that can replace `prefix`, in order of preference.
    pub others: Vec<String>,
}
