//! Reads, publishes and deletes the objects of a table's bases. All functions block on the store.
//!
//! The conditional put of a manifest is the commit point of a merge. A segment's name begins with the number of the
//! manifest that it was written for, so no later base can need a segment up to the current number that the current one
//! lacks. Only such segments are deleted, which is safe on a fenced server too.

use std::collections::HashSet;

use bytes::Bytes;
use chunk_store::{Created, Store, checksum};
use sealer::Error;
use serde::{Deserialize, Serialize};
use versioned::Format;

use crate::base::segment::Segment;
use crate::base::{Base, Manifest};
use crate::error::Damage;
use crate::metadata::name::object_number;

const FOLDER: &str = "bases";
const FORMAT: Format = Format::new("base manifest", 2);
const MANIFEST_BYTES_MAX: u64 = 256 << 20;

/// How often the current manifest is looked for, while later ones replace it.
const ATTEMPTS_MAX: usize = 4;

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    base: T,
}

/// The highest number of a manifest, or 0, and its content.
#[derive(Debug)]
pub(crate) struct Latest {
    pub(crate) number: u64,
    /// `None` if there is no manifest, or if it is corrupt.
    pub(crate) manifest: Option<Manifest>,
}

pub(crate) fn latest(store: &Store) -> Result<Latest, Error> {
    let mut name = String::new();
    for _ in 0..ATTEMPTS_MAX {
        let names = store.place().list(FOLDER, "")?;
        let Some(number) = names.iter().filter_map(|name| object_number(name)).max() else {
            return Ok(Latest { number: 0, manifest: None });
        };
        name = manifest_name(number);
        if let Some(bytes) = store.place().get(&name, MANIFEST_BYTES_MAX)? {
            let stored: Option<Versioned<Manifest>> =
                Error::skip_corrupt(name, checksum::decode(FORMAT, &bytes))?;
            return Ok(Latest { number, manifest: stored.map(|stored| stored.base) });
        }
    }
    Err(Error::damaged(name, "it is listed, but cannot be read"))
}

/// Returns the damaged objects of the base in a table's store, if it has one. An owner may be running.
///
/// # Errors
/// Store errors.
pub fn check_base(store: &Store) -> Result<Vec<Damage>, Error> {
    let Latest { number, manifest } = latest(store)?;
    let mut problems = Vec::new();
    if number > 0 && manifest.is_none() {
        problems.push(Damage { name: manifest_name(number), what: "it is corrupt".to_owned() });
    }
    for segment in manifest.iter().flat_map(|manifest| &manifest.segments) {
        match read_segment(store, segment) {
            Err(Error::Damaged { name, what }) => problems.push(Damage { name, what }),
            read => drop(read?),
        }
    }
    // A merge deletes the segments that it has replaced.
    let is_replaced = !problems.is_empty() && latest(store)?.number != number;
    Ok(if is_replaced { Vec::new() } else { problems })
}

/// Writes a manifest, unless another server has taken its number.
pub(crate) fn publish(store: &Store, number: u64, manifest: &Manifest) -> Result<Created, Error> {
    let json = serde_json::to_vec(&Versioned { version: FORMAT.newest, base: manifest });
    store
        .place()
        .put_new(&manifest_name(number), checksum::add(&json.expect("a manifest is serializable")).into())
}

/// Deletes the objects that `base` has replaced. It must have been the latest one at some time.
pub(crate) fn sweep(base: &Base) -> Result<(), Error> {
    let live: HashSet<&str> = base.segments().iter().map(|segment| segment.name.as_str()).collect();
    let mut dead = base.store.place().list(FOLDER, "")?;
    dead.retain(|name| match (object_number(name), segment_number(name)) {
        (Some(number), _) => number < base.number,
        (_, Some(number)) => number <= base.number && !live.contains(name.as_str()),
        _ => false,
    });
    remove(&base.store, &dead)
}

/// Copies a base into another table's store, in the place of an earlier copy.
pub(crate) fn copy(base: &Base, target: &Store) -> Result<(), Error> {
    let present: HashSet<String> = target.place().list(FOLDER, "")?.into_iter().collect();
    for segment in base.segments().iter().filter(|segment| !present.contains(&segment.name)) {
        write_segment(target, segment, read_segment(&base.store, segment)?)?;
    }
    publish(target, base.number, &base.manifest)?;
    sweep(&Base::new(target, base.number, base.manifest.clone()))
}

pub(super) fn read_segment(store: &Store, segment: &Segment) -> Result<Bytes, Error> {
    let name = format!("{FOLDER}/{}", segment.name);
    match store.place().get(&name, segment.bytes.saturating_mul(2).saturating_add(1024))? {
        Some(stored) if crc32fast::hash(&stored) == segment.checksum => Ok(stored),
        Some(_) => Err(Error::damaged(name, "it does not match its checksum")),
        None => Err(Error::damaged(name, "it is missing")),
    }
}

pub(super) fn write_segment(store: &Store, segment: &Segment, stored: Bytes) -> Result<(), Error> {
    store.place().put(&format!("{FOLDER}/{}", segment.name), stored)
}

pub(super) fn remove(store: &Store, names: &[String]) -> Result<(), Error> {
    names.iter().try_for_each(|name| store.place().remove(&format!("{FOLDER}/{name}")))
}

pub(super) fn segment_name(number: u64, attempt: &str, index: usize) -> String {
    format!("{number:020}-{attempt}-{index}.zst")
}

fn segment_number(name: &str) -> Option<u64> {
    name.strip_suffix(".zst")?.split_once('-').filter(|(digits, _)| digits.len() == 20)?.0.parse().ok()
}

fn manifest_name(number: u64) -> String {
    format!("{FOLDER}/{number:020}.json")
}
