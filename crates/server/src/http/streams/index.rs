//! `POST /v1/streams/{stream}/index`: adds the n-gram filter to a chunk that was sealed without one.

use api::reports::index::IndexedChunk;
use schemars::JsonSchema;
use serde::Deserialize;
use streams::{IndexChunk, Target};

use crate::http::response::{Json, Problem};
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::CountParam;

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct IndexParams {
    /// Skip the chunks up to this record: the `last_record` of the previous response
    after: Option<CountParam>,
}

pub(crate) async fn index_next(
    RequestContext { api, stream, .. }: RequestContext,
    params: IndexParams,
) -> Result<Json<IndexedChunk>, Problem> {
    let change = IndexChunk(params.after.map_or(0, |after| after.0));
    let chunk = api.streams().change(Target::Name(&stream.unwrap_or_default()), change).await?;
    Ok(Json(IndexedChunk {
        last_record: chunk.as_ref().map(|chunk| chunk.last_transid),
        rows: chunk.iter().flat_map(|chunk| chunk.files.values()).map(|file| file.rows).sum(),
    }))
}
