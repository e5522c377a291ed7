//! Stores the labels of files in a stream.

use std::collections::BTreeSet;

use api::reports::sources::{LABELS_MAX, LabelRequest, LabelsRequest, LabelsResponse, SourcesReport};
use api::reports::stream::StreamReport;
use bytes::Bytes;
use cli::process::exit::CommandResult;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;

use crate::client::{ApiClient, RESPONSE_TIMEOUT};

/// Returns false if another load has changed a label since it was read.
pub(super) async fn store(client: &ApiClient, stream: &str, labels: &[LabelRequest]) -> CommandResult<bool> {
    for sources in labels.chunks(LABELS_MAX) {
        let body = serde_json::to_vec(&LabelsRequest { sources: sources.to_vec() });
        let body = Bytes::from(body.expect("strings can be serialized"));
        let request = || {
            let request = client.stream_request(Method::POST, &[stream, "sources"], &[]);
            request.timeout(RESPONSE_TIMEOUT).header(CONTENT_TYPE, "application/json").body(body.clone())
        };
        if !client.fetch_json::<LabelsResponse>(request).await?.is_stored {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Gives the stream `to` the files that were appended to `from`, if the `records` that it has got are all rows of that one.
/// Otherwise they would be loaded again after a rename.
pub(crate) async fn copy_progress(
    client: &ApiClient,
    from: &str,
    to: &str,
    records: u64,
) -> CommandResult<()> {
    let report: SourcesReport = client.get(&[from, "sources"]).await?;
    if report.sources.is_empty() || from == to {
        return Ok(());
    }
    let source: StreamReport = client.get(&[from]).await?;
    let own: SourcesReport = client.get(&[to, "sources"]).await?;
    let own: BTreeSet<_> = own.sources.into_iter().map(|source| source.key).collect();
    let is_whole = source.row.rows == Some(records);
    let copied =
        report.sources.into_iter().filter(|source| !source.is_doubtful && !own.contains(&source.key));
    let labels = copied.map(|source| LabelRequest {
        key: source.key,
        label: source.label.unwrap_or_default(),
        inherited: source.records,
        ..LabelRequest::default()
    });
    if !(is_whole && store(client, to, &labels.collect::<Vec<_>>()).await?) {
        client.notes.note(&format!(
            "this is not all of {from}, so the stream does not know the files that were appended to it"
        ));
    }
    Ok(())
}
