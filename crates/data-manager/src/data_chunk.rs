//! The basic types of the data manager's API: `DataChunk`, which describes a chunk to download, the ids of chunks and
//! datasets with their hex form, and the trait of a pinned chunk.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::path::Path;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::digest::parse_hex_digest;

/// Identifies a chunk by its content: the same id always means the same bytes.
pub type ChunkId = [u8; 32];

/// Identifies a dataset.
pub type DatasetId = [u8; 32];

/// Block numbers, half-open: `0..36` is 36 blocks, and the last one is 35.
pub type BlockRange = Range<u64>;

/// A chunk descriptor: which blocks of which dataset it contains, and where to download its files.
///
/// ```
/// use std::collections::HashMap;
/// use data_manager::data_chunk::DataChunk;
///
/// let chunk = DataChunk {
///     id: [1; 32],
///     dataset_id: [7; 32],
///     block_range: 0..36,
///     files: HashMap::from([(
///         "blocks.parquet".to_string(),
///         "https://data.example/0-35/blocks.parquet#size=1048576".to_string(),
///     )]),
/// };
/// # assert_eq!(chunk.block_range.end, 36);
/// ```
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataChunk {
    /// Identifies the content. A request that reuses the id with a different dataset, range or file names is rejected.
    #[serde(with = "crate::data_chunk::id_text")]
    pub id: ChunkId,
    /// The dataset that the chunk belongs to.
    #[serde(with = "crate::data_chunk::id_text")]
    pub dataset_id: DatasetId,
    /// The blocks in the chunk, half-open and not empty.
    pub block_range: BlockRange,
    /// The URL of each file, by file name. A name has 1 to 128 characters of `[A-Za-z0-9._-]` and does not
    /// begin with a dot. A URL may end in `#sha256=<hex>`, `#blake3=<hex>` and `size=<bytes>`, joined by `&`.
    /// These are checked during the download. With [`DataManagerImpl::local`](crate::Hold::local), a path may
    /// take the place of a URL.
    pub files: HashMap<String, String>,
}

/// Implements `Debug` for a struct, with the fields before the semicolon as hexadecimal ids.
macro_rules! debug_with_ids {
    ($name:ident: $($id:ident),+; $($other:ident),+) => {
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let $name { $($id,)+ $($other),+ } = self;
                let mut builder = f.debug_struct(stringify!($name));
                builder$(.field(stringify!($id), &HexId($id)))+$(.field(stringify!($other), $other))+.finish()
            }
        }
    };
}
pub(crate) use debug_with_ids;

debug_with_ids!(DataChunk: id, dataset_id; block_range, files);

/// A pinned chunk: its files stay available and unchanged until the last clone is dropped.
pub trait DataChunkRef: Send + Sync + Clone {
    /// Returns the directory with the chunk's files.
    fn path(&self) -> &Path;
}

/// Returns the id of the dataset with this name: the SHA-256 of the name. The `loghold` program and its SQL
/// macros do the same.
///
/// ```
/// use data_manager::data_chunk::{dataset_id, hex_id};
///
/// assert_eq!(hex_id(&dataset_id("abc"))[..10], *"0xba7816bf");
/// ```
pub fn dataset_id(name: &str) -> DatasetId {
    Sha256::digest(name.as_bytes()).into()
}

/// Returns an id as a string: `0x` and 64 hex digits.
pub fn hex_id(id: &[u8; 32]) -> String {
    let mut digits = [0; 64];
    // The buffer fits all 64 digits, so this cannot fail.
    hex::encode_to_slice(id, &mut digits).unwrap_or_default();
    ["0x", str::from_utf8(&digits).unwrap_or_default()].concat()
}

/// Serialises ids as [`hex_id`] writes them.
pub(crate) mod id_text {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::text::quoted;

    pub(crate) fn serialize<S: Serializer>(id: &[u8; 32], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&super::hex_id(id))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<[u8; 32], D::Error> {
        let text = String::deserialize(deserializer)?;
        let problem = || format!("{} is not an id: 0x and 64 hex digits are needed", quoted(&text));
        super::parse_hex_id(&text).ok_or_else(|| D::Error::custom(problem()))
    }
}

/// An id whose `Debug` is [`hex_id`].
pub(crate) struct HexId<'a>(pub(crate) &'a [u8; 32]);

impl fmt::Debug for HexId<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex_id(self.0))
    }
}

/// Parses an id that [`hex_id`] wrote. The `0x` is optional, and the digits may be upper or lower case.
pub fn parse_hex_id(text: &str) -> Option<[u8; 32]> {
    parse_hex_digest(text.strip_prefix("0x").unwrap_or(text))
}

/// The priority of a download. Higher ones come first; among equal ones, the shortest download comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Priority(pub i32);
