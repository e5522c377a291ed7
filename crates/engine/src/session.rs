//! The settings, functions and caches that all queries share. Tables and spill files are per query.

use std::sync::{Arc, OnceLock};

use chrono::{DateTime, Utc};
use datafusion::catalog::MemoryCatalogProviderList;
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::MemoryPool;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SessionState, SessionStateBuilder};
use datafusion::optimizer::Analyzer;
use datafusion::prelude::{SessionConfig, SessionContext};
use engine_rows::PageCache;
use query_wire::{ORACLE_VARIABLE, Protocol};

use crate::catalog::PushJoinKeys;
use crate::decorrelate::SettleOuterTypes;
use crate::dialect;
use crate::ipc::ServerLink;
use crate::memory::{MemoryBudget, OperatorPool, ReadAheadMemory};
use crate::optimizer::{self, BaseRules, InputOrder};
use crate::semantics::Semantics;
use crate::spill::SpillFiles;
use crate::table::{RangeCache, RecordLimitPushdown, RecordOrder};

const SETTINGS: [(&str, &str); 10] = [
    ("sql_parser.collect_spans", "true"),
    ("execution.time_zone", "UTC"),
    ("execution.parquet.pushdown_filters", "true"),
    ("execution.parquet.reorder_filters", "true"),
    // `DataFusion`'s defaults for these two sort buffers assume far more memory than the engine process has.
    ("execution.sort_spill_reservation_bytes", "1048576"),
    ("execution.sort_pushdown_buffer_capacity", "16777216"),
    // Up to this size, all threads share one hash table, so that the larger side of a join need not be repartitioned.
    ("optimizer.hash_join_single_partition_threshold", "67108864"),
    ("optimizer.hash_join_single_partition_threshold_rows", "1048576"),
    // It reorders the keys of an aggregate below a join by their names, which need not be unique.
    ("optimizer.top_down_join_key_reordering", "false"),
    // It gains nothing in the benchmarks.
    ("optimizer.enable_aggregate_dynamic_filter_pushdown", "false"),
];

pub(crate) struct Session {
    config: SessionConfig,
    runtime: Arc<RuntimeEnv>,
    base_rules: BaseRules,
    /// Each of these states is built by the first query that has its semantics.
    duckdb_state: OnceLock<SessionState>,
    postgres_state: OnceLock<SessionState>,
    budget: MemoryBudget,
}

impl Session {
    pub(crate) fn new(budget: MemoryBudget) -> Result<Session> {
        let mut config =
            SessionConfig::new().with_target_partitions(budget.threads).with_batch_size(budget.batch_rows);
        for (name, value) in SETTINGS {
            config.options_mut().set(&format!("datafusion.{name}"), value)?;
        }
        let pages = Arc::new(PageCache::default());
        let pool: Arc<dyn MemoryPool> = Arc::new(OperatorPool::new(budget, Arc::clone(&pages)));
        if std::env::var_os(ORACLE_VARIABLE).is_none() {
            config.set_extension(pages);
        }
        config.set_extension(Arc::new(RangeCache::new(budget.cache_bytes)));
        config.set_extension(Arc::new(ReadAheadMemory::new(budget, Arc::clone(&pool))));
        let runtime = RuntimeEnvBuilder::new()
            .with_memory_pool(pool)
            .with_metadata_cache_limit(budget.cache_bytes)
            .with_disk_manager_builder(DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled))
            .build_arc()?;
        runtime.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
        Ok(Session {
            config,
            runtime,
            base_rules: BaseRules::new()?,
            duckdb_state: OnceLock::new(),
            postgres_state: OnceLock::new(),
            budget,
        })
    }

    /// Returns the session that a query's configuration belongs to.
    pub(crate) fn of(config: &SessionConfig) -> Result<Arc<Session>> {
        config.get_extension().ok_or_else(|| internal_datafusion_err!("a query has no session"))
    }

    /// Returns `None` if scans and aggregates are left to `DataFusion`.
    fn pages(&self) -> Option<Arc<PageCache>> {
        self.config.get_extension()
    }

    fn state(&self, semantics: Semantics) -> &SessionState {
        let state = match semantics {
            Semantics::DuckDb => &self.duckdb_state,
            Semantics::Postgres => &self.postgres_state,
        };
        state.get_or_init(|| self.build_state(semantics))
    }

    fn build_state(&self, semantics: Semantics) -> SessionState {
        let builder = SessionStateBuilder::new()
            .with_config(self.config.clone())
            .with_runtime_env(Arc::clone(&self.runtime))
            .with_default_features();
        let mut rules = Analyzer::new().rules;
        rules.insert(0, Arc::new(InputOrder));
        rules.insert(rules.len() - 1, Arc::new(SettleOuterTypes));
        let builder =
            optimizer::with_rules(builder, self.base_rules.clone(), self.budget.mode, self.pages().is_some())
                .with_analyzer_rules(rules)
                .with_optimizer_rule(Arc::new(RecordLimitPushdown))
                .with_optimizer_rule(Arc::new(RecordOrder))
                .with_optimizer_rule(Arc::new(PushJoinKeys));
        dialect::register(builder, semantics).build()
    }

    pub(crate) fn function_names(&self, protocol: &Protocol) -> Vec<&str> {
        let state = self.state(Semantics::for_protocol(protocol));
        let registered = state
            .scalar_functions()
            .keys()
            .chain(state.aggregate_functions().keys())
            .chain(state.window_functions().keys());
        registered.map(String::as_str).chain(dialect::macro_names().map(|name| -> &str { name })).collect()
    }

    /// Returns a context with an empty catalog, so that a query never sees the tables of an earlier client.
    pub(crate) fn context(
        self: &Arc<Session>,
        protocol: &Protocol,
        link: &ServerLink,
    ) -> Result<SessionContext> {
        if let Some(pages) = self.pages() {
            pages.start_query(self.budget.page_bytes);
        }

        let shared = self.state(Semantics::for_protocol(protocol));
        let mut config = shared.config().clone();
        if let Protocol::Postgres(request) = protocol {
            config.options_mut().execution.time_zone = Some(request.session.time_zone.parse()?);
            config.set_extension(Arc::new(request.session.clone()));
        }
        let mut runtime = Arc::clone(&self.runtime);
        if self.budget.mode.spills() {
            let disk = DiskManagerBuilder::default()
                .with_temp_file_factory(Arc::new(SpillFiles::new(link)))
                .with_max_spill_merge_fan_in(self.budget.merge_fan_in);
            Arc::make_mut(&mut runtime).disk_manager = Arc::new(disk.build()?);
        }
        let context = self.context_with(shared, config, runtime);
        context.state_ref().write().mark_start_execution();
        if let Protocol::Http { now_micros: Some(micros), .. } = protocol {
            let now = DateTime::from_timestamp_micros(*micros);
            context.state_ref().write().execution_props_mut().query_execution_start_time = now;
        }
        Ok(context)
    }

    /// Returns a context for a view. It has the dialect of HTTP and the time zone UTC, whoever reads it, and the clock
    /// of its query.
    pub(crate) fn view_context(self: &Arc<Session>, query_start: Option<DateTime<Utc>>) -> SessionContext {
        let shared = self.state(Semantics::DuckDb);
        let context = self.context_with(shared, shared.config().clone(), Arc::clone(&self.runtime));
        let state = context.state_ref();
        let mut state = state.write();
        state.mark_start_execution();
        state.execution_props_mut().query_execution_start_time = query_start;
        context
    }

    fn context_with(
        self: &Arc<Session>,
        shared: &SessionState,
        config: SessionConfig,
        runtime: Arc<RuntimeEnv>,
    ) -> SessionContext {
        let config = config.with_create_default_catalog_and_schema(true).with_extension(Arc::clone(self));
        let builder = SessionStateBuilder::new_from_existing(shared.clone())
            .with_config(config)
            .with_runtime_env(runtime);
        SessionContext::new_with_state(
            builder.with_catalog_list(Arc::new(MemoryCatalogProviderList::new())).build(),
        )
    }
}

/// Returns the state of a query. `SessionContext::state` would read the clock again.
pub(crate) fn state_of(context: &SessionContext) -> SessionState {
    context.state_ref().read().clone()
}
