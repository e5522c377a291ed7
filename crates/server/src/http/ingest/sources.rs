//! `/v1/streams/{stream}/sources`: the files that were appended to a stream, with their progress.

use api::reports::sources::{LABELS_MAX, LabelRequest, LabelsRequest, LabelsResponse, SourcesReport};
use streams::{LabelSources, ListSources, Target};

use crate::auth::permissions::Scope;
use crate::http::response::{Json, Problem};
use crate::http::routing::body;
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::NoParams;

const BODY_BYTES_MAX: usize = 8 << 20;

/// A stream that does not exist yet has no files.
pub(crate) async fn list(call: RequestContext, _: NoParams) -> Result<Json<SourcesReport>, Problem> {
    let may_read = call.ensure_scope(Scope::Read).is_ok();
    let RequestContext { api, stream, .. } = call;
    api.streams().node_config().ok_or_else(Problem::no_streams)?;
    match api.streams().change(Target::Name(&stream.unwrap_or_default()), ListSources).await {
        Ok(mut list) => {
            if !may_read {
                list.consumers.fill(String::new());
            }
            Ok(Json(list.into()))
        }
        Err(streams::Error::NoStream(_)) => Ok(Json(SourcesReport::new())),
        Err(error) => Err(Problem::from(error).into_retryable()),
    }
}

pub(crate) async fn label(call: RequestContext, _: NoParams) -> Result<Json<LabelsResponse>, Problem> {
    let RequestContext { api, headers, body, stream, .. } = call;
    api.streams().node_config().ok_or_else(Problem::no_streams)?;
    let (body, _reservation) = body::read(&api.body_pool, &headers, body, BODY_BYTES_MAX).await?;
    let LabelsRequest { sources } = serde_json::from_slice(&body)
        .map_err(|error| Problem::invalid(format!("the body is not a list of labels: {error}")))?;
    if sources.len() > LABELS_MAX {
        return Err(Problem::invalid(format!("a request may label at most {LABELS_MAX} sources")));
    }
    let updates: Option<Vec<_>> = sources.iter().map(LabelRequest::decode).collect();
    let updates = updates.ok_or_else(|| Problem::invalid("a key or a state is not in URL-safe Base64"))?;
    let is_stored =
        api.streams().change(Target::Name(&stream.unwrap_or_default()), LabelSources(updates)).await;
    Ok(Json(LabelsResponse { is_stored: is_stored.map_err(|error| Problem::from(error).into_retryable())? }))
}
