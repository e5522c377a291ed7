//! Traversal of the syntax tree.
//!
//! sqlparser instantiates its whole traversal for each visitor type, which would dominate this crate's compile time.
//! So every pass implements [`Visitor`], and [`Adapter`] is the only visitor that sqlparser sees.

use std::ops::ControlFlow;

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{Expr, Query, Select, TableFactor, VisitMut, VisitorMut};

/// A pass over the syntax tree. The first error stops it.
pub(super) trait Visitor {
    fn enter_query(&mut self, _: &mut Query) -> Result<()> {
        Ok(())
    }

    fn leave_query(&mut self, _: &mut Query) -> Result<()> {
        Ok(())
    }

    fn enter_select(&mut self, _: &mut Select) -> Result<()> {
        Ok(())
    }

    fn enter_table(&mut self, _: &mut TableFactor) -> Result<()> {
        Ok(())
    }

    fn enter_expr(&mut self, _: &mut Expr) -> Result<()> {
        Ok(())
    }

    fn leave_expr(&mut self, _: &mut Expr) -> Result<()> {
        Ok(())
    }
}

pub(super) fn walk(node: &mut impl VisitMut, visitor: &mut dyn Visitor) -> Result<()> {
    match node.visit(&mut Adapter(visitor)) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(*error),
    }
}

/// Calls `rewrite` on each expression, children first, also in subqueries.
pub(super) fn rewrite_exprs(
    node: &mut impl VisitMut,
    rewrite: impl FnMut(&mut Expr) -> Result<()>,
) -> Result<()> {
    walk(node, &mut Rewriter(rewrite))
}

/// Replaces expressions outside of subqueries, which have their own scope.
///
/// `replacement` gets each expression, and whether it is inside a function call.
pub(super) fn replace_exprs(node: &mut impl VisitMut, replacement: impl Fn(&Expr, bool) -> Option<Expr>) {
    let _infallible = walk(node, &mut Replacer { replacement, query_depth: 0, call_depth: 0 });
}

struct Rewriter<F>(F);

impl<F: FnMut(&mut Expr) -> Result<()>> Visitor for Rewriter<F> {
    fn leave_expr(&mut self, expr: &mut Expr) -> Result<()> {
        self.0(expr)
    }
}

struct Replacer<F> {
    replacement: F,
    query_depth: u32,
    call_depth: u32,
}

impl<F: Fn(&Expr, bool) -> Option<Expr>> Visitor for Replacer<F> {
    fn enter_query(&mut self, _: &mut Query) -> Result<()> {
        self.query_depth += 1;
        Ok(())
    }

    fn leave_query(&mut self, _: &mut Query) -> Result<()> {
        self.query_depth -= 1;
        Ok(())
    }

    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        self.call_depth += u32::from(matches!(expr, Expr::Function(_)));
        Ok(())
    }

    fn leave_expr(&mut self, expr: &mut Expr) -> Result<()> {
        self.call_depth -= u32::from(matches!(expr, Expr::Function(_)));
        if self.query_depth == 0
            && let Some(replacement) = (self.replacement)(expr, self.call_depth > 0)
        {
            *expr = replacement;
        }
        Ok(())
    }
}

struct Adapter<'v>(&'v mut dyn Visitor);

/// Whether a traversal continues, or stops with an error. The error is boxed to keep the stack frames of the recursion
/// small.
type Flow = ControlFlow<Box<DataFusionError>>;

fn flow(result: Result<()>) -> Flow {
    match result {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => ControlFlow::Break(Box::new(error)),
    }
}

impl VisitorMut for Adapter<'_> {
    type Break = Box<DataFusionError>;

    fn pre_visit_query(&mut self, query: &mut Query) -> Flow {
        flow(self.0.enter_query(query))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> Flow {
        flow(self.0.leave_query(query))
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> Flow {
        flow(self.0.enter_select(select))
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> Flow {
        flow(self.0.enter_table(factor))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        flow(self.0.enter_expr(expr))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> Flow {
        flow(self.0.leave_expr(expr))
    }
}
