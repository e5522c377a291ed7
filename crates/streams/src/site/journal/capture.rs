//! `Capture`: finds out how a directory differs from its image.
//!
//! The small files of a stream are read before its log is cut. So whatever they say about records is true of those in the cut.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use host::{if_there, locked};
use rtrans::{Cut, Log, TransId};

use crate::error::Error;
use crate::log::copied::Version;
use crate::log::stream_log::StreamLog;
use crate::site::dir::{CARD, REMOVED, STREAMS};
use crate::site::journal::image::{Content, DataFile, Edit};
use crate::site::journal::{Shared, local};

/// The differences of some streams.
#[derive(Debug, Default)]
pub(super) struct Capture {
    /// The data files in these have no extents yet.
    pub(super) edits: Vec<Edit>,
    pub(super) ranges: Vec<Wanted>,
    pub(super) cuts: Vec<CutOf>,
}

/// New bytes of a data file.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    /// The place of its edit, and its number there.
    pub(super) edit: usize,
    pub(super) number: u64,
    pub(super) folder: String,
    pub(super) file: DataFile,
    pub(super) bytes: Range<u64>,
}

/// How far a log is in the capture.
#[derive(Debug)]
pub(super) struct CutOf {
    pub(super) table: String,
    pub(super) log: Arc<StreamLog>,
    pub(super) version: Version,
    pub(super) next: TransId,
}

/// How closely a stream is looked at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Look {
    /// Only its log has changed.
    Log,
    /// Its small files may have changed too.
    Files,
    /// This process has not compared its log with the image yet.
    First,
}

impl Capture {
    /// Adds the files at the top of the directory.
    pub(super) fn add_root(&mut self, shared: &Shared) -> Result<(), Error> {
        self.edits.extend(files_of(shared, "")?);
        Ok(())
    }

    /// Adds a table that has no open log. Returns false if it has a stream that cannot be opened, or is being removed.
    pub(super) fn add_closed(&mut self, shared: &Shared, table: &str) -> Result<bool, Error> {
        // A removal moves the first folder to the second, so this order misses none.
        let [own, removed] = [STREAMS, REMOVED].map(|above| format!("{above}/{table}"));
        if if_there(shared.dir.disk().stat(Path::new(&own)))?.is_some() {
            return Ok(false);
        }
        let removal = removal_of(shared, removed)?;
        self.edits.extend(dropped(shared, own).into_iter().chain(removal));
        Ok(true)
    }

    /// Adds a stream, or nothing if that fails.
    pub(super) fn add(
        &mut self,
        shared: &Shared,
        (table, log): (&str, &Arc<StreamLog>),
        look: Look,
    ) -> Result<(), Error> {
        // A log is closed before its folder goes to another one, and the cut of a closed log fails.
        let (folder, (writer, generation)) = (format!("{STREAMS}/{table}"), log.writer_and_generation()?);
        let mut edits = Vec::new();
        if look > Look::Log {
            edits.extend(
                removal_of(shared, format!("{REMOVED}/{table}"))?
                    .into_iter()
                    .chain(files_of(shared, &folder)?),
            );
        }
        let (cut, shared_upto) = cut_of(shared, &folder, &writer, look)?;
        let (edit, mut ranges) = (self.edits.len() + edits.len(), Vec::new());
        let (mut grown, image) = (BTreeMap::new(), locked(&shared.image));
        let known = image.log(&folder);
        let is_kept = |number: u64, file: &DataFile| {
            let place = cut.files.binary_search_by_key(&number, |own| own.number).ok();
            Some(number) <= shared_upto
                && place.and_then(|place| cut.files.get(place)).is_some_and(|own| own.head == file.head.0)
        };
        let files = || known.iter().flat_map(|known| &known.files);
        let gone: Vec<u64> =
            files().filter(|(number, file)| !is_kept(**number, file)).map(|(number, _)| *number).collect();
        for (own, (end, len)) in cut.files.iter().filter_map(|own| Some((own, own.written?))) {
            let before =
                known.and_then(|known| known.files.get(&own.number)).filter(|file| is_kept(own.number, file));
            let bytes = before.map_or(0, DataFile::end)..end;
            if !bytes.is_empty() {
                let (path, head) = (own.path.to_string_lossy().into_owned(), Content(own.head.clone()));
                let file = DataFile { path, head, len: len.max(end), edge: 0, extents: Vec::new() };
                ranges.push(Wanted {
                    edit,
                    number: own.number,
                    folder: folder.clone(),
                    file: file.clone(),
                    bytes,
                });
                grown.insert(own.number, file);
            }
        }
        let is_same =
            gone.is_empty() && grown.is_empty() && known.is_some_and(|known| known.tail.0 == cut.tail);
        drop(image);
        for (range, file) in ranges.iter().zip(grown.values_mut()) {
            file.edge = local::edge_at(&local::open(shared.dir.disk(), &folder, file)?, range.bytes.end)?;
        }
        edits.extend((!is_same).then(|| Edit::Log {
            folder,
            next: cut.next.get(),
            tail: Content(cut.tail),
            gone,
            grown,
        }));
        self.edits.extend(edits);
        self.ranges.extend(ranges);
        let version = Version { generation, batches: cut.batches };
        self.cuts.push(CutOf { table: table.to_owned(), log: Arc::clone(log), version, next: cut.next });
        Ok(())
    }
}

/// Cuts a log. Also returns the number of the last file of the image that the log continues.
fn cut_of(shared: &Shared, folder: &str, log: &Log, look: Look) -> Result<(Cut, Option<u64>), Error> {
    let last_upto = |upto: u64| {
        let image = locked(&shared.image);
        image.log(folder)?.files.range(..=upto).next_back().map(|(number, file)| (*number, file.head.clone()))
    };
    let mut upto = Some(u64::MAX);
    loop {
        let last = upto.and_then(last_upto);
        let cut = log.cut(last.as_ref().map_or(0, |(number, _)| *number))?;
        let Some((number, head)) = last else { return Ok((cut, None)) };
        // The last files of the image may be rolled back. If the log has none of its files, all of the log is new.
        let own = cut.files.iter().rev().find(|own| own.number <= number);
        let Some(own) = own else { return Ok((cut, None)) };
        let is_continued = || {
            let file = locked(&shared.image).log(folder).and_then(|log| log.files.get(&number).cloned());
            own.written.is_none()
                || file.is_some_and(|file| local::continues(shared.dir.disk(), folder, &file))
        };
        if own.head == head.0 && (look < Look::First || is_continued()) {
            return Ok((cut, Some(number)));
        }
        upto = number.checked_sub(1);
    }
}

fn files_of(shared: &Shared, folder: &str) -> Result<Option<Edit>, Error> {
    let card = locked(&shared.image).0.get(folder).and_then(|known| known.files.get(CARD).cloned());
    let files = local::small_files(shared.dir.disk(), folder, card)?;
    Ok(locked(&shared.image).edit_of_files(folder, files))
}

fn removal_of(shared: &Shared, folder: String) -> Result<Option<Edit>, Error> {
    match if_there(shared.dir.disk().stat(Path::new(&folder)))? {
        Some(_) => files_of(shared, &folder),
        None => Ok(dropped(shared, folder)),
    }
}

fn dropped(shared: &Shared, folder: String) -> Option<Edit> {
    let is_known = locked(&shared.image).0.contains_key(&folder);
    is_known.then_some(Edit::Drop { folder })
}
