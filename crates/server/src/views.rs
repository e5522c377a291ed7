//! Finds the stored views that a client may see.
//!
//! A view grants nothing: the engine reads its tables with the rights of its reader. Only its SQL needs protection.

use api::reports::views::ViewReport;
use serde::Deserialize;
use streams::{Error, Streams, VIEW_PREFIX};

use crate::auth::permissions::{Permissions, Scope};

pub(crate) fn key_of(name: &str) -> String {
    format!("{VIEW_PREFIX}{name}")
}

/// Returns the views that a client may see, by name.
pub(crate) fn visible(streams: &Streams, permissions: &Permissions) -> Result<Vec<ViewReport>, Error> {
    let definitions = streams.definitions()?;
    let stored =
        definitions.range(VIEW_PREFIX.to_owned()..).take_while(|(key, _)| key.starts_with(VIEW_PREFIX));
    let views = stored.filter_map(|(_, view)| ViewReport::deserialize(view).ok());
    Ok(views.filter(|view| can_see(view, streams, permissions)).collect())
}

pub(crate) fn find(
    streams: &Streams,
    permissions: &Permissions,
    name: &str,
) -> Result<Option<ViewReport>, Error> {
    let view = streams.definitions()?.get(&key_of(name)).and_then(|view| ViewReport::deserialize(view).ok());
    Ok(view.filter(|view| can_see(view, streams, permissions)))
}

/// Returns a warning for each view that `view create --latest` of version 0.1.6 has written. Those order by `_record`.
pub(crate) fn warnings(streams: &Streams) -> Vec<String> {
    let warning = |view: ViewReport| {
        let (_, rest) = view.sql.split_once("\nWHERE _record IN (SELECT max(_record) FROM \"")?;
        let (table, _) = rest.split_once("\" WHERE _key IS NOT NULL GROUP BY ")?;
        let (name, stream) = (&view.name, streams.name_of_table(table)?);
        Some(format!(
            "the view {name} can return an outdated row after a failover or a restore: create it again with \
             `loghold view create {name} --replace --latest={stream}`"
        ))
    };
    visible(streams, &Permissions::all()).unwrap_or_default().into_iter().filter_map(warning).collect()
}

fn can_see(view: &ViewReport, streams: &Streams, permissions: &Permissions) -> bool {
    let is_readable =
        |(namespace, table): &(String, String)| permissions.can_read_table(streams, namespace, Some(table));
    permissions.allows(Scope::Read, &view.name)
        || (!view.tables.is_empty() && view.tables.iter().all(is_readable))
}
