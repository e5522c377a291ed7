//! `SchemaHealth`: what goes wrong with the schemas of a stream's producers. It is only in memory, because a producer
//! retries, and a start tries each pending rewrite again.

use std::sync::Mutex;
use std::time::Duration;

use host::locked;
use sealer::Pin;

use crate::condition::{Condition, ConditionKind};
use crate::metadata::settings::UnknownSchemas;
use crate::stream::NamedStream;

/// How long a refusal is reported. Producers retry far more often.
const REFUSAL_TTL: Duration = Duration::from_mins(1);

/// How long a value that was stored undecoded is reported.
const UNDECODED_TTL: Duration = Duration::from_mins(10);

/// What has kept a Kafka record from getting its columns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SchemaProblem {
    /// The record was refused, because this schema id is unknown.
    Refused(String),
    /// The record was stored undecoded, because its schema id is unknown.
    Unknown,
    /// The record was stored undecoded, because it does not match its schema.
    Mismatch,
}

#[derive(Debug, Default)]
pub(crate) struct SchemaHealth(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    refused: Option<Report>,
    undecoded: Option<Report>,
    /// Why a schema was last refused, whose rewrite cannot run.
    blocked: Option<(Duration, String)>,
    postponed: Option<Postponed>,
    /// No value causes a promotion before this time, because the last one was stopped.
    promotions_from: Duration,
}

#[derive(Debug)]
struct Report {
    at: Duration,
    problem: SchemaProblem,
    cause: String,
}

/// Declared types whose rewrite was stopped. The sealer goes on without them, so that the log does not fill up.
#[derive(Clone, Debug)]
pub(super) struct Postponed {
    pub(super) pins: Vec<Pin>,
    pub(super) reason: String,
    /// The rewrite is not tried again before this time.
    pub(super) until: Duration,
}

impl SchemaHealth {
    pub(super) fn postponed(&self) -> Option<Postponed> {
        locked(&self.0).postponed.clone()
    }

    pub(super) fn is_postponing(&self) -> bool {
        locked(&self.0).postponed.is_some()
    }

    pub(super) fn set_postponed(&self, postponed: Option<Postponed>) {
        locked(&self.0).postponed = postponed;
    }

    pub(super) fn may_promote(&self, now: Duration) -> bool {
        now >= locked(&self.0).promotions_from
    }

    pub(super) fn delay_promotions(&self, until: Duration) {
        locked(&self.0).promotions_from = until;
    }

    pub(super) fn set_blocked(&self, blocked: Option<(Duration, String)>) {
        locked(&self.0).blocked = blocked;
    }
}

impl NamedStream {
    /// Raises a health condition for some time. Does not block.
    pub fn report_schema_problem(&self, problem: SchemaProblem, cause: String) {
        let at = self.state.node.clock.monotonic();
        let mut state = locked(&self.state.schema_health.0);
        let slot = if matches!(problem, SchemaProblem::Refused(_)) {
            &mut state.refused
        } else {
            &mut state.undecoded
        };
        *slot = Some(Report { at, problem, cause });
    }

    /// Returns the schema id that was refused last, if that is still reported. Does not block.
    pub fn refused_schema(&self) -> Option<String> {
        match &locked(&self.state.schema_health.0).refused {
            Some(Report { problem: SchemaProblem::Refused(id), .. }) => Some(id.clone()),
            _ => None,
        }
    }

    /// Ends the report of a refused schema id, which is known now. Does not block.
    pub fn forget_refused_schema(&self) {
        locked(&self.state.schema_health.0).refused = None;
    }

    pub(super) fn schema_conditions(&self) -> Vec<Condition> {
        let name = self.name();
        let now = self.state.node.clock.monotonic();
        let accepts_unknown = self.settings().unknown_schemas == Some(UnknownSchemas::Accept);
        let is_shown = |report: &Report, ttl| {
            now.saturating_sub(report.at) < ttl
                && (!accepts_unknown || report.problem == SchemaProblem::Mismatch)
        };
        let state = locked(&self.state.schema_health.0);

        let mut conditions = Vec::new();
        if let Some(Report { cause, .. }) = state.refused.as_ref().filter(|it| is_shown(it, REFUSAL_TTL)) {
            conditions.push(
                ConditionKind::SchemaUnknown.with_message(format!("records for {name} are refused: {cause}")),
            );
        }
        if let Some(Report { cause, .. }) = state.undecoded.as_ref().filter(|it| is_shown(it, UNDECODED_TTL))
        {
            let message = format!(
                "a record of {name} was stored with an undecoded value or key, whose columns are NULL: {cause}"
            );
            conditions.push(ConditionKind::RecordsUndecoded.with_message(message));
        }

        let blocked = state.blocked.as_ref().filter(|(at, _)| now.saturating_sub(*at) < REFUSAL_TTL);
        if let Some(reason) =
            state.postponed.as_ref().map(|it| &it.reason).or(blocked.map(|(_, reason)| reason))
        {
            let message = format!(
                "producers of {name} wait, because their schema needs a rewrite of the table: {reason}"
            );
            conditions.push(ConditionKind::SchemaBlocked.with_message(message));
        }
        conditions
    }
}
