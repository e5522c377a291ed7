//! `/v1/streams/{stream}/sources`: the files that were appended to a stream, with their progress.

use api::reports::sources::{LABELS_MAX, LabelRequest, LabelsRequest, LabelsResponse, SourcesReport};
use hyper::header::{HeaderMap, USER_AGENT};
use streams::{LabelSources, ListSources, LoadMode, SourcePart, Target};

use crate::http::response::{Json, Problem};
use crate::http::routing::body;
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::NoParams;
use crate::http::state::ApiState;

const BODY_BYTES_MAX: usize = 8 << 20;

/// The only release whose `append --resume` knows no labels.
const AGENT_WITHOUT_LABELS: &str = "loghold/0.1.5";

/// A label begins with the key of its file's last version, except for these last bytes, which make keys unique.
const COPY_NUMBER_BYTES: usize = 2;

/// A stream that does not exist yet has no files.
pub(crate) async fn list(
    RequestContext { api, stream, .. }: RequestContext,
    _: NoParams,
) -> Result<Json<SourcesReport>, Problem> {
    api.streams().node_config().ok_or_else(Problem::no_streams)?;
    match api.streams().change(Target::Name(&stream.unwrap_or_default()), ListSources).await {
        Ok(list) => Ok(Json(list.into())),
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

/// Refuses `append --resume` of version 0.1.5 if a file has grown under its first key. That version would take the file for
/// as long as it was then, and send the later records again.
pub(super) async fn ensure_client_can_resume(
    api: &ApiState,
    stream: &str,
    headers: &HeaderMap,
    parts: &[SourcePart],
) -> Result<(), Problem> {
    let is_old = headers.get(USER_AGENT).is_some_and(|agent| agent == AGENT_WITHOUT_LABELS);
    if !is_old || parts.iter().all(|part| part.mode != LoadMode::Resume) {
        return Ok(());
    }
    let list = match api.streams().change(Target::Name(stream), ListSources).await {
        Err(streams::Error::NoStream(_)) => return Ok(()),
        list => list?,
    };
    for (key, _, label) in list.sources {
        let (first_version, _) = key.0.split_at(key.0.len() - COPY_NUMBER_BYTES);
        if let Some(label) = label.filter(|label| !label.state.starts_with(first_version)) {
            let detail = format!(
                "a newer version has resumed {}, whose records this one would send again",
                label.path
            );
            return Err(Problem::invalid(detail).hint("update loghold on the machine that loads the files"));
        }
    }
    Ok(())
}
