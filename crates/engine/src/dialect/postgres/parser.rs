//! The grammar of the port: `PostgreSQL`'s tokens and precedence, and the forms of Loghold that do not conflict with them.

use std::any::TypeId;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, LimitClause, Query, Select, Statement, TypedString, UnaryOperator,
};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::{Keyword, RESERVED_FOR_COLUMN_ALIAS, RESERVED_FOR_TABLE_ALIAS};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use crate::dialect::parser::{LogholdDialect, loghold_syntax, parse_statement, with_syntax};
use crate::dialect::postgres::names::name_outputs;
use crate::dialect::postgres::types::canonicalize;
use crate::dialect::shorthands::keyword;
use crate::dialect::syntax::number;
use crate::dialect::walk::{Visitor, walk};
use crate::error::{rejected, unsupported};

/// The collations that compare bytes, as the engine does.
const COLLATIONS: [&str; 6] = ["default", "C", "POSIX", "ucs_basic", "C.UTF-8", "C.utf8"];

/// The keywords of other dialects that `PostgreSQL` allows as names.
const UNRESERVED: [Keyword; 12] = [
    Keyword::CLUSTER,
    Keyword::DISTRIBUTE,
    Keyword::DIV,
    Keyword::GLOB,
    Keyword::MATCH,
    Keyword::MEMBER,
    Keyword::MINUS,
    Keyword::OPERATOR,
    Keyword::SAMPLE,
    Keyword::SORT,
    Keyword::TOP,
    Keyword::XOR,
];

/// The keywords that the parser needs elsewhere, and that `PostgreSQL` allows as an alias without `AS`.
const BARE_ALIASES: [Keyword; 11] = [
    Keyword::CONNECT,
    Keyword::EXCLUDE,
    Keyword::EXPLAIN,
    Keyword::FORMAT,
    Keyword::GLOBAL,
    Keyword::OPEN,
    Keyword::OUTPUT,
    Keyword::PARTITION,
    Keyword::SETTINGS,
    Keyword::START,
    Keyword::VIEW,
];

/// The names of types that are also frequent names of columns.
const TYPES_AND_COLUMNS: [Keyword; 8] = [
    Keyword::BYTES,
    Keyword::DATE,
    Keyword::DATETIME,
    Keyword::JSON,
    Keyword::TEXT,
    Keyword::TIME,
    Keyword::TIMESTAMP,
    Keyword::UUID,
];

/// The dialect for the tokenizer. Unlike `PostgreSqlDialect`, it has no custom operators, so `x>-1` has three tokens.
#[derive(Debug)]
struct Tokens;

impl Dialect for Tokens {
    fn dialect(&self) -> TypeId {
        TypeId::of::<PostgreSqlDialect>()
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        PostgreSqlDialect {}.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        PostgreSqlDialect {}.is_identifier_part(ch)
    }

    // The tokenizer knows `?`, `?|` and `?&` only together with the geometric operators.
    with_syntax! {
        supports_geometric_types
        supports_nested_comments
        supports_numeric_literal_underscores
        supports_string_escape_constant
        supports_unicode_string_literal
    }
}

/// The dialect for the parser.
#[derive(Debug)]
struct Grammar;

impl Dialect for Grammar {
    fn dialect(&self) -> TypeId {
        LogholdDialect.dialect()
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        Tokens.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        Tokens.is_identifier_part(ch)
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        PostgreSqlDialect {}.prec_value(precedence)
    }

    fn is_column_alias(&self, word: &Keyword, _: &mut Parser<'_>) -> bool {
        BARE_ALIASES.contains(word)
            || matches!(word, Keyword::END | Keyword::VALUES)
            || !RESERVED_FOR_COLUMN_ALIAS.contains(word)
    }

    fn is_table_alias(&self, word: &Keyword, _: &mut Parser<'_>) -> bool {
        BARE_ALIASES.contains(word) || !RESERVED_FOR_TABLE_ALIAS.contains(word)
    }

    fn get_next_precedence(&self, parser: &Parser<'_>) -> Option<Result<u8, ParserError>> {
        match &parser.peek_token_ref().token {
            Token::Tilde
            | Token::TildeAsterisk
            | Token::ExclamationMarkTilde
            | Token::ExclamationMarkTildeAsterisk
            | Token::DoubleTilde
            | Token::DoubleTildeAsterisk
            | Token::ExclamationMarkDoubleTilde
            | Token::ExclamationMarkDoubleTildeAsterisk => Some(Ok(self.prec_value(Precedence::PgOther))),
            Token::Word(word) if word.keyword == Keyword::OPERATOR => {
                Some(Ok(self.prec_value(Precedence::PgOther)))
            }
            _ => PostgreSqlDialect {}.get_next_precedence(parser),
        }
    }

    fn parse_prefix(&self, parser: &mut Parser<'_>) -> Option<Result<Expr, ParserError>> {
        let (op, precedence) = match [0, 1].map(|ahead| &parser.peek_nth_token_ref(ahead).token) {
            [Token::Minus, _] => (UnaryOperator::Minus, Precedence::AtTz),
            [Token::Tilde, _] => (UnaryOperator::BitwiseNot, Precedence::PgOther),
            [Token::AtSign, _] => (UnaryOperator::PGAbs, Precedence::PgOther),
            [Token::PGSquareRoot, _] => (UnaryOperator::PGSquareRoot, Precedence::PgOther),
            [Token::PGCubeRoot, _] => (UnaryOperator::PGCubeRoot, Precedence::PgOther),
            // The parser would read `time "Time"` as a literal of type `time`.
            [column, Token::Word(alias)]
                if alias.quote_style.is_some() && TYPES_AND_COLUMNS.contains(&keyword(column)) =>
            {
                return Some(parser.parse_identifier().map(Expr::Identifier));
            }
            _ => return LogholdDialect.parse_prefix(parser),
        };
        parser.advance_token();
        let operand = parser.parse_subexpr(self.prec_value(precedence));
        Some(operand.map(|operand| Expr::UnaryOp { op, expr: Box::new(operand) }))
    }

    fn parse_infix(
        &self,
        parser: &mut Parser<'_>,
        left: &Expr,
        precedence: u8,
    ) -> Option<Result<Expr, ParserError>> {
        // The keyword only gives the operator after it its precedence.
        let _was_qualified = parser.parse_keyword(Keyword::OPERATOR);
        let op = match parser.peek_token_ref().token {
            Token::Sharp => BinaryOperator::PGBitwiseXor,
            Token::Overlap => BinaryOperator::PGOverlap,
            Token::CaretAt => BinaryOperator::PGStartsWith,
            _ => return LogholdDialect.parse_infix(parser, left, precedence),
        };
        parser.advance_token();
        let right = parser.parse_subexpr(precedence);
        Some(right.map(|right| Expr::BinaryOp { left: Box::new(left.clone()), op, right: Box::new(right) }))
    }

    loghold_syntax!();

    with_syntax! {
        allow_extract_custom
        supports_explain_with_utility_options
        supports_interval_options
    }
}

/// Parses a statement of the port. Each output but a column gets its name, so no later rewrite can change that.
pub(crate) fn parse_postgres(tokens: Vec<TokenWithSpan>) -> Result<Statement> {
    let mut statement = parse_statement(&Grammar, enclose_grouping_keys(tokens))?;
    walk(&mut statement, &mut Normalizer)?;
    Ok(statement)
}

/// Puts a key such as the one of `ROLLUP ((a + 1) * 2)` in parentheses. The parser would take `(a + 1)` for a list of keys.
fn enclose_grouping_keys(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut output = Vec::<TokenWithSpan>::new();
    // For each open bracket that has such keys, the index at which the current one starts.
    let mut starts = Vec::<Option<usize>>::new();
    for next in tokens {
        if matches!(next.token, Token::Comma | Token::RParen)
            && let Some(Some(start)) = starts.last_mut()
        {
            if output.get(*start..).is_some_and(continues_after_parentheses) {
                output.insert(*start, TokenWithSpan::new(Token::LParen, next.span));
                output.push(TokenWithSpan::new(Token::RParen, next.span));
            }
            *start = output.len() + 1;
        }
        match next.token {
            Token::LParen | Token::LBracket => {
                let before = output.last().map(|before| keyword(&before.token));
                let has_keys = matches!(before, Some(Keyword::ROLLUP | Keyword::CUBE | Keyword::SETS));
                starts.push(has_keys.then_some(output.len() + 1));
            }
            Token::RParen | Token::RBracket => _ = starts.pop(),
            _ => {}
        }
        output.push(next);
    }
    output
}

fn continues_after_parentheses(key: &[TokenWithSpan]) -> bool {
    let mut depth = 0;
    let first_outside = key.iter().position(|next| {
        depth += i32::from(next.token == Token::LParen) - i32::from(next.token == Token::RParen);
        depth == 0
    });
    first_outside.is_some_and(|index| index > 0 && index + 1 < key.len())
}

/// Returns the tokens without whitespace. Words without quotes are in lower case, all strings are plain ones, and what
/// cannot change the meaning is removed: a collation, `ONLY`, and `pg_catalog.` before a function or an
/// operator.
pub(crate) fn tokenize_postgres(sql: &str) -> Result<Vec<TokenWithSpan>> {
    let mut tokens = Tokenizer::new(&Tokens, sql).tokenize_with_location().map_err(ParserError::from)?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    tokens.iter_mut().try_for_each(|token| simplify_token(&mut token.token))?;
    let mut output = Vec::<TokenWithSpan>::new();
    for next in tokens {
        output.push(next);
        simplify_tail(&mut output);
    }
    Ok(output)
}

fn simplify_token(token: &mut Token) -> Result<()> {
    match token {
        Token::Word(word) if word.quote_style.is_none() => {
            word.value.make_ascii_lowercase();
            if UNRESERVED.contains(&word.keyword) {
                word.keyword = Keyword::NoKeyword;
            }
        }
        Token::EscapedStringLiteral(text)
        | Token::UnicodeStringLiteral(text)
        | Token::NationalStringLiteral(text) => {
            *token = Token::SingleQuotedString(text.clone());
        }
        Token::DollarQuotedString(text) => *token = Token::SingleQuotedString(text.value.clone()),
        Token::HexStringLiteral(_) | Token::SingleQuotedByteStringLiteral(_) => {
            return Err(unsupported("bit strings and hexadecimal literals are not supported"));
        }
        _ => {}
    }
    Ok(())
}

/// Replaces the last tokens if they are a form that the parser lacks.
fn simplify_tail(tokens: &mut Vec<TokenWithSpan>) {
    let back = |count: usize| tokens.iter().nth_back(count);
    let tail = [3, 2, 1, 0].map(|count| back(count).map_or(&Token::EOF, |token| &token.token));
    let is_word = |token: &Token, text: &str| matches!(token, Token::Word(word) if word.value == text);
    let Some(span) = back(0).map(|last| last.span) else { return };
    let previous_end = back(1).map_or(span.start, |previous| previous.span.end);

    let (count, replacement) = match tail {
        [schema, Token::Period, name @ Token::Word(_), Token::LParen] if is_word(schema, "pg_catalog") => {
            (4, vec![name.clone(), Token::LParen])
        }
        [_, name, Token::LParen, Token::RParen] if is_word(name, "pg_show_all_settings") => (
            3,
            vec![Token::make_word("pg_catalog", None), Token::Period, Token::make_word("pg_settings", None)],
        ),
        [before, start, schema, Token::Period]
            if is_word(schema, "pg_catalog")
                && (keyword(start) == Keyword::COLLATE
                    || (is_word(before, "operator") && *start == Token::LParen)) =>
        {
            (2, Vec::new())
        }
        [.., collate, Token::Word(name)]
            if keyword(collate) == Keyword::COLLATE && COLLATIONS.contains(&name.value.as_str()) =>
        {
            (2, Vec::new())
        }
        [start, Token::LParen, operator, Token::RParen]
            if is_word(start, "operator") && !matches!(operator, Token::Word(_)) =>
        {
            (4, vec![Token::make_keyword("OPERATOR"), operator.clone()])
        }
        [.., before, Token::Word(word)]
            if word.value == "isnull"
                && word.quote_style.is_none()
                && *before != Token::Period
                && keyword(before) != Keyword::AS =>
        {
            (1, vec![Token::make_keyword("IS"), Token::make_keyword("NULL")])
        }
        [.., Token::SingleQuotedString(first), Token::SingleQuotedString(second)]
            if previous_end.line < span.start.line =>
        {
            (2, vec![Token::SingleQuotedString(format!("{first}{second}"))])
        }
        [trim, Token::LParen, side, from]
            if is_word(trim, "trim")
                && matches!(keyword(side), Keyword::BOTH | Keyword::LEADING | Keyword::TRAILING)
                && keyword(from) == Keyword::FROM =>
        {
            (1, vec![Token::SingleQuotedString(" ".to_owned()), from.clone()])
        }
        // No table inherits from another.
        [before, start, only, table @ Token::Word(_)]
            if keyword(only) == Keyword::ONLY
                && matches!(keyword(start), Keyword::FROM | Keyword::JOIN)
                && keyword(before) != Keyword::DISTINCT
                && !RESERVED_FOR_TABLE_ALIAS.contains(&keyword(table)) =>
        {
            (2, vec![table.clone()])
        }
        [.., Token::Div, Token::Div] if previous_end == span.start => (2, vec![Token::DuckIntDiv]),
        _ => return,
    };

    let span = back(count - 1).map_or(span, |first| first.span.union(&span));
    tokens.truncate(tokens.len() - count);
    tokens.extend(replacement.into_iter().map(|token| TokenWithSpan::new(token, span)));
}

/// Gives each form of a parsed statement one spelling, and names its outputs.
struct Normalizer;

impl Visitor for Normalizer {
    /// Turns `FETCH FIRST` into `LIMIT`.
    fn enter_query(&mut self, query: &mut Query) -> Result<()> {
        let Some(fetch) = query.fetch.take() else { return Ok(()) };
        let unlimited = LimitClause::LimitOffset { limit: None, offset: None, limit_by: Vec::new() };
        match query.limit_clause.get_or_insert(unlimited) {
            LimitClause::LimitOffset { limit: limit @ None, .. } if !fetch.with_ties && !fetch.percent => {
                *limit = Some(fetch.quantity.unwrap_or_else(|| number(1)));
                Ok(())
            }
            _ => Err(unsupported("FETCH is not supported with TIES, PERCENT or LIMIT")),
        }
    }

    fn leave_select(&mut self, select: &mut Select) -> Result<()> {
        name_outputs(select)
    }

    fn enter_expr(&mut self, expr: &mut Expr) -> Result<()> {
        match expr {
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                canonicalize(data_type);
            }
            Expr::Collate { collation, .. } => {
                let message = format!("the collation {collation} is not supported");
                return Err(rejected(
                    "0A000",
                    message,
                    "strings compare by their bytes, as in COLLATE \"C\"",
                ));
            }
            _ => {}
        }
        Ok(())
    }
}
