//! Encodes a few small batches for the server's cache, in Arrow's IPC format.

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::arrow::ipc::MetadataVersion;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::{IpcWriteOptions, StreamWriter};
use datafusion::error::Result;

/// The smallest alignment of buffers. The default pads each to 64 bytes.
const ALIGNMENT_BYTES: usize = 8;

/// Encodes batches without the names of their columns, which can be longer than their values. Returns `None` if they
/// take more than `bytes_max`.
pub fn encode_batches(batches: &[RecordBatch], schema: &Schema, bytes_max: usize) -> Option<Vec<u8>> {
    let unnamed = schema.fields().iter().map(|field| Field::new("", field.data_type().clone(), true));
    let unnamed = Arc::new(Schema::new(unnamed.collect::<Vec<_>>()));
    let options = IpcWriteOptions::try_new(ALIGNMENT_BYTES, false, MetadataVersion::V5).ok()?;
    let mut writer = StreamWriter::try_new_with_options(Vec::new(), &unnamed, options).ok()?;
    for batch in batches {
        writer.write(&with_schema(batch, &unnamed).ok()?).ok()?;
    }
    writer.into_inner().ok().filter(|bytes| bytes.len() <= bytes_max)
}

/// Decodes the result of [`encode_batches`].
///
/// # Errors
/// If the bytes are damaged, or have other types than `schema`.
pub fn decode_batches(bytes: &[u8], schema: &SchemaRef) -> Result<Vec<RecordBatch>> {
    StreamReader::try_new(bytes, None)?.map(|batch| with_schema(&batch?, schema)).collect()
}

fn with_schema(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), batch.columns().to_vec(), &options)?)
}
