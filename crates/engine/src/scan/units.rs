//! A unit of work of a scan, and the choice of its reader.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::parquet::ParquetAccessPlan;
use datafusion::error::{DataFusionError, Result};
use datafusion::parquet::file::metadata::ParquetMetaData;
use engine_rows::VectorBatch;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use query_wire::{AggregatesKey, EngineRequest};

use crate::error::external_error;
use crate::scan::counts::Outcome;
use crate::scan::state::Scan;
use crate::scan::vector_file::VectorFile;
use crate::scan::vector_reader::{GroupRows, VectorReader, access_plan};
use crate::table::Footer;

pub(crate) type Vectors = BoxStream<'static, Result<VectorBatch>>;

/// Some row groups of one file.
pub(super) struct Unit {
    pub(super) file: PartitionedFile,
    pub(super) footer: Arc<ParquetMetaData>,
    /// `None` if the file needs `DataFusion`'s reader.
    pub(super) vectors: Option<Arc<VectorFile>>,
    pub(super) groups: Vec<GroupRows>,
    /// An estimate of what its reader takes.
    pub(super) memory_bytes: usize,
    pub(super) key: Option<AggregatesKey>,
}

/// A unit that is ready for its consumer, who takes either its rows or its aggregates.
pub(crate) struct OpenUnit {
    scan: Arc<Scan>,
    rows: usize,
    batches: Vectors,
    pub(crate) key: Option<AggregatesKey>,
    aggregates: Option<Bytes>,
}

impl Unit {
    /// Looks for its aggregates in the server's cache. Its rows are read only when they are polled.
    pub(super) async fn open(mut self, scan: Arc<Scan>) -> Result<OpenUnit> {
        let key = self.key.take();
        let mut aggregates = None;
        if let Some(key) = &key {
            let cached = scan.table.store.link.request(EngineRequest::Aggregates(key.clone())).await;
            aggregates = Some(cached.map_err(external_error)?).filter(|bytes| !bytes.is_empty());
        }
        let rows = self.groups.iter().map(|group| group.rows.row_count()).sum();
        let batches = stream::once(self.read(Arc::clone(&scan))).try_flatten().boxed();
        Ok(OpenUnit { scan, rows, batches, key, aggregates })
    }

    /// `DataFusion`'s reader builds lists and structs, but only for the rows that pass the conditions on other columns.
    async fn read(self, scan: Arc<Scan>) -> Result<Vectors> {
        let Unit { file, footer, vectors, groups, .. } = self;
        let access = match vectors {
            Some(vectors) if vectors.plan.outputs.is_some() => {
                let batches =
                    stream::try_unfold(VectorReader::new(scan, vectors, groups), |mut reader| async {
                        Ok::<_, DataFusionError>(reader.next_batch().await?.map(|batch| (batch, reader)))
                    });
                return Ok(batches.boxed());
            }
            Some(vectors) if !vectors.plan.conditions.is_empty() && !scan.reads_whole_files => {
                VectorReader::new(Arc::clone(&scan), vectors, groups).passing_rows().await?
            }
            _ => Some(access_plan(&footer, &groups)),
        };
        match access {
            Some(access) => read_batches(&scan, file.with_extension(Footer(footer)), access).await,
            None => Ok(stream::empty().boxed()),
        }
    }
}

async fn read_batches(scan: &Scan, file: PartitionedFile, access: ParquetAccessPlan) -> Result<Vectors> {
    let opener = scan.source.create_morselizer(Arc::clone(&scan.table.store) as _, &scan.config, 0)?;
    let mut planners = VecDeque::from([opener.plan_file(file.with_extension(access))?]);
    let mut streams = Vec::new();
    while let Some(planner) = planners.pop_front() {
        let Some(mut plan) = planner.plan()? else { continue };
        for morsel in plan.take_morsels() {
            streams.push(morsel.into_stream());
        }
        planners.extend(plan.take_ready_planners());
        if let Some(pending) = plan.take_pending_planner() {
            planners.push_back(pending.await?);
        }
    }
    Ok(stream::iter(streams).flatten().map_ok(VectorBatch::from).boxed())
}

impl OpenUnit {
    /// Reads up to the first batch, unless the aggregates are cached. A reader fetches and filters a whole row group
    /// before it returns a row of it, so this does all the waiting, and for a selective filter all the work.
    pub(super) async fn read_ahead(mut self) -> Result<OpenUnit> {
        if self.aggregates.is_none() {
            self.batches = match self.batches.try_next().await? {
                Some(first) => stream::iter([Ok(first)]).chain(self.batches).boxed(),
                None => stream::empty().boxed(),
            };
        }
        Ok(self)
    }

    /// Returns the encoded partial aggregates, if the cache had them.
    pub(crate) fn take_aggregates(&mut self) -> Option<Bytes> {
        self.aggregates.take().inspect(|_| self.scan.counts.add(Outcome::Cached, self.rows))
    }

    pub(crate) fn into_batches(self) -> Vectors {
        self.scan.counts.add(Outcome::Scanned, self.rows);
        self.batches
    }
}
