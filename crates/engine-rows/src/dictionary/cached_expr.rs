//! Evaluates an expression of one string column once for each distinct value.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt16Array};
use datafusion::arrow::compute::{concat, take};
use datafusion::arrow::datatypes::{DataType, FieldRef, Schema, SchemaRef};
use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::functions::core::getfield::GetFieldFunc;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CaseExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal,
    NegativeExpr, NotExpr, TryCastExpr,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};

use crate::dictionary::{BYTES_MAX, Dictionary, Encoded};
use crate::types::is_string;

type Expr = Arc<dyn PhysicalExpr>;

/// The most cached expressions of one operator. Each can take about 3 MiB in each thread, which no memory pool counts.
const CACHES_MAX: usize = 8;

/// A cache has paid if it has served this many rows for each of its values before it was full.
const ROWS_PER_VALUE_MIN: usize = 4;

/// After a cache that has not paid, this many times its rows are evaluated without one.
const BACKOFF_FACTOR: usize = 256;

/// The name by which a cached function refers to its input.
const INPUT: &str = "input";

/// Adds caches to the expressions of one operator.
#[derive(Debug)]
pub struct ExprCacher {
    schema: SchemaRef,
    caches: usize,
}

impl ExprCacher {
    /// Takes the schema of the operator's input.
    pub fn new(schema: SchemaRef) -> ExprCacher {
        ExprCacher { schema, caches: 0 }
    }

    /// Returns whether any expression has got a cache.
    pub fn has_rewritten(&self) -> bool {
        self.caches > 0
    }

    /// Caches the largest parts of `expr` that are costly and depend only on one string column or struct field.
    pub fn rewrite(&mut self, expr: &Expr) -> Result<Expr> {
        let rewritten = Arc::clone(expr).transform_down(|node| {
            if self.caches == CACHES_MAX || !is_deterministic(&node) {
                return Ok(Transformed::new(node, false, TreeNodeRecursion::Jump));
            }
            // A scan splits its predicate at each `AND`.
            if operator(&node) == Some(Operator::And) {
                return Ok(Transformed::no(node));
            }
            let Some(cached) = CachedExpr::try_new(&node, &self.schema)? else {
                return Ok(Transformed::no(node));
            };
            self.caches += 1;
            Ok(Transformed::new(Arc::new(cached) as Expr, true, TreeNodeRecursion::Jump))
        })?;
        Ok(rewritten.data)
    }
}

fn operator(expr: &Expr) -> Option<Operator> {
    expr.downcast_ref::<BinaryExpr>().map(|binary| *binary.op())
}

/// Returns whether the node's result in a row is known to depend only on those of its children.
fn is_deterministic(node: &Expr) -> bool {
    node.is::<Literal>()
        || node.is::<BinaryExpr>()
        || (node.is::<ScalarFunctionExpr>() && !node.is_volatile_node())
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

/// Returns whether the node costs more than finding the id of an input of this type.
fn is_costly(node: &Expr, input_type: &DataType) -> bool {
    use Operator::{Or, RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    if node.is::<InListExpr>() || operator(node) == Some(Or) {
        return *input_type == DataType::Utf8View;
    }
    (node.is::<ScalarFunctionExpr>() && !is_column_or_field(node))
        || node.is::<LikeExpr>()
        || node.is::<CaseExpr>()
        || node.is::<TryCastExpr>()
        || node.downcast_ref::<CastExpr>().is_some_and(|cast| !is_string(cast.cast_type()))
        || matches!(operator(node), Some(RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch))
}

fn is_column_or_field(expr: &Expr) -> bool {
    let call = ScalarFunctionExpr::try_downcast_func::<GetFieldFunc>(expr.as_ref());
    match call.and_then(|call| call.args().split_first()) {
        Some((parent, names)) => is_column_or_field(parent) && names.iter().all(|name| name.is::<Literal>()),
        None => expr.is::<Column>(),
    }
}

/// Returns the column or struct field on which the expression depends, if it depends on nothing else.
fn only_input(expr: &Expr) -> Result<Option<&Expr>> {
    let mut input = None;
    let recursion = expr.apply(|node| {
        Ok(if is_column_or_field(node) {
            if *input.get_or_insert(node) == node { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Stop }
        } else if is_deterministic(node) {
            TreeNodeRecursion::Continue
        } else {
            TreeNodeRecursion::Stop
        })
    })?;
    Ok(input.filter(|_| recursion != TreeNodeRecursion::Stop))
}

fn replace_input(expr: &Expr, input: &Expr) -> Result<Expr> {
    let replaced = Arc::clone(expr).transform_down(|node| {
        Ok(if is_column_or_field(&node) {
            Transformed::new(Arc::clone(input), true, TreeNodeRecursion::Jump)
        } else {
            Transformed::no(node)
        })
    })?;
    Ok(replaced.data)
}

/// Its only child is its input, so a scan can adapt that to each file and still share the caches.
struct CachedExpr {
    input: Expr,
    function: Arc<Function>,
}

struct Function {
    /// Refers to the only column of `schema`.
    body: Expr,
    schema: SchemaRef,
    return_field: FieldRef,
    /// The caches that no thread is using.
    idle: Mutex<Vec<Cache>>,
}

#[derive(Default)]
struct Cache {
    dictionary: Dictionary,
    /// The function's result for each id.
    results: Option<ArrayRef>,
    rows_served: usize,
    /// How many more rows bypass the cache.
    backoff_rows: usize,
}

impl CachedExpr {
    fn try_new(expr: &Expr, schema: &Schema) -> Result<Option<CachedExpr>> {
        let Some(input) = only_input(expr)? else { return Ok(None) };
        let field = Arc::unwrap_or_clone(input.return_field(schema)?).with_name(INPUT);
        if !matches!(field.data_type(), DataType::Utf8 | DataType::Utf8View)
            || !expr.exists(|node| Ok(is_costly(node, field.data_type())))?
        {
            return Ok(None);
        }
        let return_field = expr.return_field(schema)?;
        if return_field.data_type().is_nested() {
            return Ok(None);
        }
        let function = Function {
            body: replace_input(expr, &(Arc::new(Column::new(INPUT, 0)) as Expr))?,
            schema: Arc::new(Schema::new(vec![field])),
            return_field,
            idle: Mutex::default(),
        };
        Ok(Some(CachedExpr { input: Arc::clone(input), function: Arc::new(function) }))
    }

    fn original(&self) -> Result<Expr> {
        replace_input(&self.function.body, &self.input)
    }
}

impl Function {
    fn evaluate(&self, values: ArrayRef) -> Result<ArrayRef> {
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), vec![values])?;
        self.body.evaluate(&batch)?.into_array_of_size(batch.num_rows())
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Cache>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    /// Returns `None` if the caller must evaluate the function for all rows. That includes errors, so that a query fails
    /// only where it would without a cache.
    fn evaluate(&mut self, function: &Function, values: &ArrayRef) -> Option<ArrayRef> {
        if self.backoff_rows > 0 {
            self.backoff_rows = self.backoff_rows.saturating_sub(values.len());
            return None;
        }
        let results = self.look_up(function, values);
        if results.is_some() {
            self.rows_served += values.len();
        } else {
            let has_paid = self.rows_served > ROWS_PER_VALUE_MIN * usize::from(self.dictionary.values.count);
            let backoff_rows = if has_paid { 0 } else { BACKOFF_FACTOR * (self.rows_served + values.len()) };
            *self = Cache { backoff_rows, ..Cache::default() };
        }
        results
    }

    fn look_up(&mut self, function: &Function, values: &ArrayRef) -> Option<ArrayRef> {
        let Encoded { ids, new_rows } = self.dictionary.encode(values)?;
        if !new_rows.is_empty() {
            let mut results = function.evaluate(take(values, &new_rows, None).ok()?).ok()?;
            if let Some(known) = &self.results {
                results = concat(&[known.as_ref(), results.as_ref()]).ok()?;
            }
            // The views of a substring would keep the Parquet pages of its input alive.
            if let Some(views) = results.as_string_view_opt() {
                results = Arc::new(views.gc());
            }
            self.results = (results.get_buffer_memory_size() <= BYTES_MAX).then_some(results);
        }
        take(self.results.as_ref()?, &UInt16Array::from(ids), None).ok()
    }
}

impl PhysicalExpr for CachedExpr {
    fn return_field(&self, _: &Schema) -> Result<FieldRef> {
        Ok(Arc::clone(&self.function.return_field))
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let values = self.input.evaluate(batch)?.into_array(batch.num_rows())?;
        let mut cache = self.function.idle().pop().unwrap_or_default();
        let results = cache.evaluate(&self.function, &values);
        self.function.idle().push(cache);
        results.map_or_else(|| self.function.evaluate(values), Ok).map(ColumnarValue::Array)
    }

    fn children(&self) -> Vec<&Expr> {
        vec![&self.input]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Expr>) -> Result<Expr> {
        let input = children.pop().ok_or_else(|| internal_datafusion_err!("a cache needs an input"))?;
        Ok(Arc::new(CachedExpr { input, function: Arc::clone(&self.function) }))
    }

    /// Pruning by statistics and Bloom filters analyzes the snapshot of a predicate.
    fn snapshot(&self) -> Result<Option<Expr>> {
        self.original().map(Some)
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.original().map_err(|_| fmt::Error)?.fmt_sql(f)
    }
}

impl fmt::Display for CachedExpr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cached({})", self.original().map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for CachedExpr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PartialEq for CachedExpr {
    fn eq(&self, other: &CachedExpr) -> bool {
        self.input.eq(&other.input) && self.function.body.eq(&other.function.body)
    }
}

impl Eq for CachedExpr {}

impl Hash for CachedExpr {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.input.hash(state);
        self.function.body.hash(state);
    }
}
