//! The settings, functions and caches that all queries share. Tables and the object store are registered per query.

use std::sync::Arc;

use datafusion::catalog::MemoryCatalogProviderList;
use datafusion::error::Result;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SessionState, SessionStateBuilder, SessionStateDefaults};
use datafusion::optimizer::Analyzer;
use datafusion::prelude::{SessionConfig, SessionContext};

use crate::dialect;
use crate::ipc::ServerLink;
use crate::table::{RangeCache, RecordLimitPushdown, STORE_URL, ServerStore};

const SETTINGS: [(&str, &str); 8] = [
    // The `dialect` module has already resolved the case of each identifier, so `DataFusion` must not lowercase it.
    ("sql_parser.enable_ident_normalization", "false"),
    ("sql_parser.collect_spans", "true"),
    ("sql_parser.default_null_ordering", "nulls_last"),
    ("execution.time_zone", "UTC"),
    ("execution.parquet.pushdown_filters", "true"),
    ("execution.parquet.reorder_filters", "true"),
    // `DataFusion`'s defaults for these two sort buffers assume far more memory than the engine process has.
    ("execution.sort_spill_reservation_bytes", "1048576"),
    ("execution.sort_pushdown_buffer_capacity", "16777216"),
];

pub(crate) struct Session {
    state: SessionState,
    cache: Arc<RangeCache>,
}

impl Session {
    pub(crate) fn new(memory: u64, threads: usize) -> Result<Session> {
        let memory = usize::try_from(memory).unwrap_or(usize::MAX);
        let mut config = SessionConfig::new().with_target_partitions(threads);
        for (name, value) in SETTINGS {
            config.options_mut().set(&format!("datafusion.{name}"), value)?;
        }
        // The memory pool tracks only sorts, joins and aggregates. It fails those with a clean error before the process
        // reaches the kernel's limit.
        let runtime = RuntimeEnvBuilder::new()
            .with_memory_limit(memory, 0.75)
            .with_metadata_cache_limit(memory / 16)
            .with_disk_manager_builder(DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled))
            .build_arc()?;
        runtime.deregister_object_store(ObjectStoreUrl::local_filesystem().as_ref())?;
        let planners = [vec![dialect::planner()], SessionStateDefaults::default_expr_planners()].concat();
        let mut builder =
            SessionStateBuilder::new().with_config(config).with_runtime_env(runtime).with_default_features();
        builder.scalar_functions().get_or_insert_default().extend(dialect::functions());
        let mut rules = Analyzer::new().rules;
        rules.insert(0, Arc::new(dialect::DialectRule));
        let state = builder
            .with_analyzer_rules(rules)
            .with_expr_planners(planners)
            .with_optimizer_rule(Arc::new(RecordLimitPushdown))
            .build();
        Ok(Session { state, cache: Arc::new(RangeCache::new(memory / 16)) })
    }

    pub(crate) fn function_names(&self) -> Vec<&str> {
        let registered = self
            .state
            .scalar_functions()
            .keys()
            .chain(self.state.aggregate_functions().keys())
            .chain(self.state.window_functions().keys());
        registered.map(String::as_str).chain(dialect::macro_names().map(|name| -> &str { name })).collect()
    }

    /// Returns a context with an empty catalog, so that a query never sees the tables of an earlier client.
    pub(crate) fn context(&self, link: &ServerLink) -> Result<SessionContext> {
        let config = self.state.config().clone().with_create_default_catalog_and_schema(true);
        let builder = SessionStateBuilder::new_from_existing(self.state.clone()).with_config(config);
        let state = builder.with_catalog_list(Arc::new(MemoryCatalogProviderList::new())).build();
        let url = ObjectStoreUrl::parse(STORE_URL)?;
        state.runtime_env().register_object_store(
            url.as_ref(),
            Arc::new(ServerStore { link: link.clone(), cache: Arc::clone(&self.cache) }),
        );
        Ok(SessionContext::new_with_state(state))
    }
}
