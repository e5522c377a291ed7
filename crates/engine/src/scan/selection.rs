//! Selects the rows of a file that may match, by its bounds and its n-gram filter, and divides them into units of work.

use std::ops::Range;
use std::sync::Arc;

use datafusion::datasource::listing::{FileRange, PartitionedFile};
use datafusion::error::Result;
use datafusion::parquet::arrow::arrow_reader::RowSelection;
use datafusion::parquet::file::metadata::{PageIndexPolicy, ParquetMetaData};
use datafusion::physical_optimizer::pruning::FilePruner;
use datafusion::physical_plan::metrics::Count;
use ngram_filter::{FOOTER_KEY, Layout, Probe, Search};
use query_wire::AggregatesKey;

use crate::scan::counts::Outcome;
use crate::scan::footer_bounds::{matching_groups, matching_pages};
use crate::scan::state::Scan;
use crate::scan::units::Unit;
use crate::scan::vector_file::VectorFile;
use crate::scan::vector_reader::GroupRows;

/// Small row groups share a unit up to this many rows, because opening a unit costs about as much as scanning ten thousand.
const UNIT_ROWS: usize = 128 << 10;

/// Returns the units of a file, in the order of their rows.
pub(super) async fn units_of(scan: &Scan, mut file: PartitionedFile) -> Result<Vec<Unit>> {
    // A dynamic filter may have become selective since the plan was made.
    if let Some(predicate) = &scan.predicate
        && let Some(mut pruner) =
            FilePruner::try_new(Arc::clone(predicate), &scan.schema, &file, Count::new())
        && pruner.should_prune()?
    {
        let is_first_range = file.range.as_ref().is_none_or(|range| range.start == 0);
        let rows = file.statistics.as_ref().and_then(|it| it.num_rows.get_value()).filter(|_| is_first_range);
        scan.counts.add(Outcome::SkippedByBounds, rows.copied().unwrap_or(0));
        return Ok(Vec::new());
    }
    scan.counts.files_opened.add(1);
    let mut footer = scan.footer(&file, PageIndexPolicy::Skip).await?;
    let mut selected = groups_in_range(&footer, file.range.take().as_ref());

    if let Some(filter) = &scan.bounds {
        let may_match = matching_groups(filter, &footer);
        narrow(scan, &mut selected, Outcome::SkippedByBounds, |group| {
            (may_match.get(group) == Some(&false)).then(Vec::new)
        });
    }
    if !selected.is_empty()
        && let Some(matching) = probe_ngrams(scan, &file, &footer).await?
    {
        narrow(scan, &mut selected, Outcome::SkippedByNgrams, |group| {
            Some(rows_in_group(&matching, &footer, group))
        });
    }
    if !selected.is_empty() && (scan.predicate.is_some() || scan.table.condition.is_some()) {
        footer = scan.footer(&file, PageIndexPolicy::Optional).await?;
        for filter in &scan.page_bounds {
            narrow(scan, &mut selected, Outcome::SkippedByBounds, |group| {
                matching_pages(filter, &footer, group)
            });
        }
    }
    Ok(divide(scan, &file, &footer, &selected))
}

/// A file that is split among partitions by byte ranges gives each the row groups that begin in its range.
fn groups_in_range(footer: &ParquetMetaData, bytes: Option<&FileRange>) -> Vec<GroupRows> {
    let mut selected = Vec::new();
    for (group, metadata) in footer.row_groups().iter().enumerate() {
        let start = metadata.columns().first().map_or(0, |column| column.byte_range().0.cast_signed());
        let rows = usize::try_from(metadata.num_rows()).unwrap_or(0);
        if rows > 0 && bytes.is_none_or(|bytes| bytes.contains(start)) {
            selected.push(GroupRows {
                group,
                rows: RowSelection::from_consecutive_ranges(std::iter::once(0..rows), rows),
            });
        }
    }
    selected
}

/// Keeps only the rows that `matching` returns for each row group. `None` keeps all.
fn narrow(
    scan: &Scan,
    selected: &mut Vec<GroupRows>,
    outcome: Outcome,
    matching: impl Fn(usize) -> Option<Vec<Range<usize>>>,
) {
    selected.retain_mut(|GroupRows { group, rows }| {
        let Some(ranges) = matching(*group) else { return true };
        let before = rows.row_count();
        let all = before + rows.skipped_row_count();
        *rows = rows.intersection(&RowSelection::from_consecutive_ranges(ranges.into_iter(), all));
        scan.counts.add(outcome, before - rows.row_count());
        rows.selects_any()
    });
}

/// Returns the rows of the file that its n-gram filter does not rule out. `None` if the filter is missing or damaged.
async fn probe_ngrams(
    scan: &Scan,
    file: &PartitionedFile,
    footer: &ParquetMetaData,
) -> Result<Option<Vec<Range<u64>>>> {
    let Some(layout) = layout_of(file, footer).filter(|_| scan.search != Search::Unknown) else {
        return Ok(None);
    };
    let mut probe = Probe::new(&layout, &scan.search);
    while let Some(ranges) = probe.next_ranges() {
        if probe
            .test(&scan.table.store.read_small_ranges(&file.object_meta.location, &ranges).await?)
            .is_err()
        {
            scan.counts.damaged_filters.add(1);
            return Ok(None);
        }
    }
    Ok(Some(probe.rows()))
}

fn layout_of(file: &PartitionedFile, footer: &ParquetMetaData) -> Option<Layout> {
    let metadata = footer.file_metadata();
    let entry = metadata.key_value_metadata()?.iter().find(|entry| entry.key == FOOTER_KEY)?;
    Layout::parse(entry.value.as_deref()?, metadata.num_rows().cast_unsigned(), file.object_meta.size)
}

/// Returns the part of a file's rows that lies in a row group, counted from the start of the group.
fn rows_in_group(of_file: &[Range<u64>], footer: &ParquetMetaData, group: usize) -> Vec<Range<usize>> {
    let start: u64 = footer.row_groups().iter().take(group).map(|it| it.num_rows().cast_unsigned()).sum();
    let end = start + footer.row_group(group).num_rows().cast_unsigned();
    let relative = |row: u64| usize::try_from(row.clamp(start, end) - start).unwrap_or(usize::MAX);
    of_file
        .iter()
        .map(|rows| relative(rows.start)..relative(rows.end))
        .filter(|rows| !rows.is_empty())
        .collect()
}

fn divide(
    scan: &Scan,
    file: &PartitionedFile,
    footer: &Arc<ParquetMetaData>,
    selected: &[GroupRows],
) -> Vec<Unit> {
    if selected.is_empty() {
        return Vec::new();
    }

    let keys = scan.cache_keys.as_ref().map(|keys| keys.for_file(footer));
    let vectors = scan.vectors.as_ref().and_then(|(plan, cache)| {
        Some(Arc::new(VectorFile {
            name: file.object_meta.location.clone(),
            footer: Arc::clone(footer),
            columns: plan.columns_in(footer)?,
            plan: Arc::clone(plan),
            cache: Arc::clone(cache),
        }))
    });
    let memory = scan.memory_by_group(footer);
    // The units do not depend on the selection, so that their keys stay the same while a time range moves.
    let mut unit_of_group = Vec::new();
    let mut unit = 0;
    let mut unit_rows = 0;
    for metadata in footer.row_groups() {
        let rows = usize::try_from(metadata.num_rows()).unwrap_or(0);
        if unit_rows + rows > UNIT_ROWS && !scan.reads_whole_files {
            unit += 1;
            unit_rows = 0;
        }
        unit_rows += rows;
        unit_of_group.push(unit);
    }

    let mut units = Vec::new();
    for groups in selected.chunk_by(|one, next| unit_of_group.get(one.group) == unit_of_group.get(next.group))
    {
        let indexes: Vec<_> = groups.iter().map(|selected| selected.group).collect();
        let name = file.object_meta.location.to_string();
        units.push(Unit {
            memory_bytes: indexes.iter().filter_map(|group| memory.get(*group)).copied().max().unwrap_or(0),
            key: keys.as_ref().map(|keys| AggregatesKey { file: name, digest: keys.digest(&indexes) }),
            file: file.clone(),
            footer: Arc::clone(footer),
            vectors: vectors.clone(),
            groups: groups.to_vec(),
        });
    }
    units
}
