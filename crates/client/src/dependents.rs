//! Warns of what a change of a stream does to the views and alert rules that read it.

use api::reports::alerts::{AffectedQuery, QueryKind};
use api::reports::table::StreamsReport;
use cli::process::exit::Exit;
use cli::terminal::output::{escape_control, print_message};
use streams::table_of;

use crate::client::ApiClient;
use crate::query::query_rows;

/// Names each stored query whose result a pin or a drop changes.
pub(crate) fn warn_of_affected(affected: &[AffectedQuery]) {
    for AffectedQuery { kind, name, effect } in affected {
        let (kind, next) = match kind {
            QueryKind::AlertRule => {
                ("alert rule", "it counts as failing until you reload the server's configuration")
            }
            QueryKind::View => ("view", "`loghold view create --replace` replaces it"),
        };
        print_message(&escape_control(&format!("warning: this changes the {kind} {name}: {effect}; {next}")));
    }
}

/// Names each view of the stream that fails after a change.
pub(crate) async fn warn_of_broken_views(client: &ApiClient, stream: &str) {
    for view in views_of(client, stream).await {
        if let Err(failure) = query_rows(client, &format!("DESCRIBE \"{view}\"")).await
            && matches!(failure.exit, Exit::Usage | Exit::NotFound)
        {
            print_message(&format!(
                "warning: the view {view} reads {stream}, and now fails: `loghold view show {view}` says why, \
                 and `loghold view create --replace` replaces it"
            ));
        }
    }
}

/// Names each view that loses rows if those of the stream expire.
pub(crate) async fn warn_of_expiring_views(client: &ApiClient, stream: &str) {
    for view in views_of(client, stream).await {
        print_message(&format!(
            "warning: the view {view} reads {stream}, so it loses expired rows, even the latest one of a key"
        ));
    }
}

/// Returns the views that read a stream and that the token may see. A warning must not fail its command, so an error
/// gives none.
async fn views_of(client: &ApiClient, stream: &str) -> Vec<String> {
    let Ok(StreamsReport { namespace, views, .. }) = client.get(&[]).await else { return Vec::new() };
    let table = (namespace, table_of(stream));
    views.into_iter().filter(|view| view.tables.contains(&table)).map(|view| view.name).collect()
}
