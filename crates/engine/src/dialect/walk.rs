//! Replaces expressions in a part of a query, and leaves its subqueries alone, in which names mean other things.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Query, VisitMut, VisitorMut};

struct Replacing<F> {
    other: F,
    queries: u32,
    calls: u32,
}

/// `other` gets each expression, and whether it stands in the call of a function.
pub(super) fn replace(within: &mut impl VisitMut, other: impl Fn(&Expr, bool) -> Option<Expr>) {
    let _never_breaks = within.visit(&mut Replacing { other, queries: 0, calls: 0 });
}

impl<F: Fn(&Expr, bool) -> Option<Expr>> VisitorMut for Replacing<F> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.queries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.queries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.calls += u32::from(matches!(expr, Expr::Function(_)));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.calls -= u32::from(matches!(expr, Expr::Function(_)));
        if self.queries == 0
            && let Some(other) = (self.other)(expr, self.calls > 0)
        {
            *expr = other;
        }
        ControlFlow::Continue(())
    }
}
