//! Makes a stream of batches the input of an operator.

use std::fmt;
use std::sync::{Arc, Mutex};

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures_util::{StreamExt, stream};

use crate::aggregate::output::Batches;
use crate::ipc::locked;

/// Returns a plan with one partition, which can be executed once.
pub(super) fn plan_of_stream(schema: SchemaRef, batches: Batches) -> Result<Arc<dyn ExecutionPlan>> {
    let input = Arc::new(StreamInput { schema: Arc::clone(&schema), batches: Mutex::new(Some(batches)) });
    Ok(Arc::new(StreamingTableExec::try_new(schema, vec![input], None, [], false, None)?))
}

struct StreamInput {
    schema: SchemaRef,
    batches: Mutex<Option<Batches>>,
}

impl PartitionStream for StreamInput {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let error = || stream::iter([Err(internal_datafusion_err!("an input was read twice"))]).boxed();
        let batches = locked(&self.batches).take().unwrap_or_else(error);
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}

impl fmt::Debug for StreamInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamInput").finish_non_exhaustive()
    }
}
