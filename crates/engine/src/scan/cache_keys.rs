//! The keys of cached partial aggregates.
//!
//! The aggregates of some row groups are a pure function of their file, of the plan's expressions and types, of the
//! dialect and of the time zone. A key is a digest of all these. If the bounds of the row groups decide a comparison with
//! a constant, the key has that outcome instead of the constant. So a moving time range finds the entries of the row groups
//! that it contains.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Operator, Volatility};
use datafusion::parquet::file::metadata::ParquetMetaData;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal,
    NegativeExpr, NotExpr, TryCastExpr,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

use crate::scan::footer_bounds::matching_groups;
use crate::table::{BoundsFilter, Leaf};

type Expr = Arc<dyn PhysicalExpr>;

/// A plan with more nodes in its expressions is not cached, because its digest would take long.
const NODES_MAX: usize = 2000;

/// The digest of a part of a plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct PlanDigest {
    hasher: blake3::Hasher,
    nodes: usize,
}

impl PlanDigest {
    pub(crate) fn add(&mut self, value: &impl Hash) {
        value.hash(self);
    }

    /// Returns `None` if the expression's result may depend on more than its row and the time zone.
    pub(crate) fn add_expr(&mut self, expr: &Expr, schema: &Schema) -> Option<()> {
        let recursion = expr.apply(|node| {
            self.nodes += 1;
            if self.nodes > NODES_MAX || !is_pure(node) {
                return Ok(TreeNodeRecursion::Stop);
            }
            self.add(&node.data_type(schema)?);
            Ok(TreeNodeRecursion::Continue)
        });
        if recursion.ok()? == TreeNodeRecursion::Stop {
            return None;
        }
        // `Hash` may leave out a field, and `Display` does not escape strings, so each makes up for the other.
        self.add(expr);
        self.add(&expr.to_string());
        Some(())
    }
}

impl Hasher for PlanDigest {
    fn write(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
    }

    fn finish(&self) -> u64 {
        self.hasher.finalize().as_bytes().first_chunk().copied().map_or(0, u64::from_le_bytes)
    }
}

fn is_pure(node: &Expr) -> bool {
    if let Some(call) = node.downcast_ref::<ScalarFunctionExpr>() {
        return call.fun().signature().volatility == Volatility::Immutable;
    }
    node.is::<Column>()
        || node.is::<Literal>()
        || node.is::<BinaryExpr>()
        || node.is::<LikeExpr>()
        || node.is::<InListExpr>()
        || node.is::<CaseExpr>()
        || node.is::<CastExpr>()
        || node.is::<TryCastExpr>()
        || node.is::<NotExpr>()
        || node.is::<NegativeExpr>()
        || node.is::<IsNullExpr>()
        || node.is::<IsNotNullExpr>()
}

/// Makes the keys of one aggregate.
#[derive(Debug)]
pub(crate) struct CacheKeys {
    /// Everything but the predicate's comparisons with constants.
    plan: PlanDigest,
    comparisons: Vec<Comparison>,
}

/// A comparison of a leaf with a constant. It is NULL exactly where the leaf is.
#[derive(Debug)]
struct Comparison {
    constant: ScalarValue,
    may_be_true: BoundsFilter,
    may_be_false: BoundsFilter,
}

/// Makes the keys for one file.
pub(super) struct FileKeys<'k> {
    keys: &'k CacheKeys,
    /// For each comparison, the row groups in which it may be true, and those in which it may be false.
    outcomes: Vec<[Vec<bool>; 2]>,
}

impl CacheKeys {
    pub(super) fn new(plan: PlanDigest, predicate: Option<&Expr>, schema: &Schema) -> Option<CacheKeys> {
        let mut keys = CacheKeys { plan, comparisons: Vec::new() };
        let mut pending = Vec::from_iter(predicate);
        while let Some(condition) = pending.pop() {
            let binary = condition.downcast_ref::<BinaryExpr>();
            if let Some(binary) = binary.filter(|it| matches!(it.op(), Operator::And | Operator::Or)) {
                keys.plan.add(&("connective", binary.op()));
                pending.extend([binary.right(), binary.left()]);
            } else if let Some(binary) = binary
                && let Some(comparison) = Comparison::of(binary, schema)
            {
                keys.plan.add(&("comparison", binary.op()));
                keys.plan.add_expr(binary.left(), schema)?;
                keys.comparisons.push(comparison);
            } else {
                keys.plan.add(&"other");
                keys.plan.add_expr(condition, schema)?;
            }
        }
        Some(keys)
    }

    pub(super) fn for_file(&self, footer: &ParquetMetaData) -> FileKeys<'_> {
        let outcomes =
            |it: &Comparison| [&it.may_be_true, &it.may_be_false].map(|it| matching_groups(it, footer));
        FileKeys { keys: self, outcomes: self.comparisons.iter().map(outcomes).collect() }
    }
}

impl FileKeys<'_> {
    pub(super) fn digest(&self, groups: &[usize]) -> String {
        let mut digest = self.keys.plan.clone();
        digest.add(&groups);
        let occurs = |in_group: &Vec<bool>| groups.iter().any(|group| in_group.get(*group) != Some(&false));
        for (comparison, outcomes) in self.keys.comparisons.iter().zip(&self.outcomes) {
            let possible = outcomes.each_ref().map(occurs);
            digest.add(&possible);
            if possible == [true, true] {
                digest.add(&(&comparison.constant, comparison.constant.data_type()));
            }
        }
        digest.hasher.finalize().to_string()
    }
}

impl Comparison {
    fn of(binary: &BinaryExpr, schema: &Schema) -> Option<Comparison> {
        let constant = binary.right().downcast_ref::<Literal>()?.value().clone();
        let data_type = Leaf::of(binary.left(), schema)?.data_type;
        let is_range = matches!(binary.op(), Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq);
        let is_ordered = matches!(data_type, DataType::Int64 | DataType::Date32 | DataType::Timestamp(..));
        if !is_range || !is_ordered || constant.is_null() {
            return None;
        }
        let filter = |operator| {
            let condition = BinaryExpr::new(Arc::clone(binary.left()), operator, Arc::clone(binary.right()));
            BoundsFilter::new(&(Arc::new(condition) as Expr), schema)
        };
        Some(Comparison {
            constant,
            may_be_true: filter(*binary.op())?,
            may_be_false: filter(binary.op().negate()?)?,
        })
    }
}
