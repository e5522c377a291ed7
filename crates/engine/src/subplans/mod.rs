//! `Subplan`: an analyzed plan that a query reads like a table, such as a view or a CTE.
//!
//! Two evaluations of one plan can differ, because threads take rows in any order: in the last digit of a sum, in ties,
//! or in the rows of a `LIMIT`. So a plan that is read twice is materialized, unless it only filters, projects and joins.
//!
//! | module | job |
//! |---|---|
//! | `ctes` | decides which CTEs are materialized, and turns those into subplans |
//! | `exact_field` | gives the output of a materialized subplan the schema that its readers expect |
//! | `query_plans` | inlines subplans, and joins the remaining ones into one plan after they are optimized |
//! | `reads` | finds the columns and rows of a subplan that its readers need |

mod ctes;
mod exact_field;
mod query_plans;
mod reads;

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{Field, Fields, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{TableReference, internal_err};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::error::Result;
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, MaterializedCteId, MaterializedCtePlan,
    TableProviderFilterPushDown, TableType,
};
use datafusion::physical_plan::ExecutionPlan;

use crate::plans::{columns, contains, is_volatile, named_like, projected};

pub(crate) use crate::subplans::ctes::{inline_ctes, with_cte_subplans, wrapped_cte_body};
pub(crate) use crate::subplans::query_plans::QueryPlans;

/// The most operators in all copies of a plan. Relations that each read the previous one twice grow exponentially.
const COPIED_OPERATORS_MAX: usize = 1000;

#[derive(Clone, Debug)]
pub(crate) struct Subplan {
    /// A subplan reads only subplans with smaller ids.
    id: MaterializedCteId,
    name: String,
    plan: Arc<LogicalPlan>,
    schema: SchemaRef,
    /// Whether it is materialized however often it is read.
    is_materialized: bool,
}

impl Subplan {
    /// The columns of `plan` must have distinct names.
    pub(crate) fn new(name: &str, plan: LogicalPlan) -> Subplan {
        Subplan {
            id: MaterializedCteId::next(),
            name: name.to_owned(),
            schema: nullable_schema(&plan),
            plan: Arc::new(plan),
            is_materialized: false,
        }
    }

    /// Returns the subplan that a node scans.
    pub(crate) fn of(node: &LogicalPlan) -> Option<Subplan> {
        let LogicalPlan::TableScan(scan) = node else { return None };
        source_as_provider(&scan.source).ok()?.downcast_ref().cloned()
    }

    pub(crate) fn plan(&self) -> &LogicalPlan {
        &self.plan
    }

    /// Returns the same relation with further columns after its own. A query evaluates only its widest form.
    pub(crate) fn widened(&self, plan: LogicalPlan) -> Subplan {
        let added = nullable_schema(&plan);
        let added = added.fields().iter().skip(self.schema.fields().len());
        let fields: Fields = self.schema.fields().iter().chain(added).cloned().collect();
        Subplan { schema: Arc::new(Schema::new(fields)), plan: Arc::new(plan), ..self.clone() }
    }

    /// Hides the metadata of the columns from the query.
    pub(crate) fn without_metadata(self) -> Subplan {
        let plain = |field: &Arc<Field>| Field::new(field.name(), field.data_type().clone(), true);
        let fields: Fields = self.schema.fields().iter().map(plain).collect();
        Subplan { schema: Arc::new(Schema::new(fields)), ..self }
    }

    pub(crate) fn read_as(self, table: TableReference) -> Result<LogicalPlan> {
        LogicalPlanBuilder::scan(table, provider_as_source(Arc::new(self)), None)?.build()
    }
}

/// Optimizing may change the nullability of a column.
fn nullable_schema(plan: &LogicalPlan) -> SchemaRef {
    let fields = plan.schema().fields().iter().map(|field| Field::clone(field).with_nullable(true));
    Arc::new(Schema::new(fields.collect::<Fields>()))
}

#[async_trait]
impl TableProvider for Subplan {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        use TableProviderFilterPushDown::{Inexact, Unsupported};
        Ok(filters
            .iter()
            .map(|filter| if reads::cannot_fail(filter, &self.schema) { Inexact } else { Unsupported })
            .collect())
    }

    async fn scan(
        &self,
        _: &dyn Session,
        _: Option<&[usize]>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        internal_err!("the subplan {} is neither inlined nor materialized", self.name)
    }
}

/// Returns a plan with the columns and rows of an analyzed `plan`. All its copies give the same rows.
pub(crate) fn repeatable(name: &str, plan: LogicalPlan) -> Result<LogicalPlan> {
    read_with_own_columns(name, plan, false)
}

/// Like [`repeatable`], for a plan that only the optimizer will copy.
pub(crate) fn repeatable_in_optimizer(name: &str, plan: LogicalPlan) -> Result<LogicalPlan> {
    read_with_own_columns(name, plan, true)
}

fn read_with_own_columns(name: &str, plan: LogicalPlan, is_materialized: bool) -> Result<LogicalPlan> {
    if !needs_materializing(&plan, 2)? || changes_with_iteration(&plan)? {
        return Ok(plan);
    }

    let schema = Arc::clone(plan.schema());
    let numbered = schema
        .iter()
        .enumerate()
        .map(|(index, (table, field))| Expr::from((table, field)).alias(format!("{}#{index}", field.name())));
    let subplan = Subplan { is_materialized, ..Subplan::new(name, projected(plan, numbered.collect())?) };
    let rows = subplan.read_as(TableReference::bare(name))?;
    let outputs = named_like(columns(rows.schema()), &schema);
    projected(rows, outputs)
}

/// Returns whether a plan reads the rows of the previous iteration of a recursive CTE around it.
pub(crate) fn changes_with_iteration(plan: &LogicalPlan) -> Result<bool> {
    let mut own_ctes = Vec::new();
    let recursion = plan.apply_with_subqueries(|node| {
        let is_outside = match node {
            LogicalPlan::RecursiveQuery(query) => {
                own_ctes.push(query.name.clone());
                false
            }
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(cte)) => {
                own_ctes.push(cte.name.clone());
                false
            }
            LogicalPlan::TableScan(scan) => source_as_provider(&scan.source).is_ok_and(|table| {
                table
                    .downcast_ref::<CteWorkTable>()
                    .is_some_and(|it| !own_ctes.iter().any(|own| own == it.name()))
            }),
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => {
                scan.name.starts_with(ITERATION_ROWS) && !own_ctes.contains(&scan.name)
            }
            _ => false,
        };
        Ok(if is_outside { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(recursion == TreeNodeRecursion::Stop)
}

/// Begins the name of a CTE that is materialized anew in each iteration of a recursive one.
pub(crate) const ITERATION_ROWS: &str = "#iteration";

/// Returns whether a plan must be materialized if it is read so many times.
pub(crate) fn needs_materializing(plan: &LogicalPlan, reads: usize) -> Result<bool> {
    use LogicalPlan as Node;
    if reads < 2 {
        return Ok(false);
    }

    let mut operators = 0_usize;
    plan.apply_with_subqueries(|_| {
        operators += 1;
        Ok(TreeNodeRecursion::Continue)
    })?;
    let can_vary = |node: &LogicalPlan| {
        Ok(!matches!(
            node,
            Node::EmptyRelation(_)
                | Node::Filter(_)
                | Node::Join(_)
                | Node::MaterializedCte(MaterializedCtePlan::Scan(_))
                | Node::Projection(_)
                | Node::Subquery(_)
                | Node::SubqueryAlias(_)
                | Node::TableScan(_)
                | Node::Union(_)
                | Node::Unnest(_)
                | Node::Values(_)
        ))
    };
    Ok(operators.saturating_mul(reads) > COPIED_OPERATORS_MAX
        || contains(plan, &can_vary)?
        || is_volatile(plan)?)
}

/// Calls `visit` with each node, and again with those that a recursive CTE evaluates repeatedly.
fn visit_evaluations(plan: &LogicalPlan, visit: &mut dyn FnMut(&LogicalPlan)) -> Result<()> {
    plan.apply_with_subqueries(|node| {
        visit(node);
        if let LogicalPlan::RecursiveQuery(query) = node {
            query.recursive_term.apply_with_subqueries(|repeated| {
                visit(repeated);
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}
