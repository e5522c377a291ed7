//! Creates the readers of a scan's files.
//!
//! A file is opened once for each of its row groups that is read. They all get the footer from the file's extensions,
//! because the metadata cache may be too small for it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::common::internal_datafusion_err;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::ParquetFileReaderFactory;
use datafusion::datasource::physical_plan::parquet::DefaultParquetFileReaderFactory;
use datafusion::parquet::arrow::arrow_reader::ArrowReaderOptions;
use datafusion::parquet::arrow::async_reader::AsyncFileReader;
use datafusion::parquet::errors::Result;
use datafusion::parquet::file::metadata::ParquetMetaData;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};

use crate::table::source::TableSource;

type Reader = Box<dyn AsyncFileReader + Send>;

/// The extension of a file whose footer has been read.
#[derive(Debug)]
pub(crate) struct Footer(pub(crate) Arc<ParquetMetaData>);

#[derive(Debug)]
pub(super) struct Readers(pub(super) DefaultParquetFileReaderFactory);

struct WithFooter {
    reader: Reader,
    footer: Option<Arc<ParquetMetaData>>,
    table: Arc<TableSource>,
}

impl ParquetFileReaderFactory for Readers {
    fn create_reader(
        &self,
        partition: usize,
        file: PartitionedFile,
        footer_bytes: Option<usize>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> datafusion::error::Result<Reader> {
        let footer = file.extension::<Footer>().map(|footer| Arc::clone(&footer.0));
        let table = file.extension::<Arc<TableSource>>().cloned();
        let table = table.ok_or_else(|| internal_datafusion_err!("a file belongs to no table"))?;
        let reader = self.0.create_reader(partition, file, footer_bytes, metrics)?;
        Ok(Box::new(WithFooter { reader, footer, table }))
    }
}

impl AsyncFileReader for WithFooter {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        self.reader.get_bytes(range)
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>>> {
        self.reader.get_byte_ranges(ranges)
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        if let Some(footer) = &self.footer {
            return ready(Ok(Arc::clone(footer))).boxed();
        }
        async move { self.table.renamed.apply_to(self.reader.get_metadata(options).await?) }.boxed()
    }
}
