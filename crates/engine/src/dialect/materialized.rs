//! `AS [NOT] MATERIALIZED`, which the parser knows only with `PostgreSQL`'s own grammar.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{CteAsMaterialized, Query, Statement};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::dialect::shorthands::keyword;
use crate::dialect::walk::{Visitor, walk};

/// The CTEs with `AS MATERIALIZED`, by the positions of their closing parentheses.
pub(super) struct MaterializedCtes(Vec<Span>);

impl MaterializedCtes {
    /// Removes the keywords. `NOT MATERIALIZED` has no effect: a CTE is inlined wherever its reads agree.
    pub(super) fn take_from(tokens: &mut Vec<TokenWithSpan>) -> MaterializedCtes {
        let mut ends = Vec::new();
        for index in (1..tokens.len()).rev() {
            let Some([before, hint, query @ ..]) = tokens.get(index - 1..) else { continue };
            if keyword(&hint.token) != Keyword::MATERIALIZED || !is_query(query) {
                continue;
            }
            match keyword(&before.token) {
                Keyword::AS => {
                    ends.extend(closing_parenthesis(query));
                    tokens.remove(index);
                }
                Keyword::NOT => drop(tokens.drain(index - 1..=index)),
                _ => {}
            }
        }
        MaterializedCtes(ends)
    }

    pub(super) fn mark(mut self, statement: &mut Statement) -> Result<()> {
        if self.0.is_empty() { Ok(()) } else { walk(statement, &mut self) }
    }
}

impl Visitor for MaterializedCtes {
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            if self.0.contains(&cte.closing_paren_token.0.span) {
                cte.materialized = Some(CteAsMaterialized::Materialized);
            }
        }
        Ok(())
    }
}

/// Tells a query from the column names of an alias, as in `t AS materialized (a, b)`.
fn is_query(tokens: &[TokenWithSpan]) -> bool {
    use Keyword::{FROM, SELECT, TABLE, VALUES, WITH};
    matches!(tokens, [open, first, ..] if open.token == Token::LParen
        && (first.token == Token::LParen || matches!(keyword(&first.token), FROM | SELECT | TABLE | VALUES | WITH)))
}

fn closing_parenthesis(tokens: &[TokenWithSpan]) -> Option<Span> {
    let mut depth = 0;
    let closing = tokens.iter().find(|next| {
        depth += i32::from(next.token == Token::LParen) - i32::from(next.token == Token::RParen);
        depth == 0
    });
    closing.map(|token| token.span)
}
