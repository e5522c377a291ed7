//! `VectorFile`: fetches and filters the row groups of a file. Each condition decodes its columns only for the rows that
//! the cheaper ones have left.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::error::Result;
use datafusion::parquet::bloom_filter::Sbbf;
use datafusion::parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use engine_rows::{ChunkKey, ColumnReader, ColumnSource, GroupReader, PageCache};
use object_store::ObjectStoreExt;
use object_store::path::Path;

use crate::scan::footer_bounds::may_match_group;
use crate::scan::leaf_plan::{Condition, LeafPlan};
use crate::scan::state::Scan;

/// A file whose leaves can be read as vectors.
pub(super) struct VectorFile {
    pub(super) name: Path,
    pub(super) footer: Arc<ParquetMetaData>,
    pub(super) plan: Arc<LeafPlan>,
    /// The file's column for each leaf of the plan, unless it lacks that.
    pub(super) columns: Vec<Option<usize>>,
    pub(super) cache: Arc<PageCache>,
}

impl VectorFile {
    /// Narrows the rows of a reader by all conditions.
    pub(super) async fn apply(
        &self,
        scan: &Scan,
        mut conditions: Vec<&mut Condition>,
        group: usize,
        reader: &mut GroupReader,
    ) -> Result<()> {
        conditions.retain(|it| {
            it.may_fail.as_ref().is_none_or(|may_fail| may_match_group(may_fail, &self.footer, group))
        });
        let bytes = |leaf: &usize| self.chunk(group, *leaf).map_or(0, ColumnChunkMetaData::compressed_size);
        conditions.sort_by_key(|condition| condition.expr.inputs().iter().map(bytes).sum::<i64>());

        // A condition may fail only for rows that another one drops, so it is tried again after those.
        let mut pending = VecDeque::from(conditions);
        let mut failures = 0;
        while let Some(condition) = pending.pop_front() {
            self.fetch(scan, reader, condition.expr.inputs()).await?;
            match reader.filter(&mut condition.expr, scan.batch_rows) {
                Ok(()) => failures = 0,
                Err(_) if condition.is_dynamic => {}
                Err(_) if failures < pending.len() => {
                    failures += 1;
                    pending.push_back(condition);
                }
                Err(_) if self.plan.outputs.is_none() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn chunk(&self, group: usize, leaf: usize) -> Option<&ColumnChunkMetaData> {
        Some(self.footer.row_group(group).column((*self.columns.get(leaf)?)?))
    }

    pub(super) fn column_readers(&self, group: usize) -> Result<Vec<ColumnReader>> {
        let VectorFile { name, footer, plan, columns, cache } = self;
        let file: Arc<str> = name.as_ref().into();
        let source = |column| ColumnSource {
            key: ChunkKey { file: Arc::clone(&file), group, column },
            footer: Arc::clone(footer),
            cache: Arc::clone(cache),
        };
        plan.leaves
            .iter()
            .zip(columns)
            .map(|(leaf, column)| ColumnReader::new(column.map(source), leaf.data_type.clone()))
            .collect()
    }

    /// Returns false if a Bloom filter shows that the row group has none of the strings that a condition asks for.
    pub(super) async fn may_have_lookups(&self, scan: &Scan, group: usize) -> Result<bool> {
        for (leaf, strings) in &self.plan.lookups {
            let Some(chunk) = self.chunk(group, *leaf) else { continue };
            let (Some(start), Some(length)) = (chunk.bloom_filter_offset(), chunk.bloom_filter_length())
            else {
                continue;
            };
            let range = start.cast_unsigned()..start.cast_unsigned() + u64::from(length.cast_unsigned());
            let bytes = scan.table.store.get_range(&self.name, range).await?;
            scan.counts.bytes_scanned.add(bytes.len());
            if Sbbf::from_bytes(&bytes)
                .is_ok_and(|filter| !strings.iter().any(|string| filter.check(string.as_str())))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads the pages of the selected rows that the cache lacks.
    pub(super) async fn fetch(&self, scan: &Scan, reader: &mut GroupReader, leaves: &[usize]) -> Result<()> {
        let mut missing = Vec::new();
        for leaf in leaves {
            let ranges = reader.columns.get(*leaf).map(|column| column.missing_ranges(&reader.selection));
            missing.extend(ranges.into_iter().flatten().map(|range| (*leaf, range)));
        }
        if missing.is_empty() {
            return Ok(());
        }

        let ranges: Vec<_> = missing.iter().map(|(_, range)| range.clone()).collect();
        let parts = scan.table.store.read_pages(&self.name, &ranges).await?;
        for ((leaf, range), bytes) in missing.into_iter().zip(parts) {
            scan.counts.bytes_scanned.add(bytes.len());
            if let Some(column) = reader.columns.get_mut(leaf) {
                column.add_bytes(range.start, bytes);
            }
        }
        Ok(())
    }
}
