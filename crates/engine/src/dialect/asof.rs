//! `DuckDB`'s `ASOF [LEFT] JOIN … ON` and `USING`. The parser and `DataFusion` know only a left join with a
//! `MATCH_CONDITION`, so the tokens get a constant one, which says whether the join is a left one.

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, JoinConstraint, JoinOperator, Value};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};
use engine_rows::query_error;

use crate::dialect::shorthands::keyword;
use crate::dialect::syntax::conjunction;
use crate::error::ASOF_HINT;

pub(super) fn with_match_conditions(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let keyword_at = |tokens: &[TokenWithSpan], index: usize| tokens.get(index).map(|it| keyword(&it.token));
    for start in (1..tokens.len()).rev() {
        if keyword_at(&tokens, start) != Some(Keyword::ASOF)
            || keyword_at(&tokens, start - 1) == Some(Keyword::AS)
        {
            continue;
        }
        let (kind_words, is_left) = match [1, 2, 3].map(|ahead| keyword_at(&tokens, start + ahead)) {
            [Some(Keyword::JOIN), ..] => (0, false),
            [Some(Keyword::INNER), Some(Keyword::JOIN), _] => (1, false),
            [Some(Keyword::LEFT), Some(Keyword::JOIN), _] => (1, true),
            [Some(Keyword::LEFT), Some(Keyword::OUTER), Some(Keyword::JOIN)] => (2, true),
            _ => continue,
        };
        let Some((position, clause)) = first_clause(&tokens, start) else { continue };

        if keyword(&clause.token) != Keyword::MATCH_CONDITION {
            let span = clause.span;
            let marker = Token::make_keyword(if is_left { "TRUE" } else { "FALSE" });
            let added = [Token::make_keyword("MATCH_CONDITION"), Token::LParen, marker, Token::RParen];
            tokens.splice(position..position, added.map(|token| TokenWithSpan::new(token, span)));
        } else if !is_left {
            continue;
        }
        tokens.drain(start + 1..=start + kind_words);
    }
    tokens
}

/// Finds the keyword that follows the table of the join at `start`.
fn first_clause(tokens: &[TokenWithSpan], start: usize) -> Option<(usize, &TokenWithSpan)> {
    let mut depth = 0;
    tokens.iter().enumerate().skip(start).find(|(_, next)| {
        depth += i32::from(next.token == Token::LParen) - i32::from(next.token == Token::RParen);
        depth == 0 && matches!(keyword(&next.token), Keyword::ON | Keyword::USING | Keyword::MATCH_CONDITION)
    })
}

/// Returns whether a join has `DuckDB`'s form without `LEFT`, which drops the rows that have no match.
pub(super) fn is_inner(operator: &JoinOperator) -> bool {
    marker(operator) == Some(false)
}

fn marker(operator: &JoinOperator) -> Option<bool> {
    match operator {
        JoinOperator::AsOf { match_condition: Expr::Value(marker), .. } => match marker.value {
            Value::Boolean(is_left) => Some(is_left),
            _ => None,
        },
        _ => None,
    }
}

/// Moves the inequality of `DuckDB`'s form to the match condition, with the operand of the left table first.
///
/// The keys of `USING` must have become equalities. The last of them stands for `>=`.
pub(super) fn move_inequality(
    operator: &mut JoinOperator,
    had_using: bool,
    is_of_right_table: &mut dyn FnMut(&Expr) -> bool,
) -> Result<()> {
    use BinaryOperator::{Gt, GtEq, Lt, LtEq};
    let has_marker = marker(operator).is_some();
    let JoinOperator::AsOf { match_condition, constraint: constraint @ JoinConstraint::On(_) } = operator
    else {
        return Ok(());
    };
    let (true, JoinConstraint::On(on)) = (has_marker, &*constraint) else { return Ok(()) };

    let mut conditions = Vec::new();
    split(on, &mut conditions);
    if had_using && let Some(Expr::BinaryOp { op, .. }) = conditions.last_mut() {
        *op = GtEq;
    }
    let (equalities, others): (Vec<_>, Vec<_>) =
        conditions.into_iter().partition(|it| matches!(it, Expr::BinaryOp { op: BinaryOperator::Eq, .. }));
    let Ok([Expr::BinaryOp { left, op: op @ (Gt | GtEq | Lt | LtEq), right }]) =
        <[Expr; 1]>::try_from(others)
    else {
        return Err(query_error(
            "the ON of an ASOF JOIN takes one comparison with <, <=, > or >=, and equalities",
            ASOF_HINT,
        ));
    };

    *match_condition = if is_of_right_table(&left) {
        let op = match op {
            Gt => Lt,
            GtEq => LtEq,
            Lt => Gt,
            _ => GtEq,
        };
        Expr::BinaryOp { left: right, op, right: left }
    } else {
        Expr::BinaryOp { left, op, right }
    };
    *constraint = conjunction(equalities).map_or(JoinConstraint::None, JoinConstraint::On);
    Ok(())
}

fn split(condition: &Expr, parts: &mut Vec<Expr>) {
    match condition {
        Expr::Nested(inner) => split(inner, parts),
        Expr::BinaryOp { left, op: BinaryOperator::And, right } => {
            split(left, parts);
            split(right, parts);
        }
        other => parts.push(other.clone()),
    }
}
