//! `TableSource`: what a scan knows about its table besides `DataFusion`'s configuration.

use std::sync::Arc;

use datafusion::datasource::physical_plan::{FileGroup, FileScanConfig};
use datafusion::physical_expr::PhysicalExpr;

use crate::semantics::Semantics;
use crate::table::renamed::RenamedColumns;
use crate::table::store::ServerStore;

/// Each file of a scan has it as an extension, because those survive all of `DataFusion`'s rewrites.
#[derive(Debug)]
pub(crate) struct TableSource {
    pub(crate) store: Arc<ServerStore>,
    pub(crate) renamed: Arc<RenamedColumns>,
    pub(crate) semantics: Semantics,
    /// What the query requires of the table's rows. It includes what the Parquet reader cannot evaluate, such as a function
    /// of a list. A filter directly above the scan applies those parts, so skipping rows by them changes no result.
    pub(crate) condition: Option<Arc<dyn PhysicalExpr>>,
    /// Whether the query may use the cache of partial aggregates.
    pub(crate) uses_cache: bool,
    /// The number of columns in the table's files, with the fields of structs.
    pub(crate) leaves: usize,
    /// The rows of the files that were ruled out by their bounds.
    pub(crate) skipped_rows: u64,
}

impl TableSource {
    /// Returns the source of a scan of a server's table.
    pub(crate) fn of(config: &FileScanConfig) -> Option<Arc<TableSource>> {
        let mut files = config.file_groups.iter().flat_map(FileGroup::iter);
        files.next()?.extension::<Arc<TableSource>>().cloned()
    }
}
