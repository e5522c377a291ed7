//! The interface between the engine's plans and the operators of this crate.

use datafusion::arrow::array::RecordBatch;
use datafusion::error::Result;

/// Transforms one stream of batches into another.
pub trait BatchOperator: Send {
    /// Takes the next rows of the input. It may return output.
    fn push(&mut self, batch: &RecordBatch) -> Result<Option<RecordBatch>>;

    /// Returns further output. It is called before each `push`, until it returns `None`.
    fn pop(&mut self) -> Option<RecordBatch> {
        None
    }

    /// Returns the remaining output. It is called at the end of the input, until it returns `None`.
    fn flush(&mut self) -> Result<Option<RecordBatch>>;
}
