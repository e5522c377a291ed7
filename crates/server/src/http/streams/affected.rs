//! Finds the alert rules and views whose result a pin or a drop changes. Call it before the change.

use std::sync::Arc;

use api::reports::alerts::{AffectedQuery, QueryKind};
use api::reports::views::ViewReport;
use host::locked;
use query_wire::{Format, Query, QueryErrorKind};
use sealer::Pin;
use streams::table_of;

use crate::auth::permissions::Permissions;
use crate::http::response::Problem;
use crate::http::routing::context::RequestContext;
use crate::query::QueryTables;
use crate::state::{Reloadable, ServerState};
use crate::views;

pub(super) struct Readers {
    server: Arc<ServerState>,
    reloadable: Arc<Reloadable>,
    permissions: Arc<Permissions>,
    table: String,
}

impl Readers {
    pub(super) fn of(call: &RequestContext) -> Readers {
        Readers {
            server: Arc::clone(&call.api.server),
            reloadable: Arc::clone(&call.reloadable),
            permissions: Arc::clone(&call.sender.permissions),
            table: table_of(call.stream.as_deref().unwrap_or_default()),
        }
    }

    pub(super) async fn affected_by(&self, pin: &Pin) -> Vec<AffectedQuery> {
        let Readers { server, permissions, table, .. } = self;
        let mut affected = server.alerts.affected_by(table, pin, permissions, &server.streams);

        let visible = views::visible(&server.streams, permissions).unwrap_or_default();
        let all = views::visible(&server.streams, &Permissions::all()).unwrap_or_default();
        // The tables of a view are those at its creation, and a view within it may have been replaced since.
        let is_read = all.iter().any(|view| view.tables.iter().any(|(_, name)| name == table));
        let may_read = |view: &ViewReport| {
            let sql = view.sql.to_lowercase();
            view.tables.iter().any(|(_, name)| name == table)
                || all.iter().any(|inner| sql.contains(&inner.name))
        };
        for view in all.iter().filter(|view| is_read && may_read(view)) {
            if let Some(effect) = self.effect_on_view(&view.name, pin).await {
                let is_visible = visible.iter().any(|other| other.name == view.name);
                let name = if is_visible { view.name.clone() } else { "(hidden)".to_owned() };
                affected.push(AffectedQuery { kind: QueryKind::View, name, effect });
            }
        }
        affected
    }

    /// Fails if a pin would silence a rule. Only this process knows what a rule has read before, so after a restart nothing
    /// would show that.
    pub(super) fn ensure_no_rule_silenced(
        &self,
        pin: &Pin,
        affected: &[AffectedQuery],
    ) -> Result<(), Problem> {
        if !self.server.alerts.is_any_silenced_by(&self.table, pin) {
            return Ok(());
        }
        let rules = affected.iter().filter(|query| query.kind == QueryKind::AlertRule);
        let effects: Vec<_> =
            rules.map(|rule| format!("the alert rule {}: {}", rule.name, rule.effect)).collect();
        Err(Problem::invalid(format!(
            "the pin is refused, because a rule would never fire again: {}",
            effects.join("; ")
        ))
        .hint("edit the rule, reload the configuration, pin again, and reload once more"))
    }

    /// Lets the rules fail at once, instead of at their next interval.
    pub(super) fn evaluate_rules(&self, affected: &[AffectedQuery]) {
        let rules = affected.iter().filter(|query| query.kind == QueryKind::AlertRule);
        self.server.alerts.evaluate(&rules.map(|rule| rule.name.as_str()).collect::<Vec<_>>());
    }

    /// Plans the view, which shows the columns that it reads. One that already fails reads none.
    async fn effect_on_view(&self, view: &str, pin: &Pin) -> Option<String> {
        let server = &self.server;
        let mut tables = QueryTables::new(
            &server.streams,
            &server.catalog,
            self.reloadable.s3.files(),
            Permissions::all(),
        );
        let trace = Arc::clone(tables.trace.insert(Arc::default()));
        let query = Query::plain(format!("EXPLAIN SELECT * FROM \"{view}\""), Format::Cells);
        let mut pieces = server.queries.start(query, tables, server.shutdown_signal());
        loop {
            match pieces.recv().await? {
                Ok(Some(_)) => {}
                Ok(None) => return locked(&trace).columns.effect_of(&self.table, pin),
                Err(error) if matches!(error.cause, QueryErrorKind::Query | QueryErrorKind::NoTable) => {
                    return None;
                }
                Err(_) => {
                    return Some(
                        "the server could not plan it, so check whether it reads the column".to_owned(),
                    );
                }
            }
        }
    }
}
