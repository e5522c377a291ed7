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

    fn leave_select(&mut self, _: &mut Select) -> Result<()> {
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

/// Whether [`rewrite_scope`] visits the parts of an expression.
#[derive(PartialEq, Eq)]
pub(super) enum Step {
    Descend,
    Skip,
}

/// Calls `rewrite` on each expression, parents first, but not in subqueries, which have their own scope.
pub(super) fn rewrite_scope(
    node: &mut impl VisitMut,
    rewrite: impl FnMut(&mut Expr) -> Result<Step>,
) -> Result<()> {
    walk(node, &mut ScopeRewriter { rewrite, skipped_depth: 0 })
}

struct Rewriter<F>(F);

impl<F: FnMut(&mut Expr) -> Result<()>> Visitor for Rewriter<F> {
    fn leave_expr(&mut self, expr: &mut Expr) -> Result<()> {
        self.0(expr)
    }
}

struct ScopeRewriter<F> {
    rewrite: F,
    /// How deep the traversal is inside a subquery or a skipped expression.
    skipped_depth: u32,
}

impl<F: FnMut(&mut Expr) -> Result<Step>> Visitor for ScopeRewriter<F> {
    fn enter_query(&mut self, _: &mut Query) -> Result<()> {
        self.skipped_depth += 1;
        Ok(())
    }

    fn leave_query(&mut self, _: &mut Query) -> Result<()> {
        self.skipped_depth -= 1;
        Ok(())
    }

    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        if self.skipped_depth > 0 || (self.rewrite)(expr)? == Step::Skip {
            self.skipped_depth += 1;
        }
        Ok(())
    }

    fn leave_expr(&mut self, _: &mut Expr) -> Result<()> {
        self.skipped_depth = self.skipped_depth.saturating_sub(1);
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

    fn post_visit_select(&mut self, select: &mut Select) -> Flow {
        flow(self.0.leave_select(select))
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
