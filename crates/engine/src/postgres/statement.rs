//! Parses a statement. Writes and other commands are recognised by their keywords, so they get the right error even if
//! the SQL parser lacks their grammar.

use datafusion::error::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::Statement;
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use crate::dialect::{has_wildcard, parameter_number, parse_postgres, tokenize_postgres};
use crate::error::{HOW_TO_WRITE, rejected};
use crate::postgres::copy::{self, CopyOptions};
use crate::postgres::explain;
use crate::postgres::tokens::{Tokens, word_of};

const WRITES: &str = "ALTER ANALYSE ANALYZE CLUSTER COMMENT CREATE DELETE DROP GRANT IMPORT INSERT MERGE REASSIGN \
                      REFRESH REINDEX REVOKE SECURITY TRUNCATE UPDATE VACUUM";

/// The first words of the other commands that the server does not handle itself, with a hint for each group.
const UNSUPPORTED: [(&str, &str); 3] = [
    ("PREPARE EXECUTE", "send the query with $1 and its parameters, so that the driver prepares it"),
    ("LISTEN NOTIFY", "to follow a stream, use loghold tail NAME, or query for _record > the last one seen"),
    ("CALL CHECKPOINT DO LOAD LOCK", "this port supports SELECT, COPY … TO STDOUT and EXPLAIN"),
];

pub(super) struct Parsed {
    /// For a `COPY`, this is its query.
    pub(super) statement: Statement,
    pub(super) command: Command,
    /// The highest `n` of any `$n`, or 0.
    pub(super) highest_parameter: usize,
    /// Whether it is a `COPY` that selects all columns of a table without naming them.
    pub(super) has_wildcard: bool,
}

/// How the rows of a statement are sent.
pub(super) enum Command {
    Select,
    Explain,
    Copy(CopyOptions),
}

impl Command {
    /// Returns the text of its `CommandComplete`.
    pub(super) fn tag(&self, rows: u64) -> String {
        match self {
            Command::Select => format!("SELECT {rows}"),
            Command::Explain => "EXPLAIN".to_owned(),
            Command::Copy(_) => format!("COPY {rows}"),
        }
    }
}

pub(super) fn parse(sql: &str) -> Result<Parsed> {
    let all = tokenize_postgres(sql).map_err(|error| refusal_by_first_word(sql).unwrap_or(error))?;
    let mut tokens = Tokens { rest: &all };
    ensure_query(tokens)?;
    if let Some(write) = nested_write(&all) {
        return Err(read_only(write));
    }
    let (mut statement, command) = if tokens.take_word("COPY") {
        let source = copy_source(&mut tokens)?;
        (source, Command::Copy(copy::parse_target(tokens)?))
    } else if tokens.take_word("EXPLAIN") {
        let options = explain::parse_options(&mut tokens)?;
        (options.apply(parse_query(tokens)?), Command::Explain)
    } else {
        (parse_query(tokens)?, Command::Select)
    };
    let numbers = all.iter().filter_map(|token| match &token.token {
        Token::Placeholder(placeholder) => parameter_number(placeholder),
        _ => None,
    });
    let has_wildcard = matches!(command, Command::Copy(_)) && has_wildcard(&mut statement)?;
    Ok(Parsed { statement, command, highest_parameter: numbers.max().unwrap_or(0), has_wildcard })
}

/// Returns the error for a statement that is no query, even if the rest of its text has no valid tokens.
fn refusal_by_first_word(sql: &str) -> Option<DataFusionError> {
    let mut tokens = Vec::new();
    let _may_be_invalid =
        Tokenizer::new(&PostgreSqlDialect {}, sql).tokenize_with_location_into_buf(&mut tokens);
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    ensure_query(Tokens { rest: &tokens }).err()
}

fn parse_query(mut tokens: Tokens<'_>) -> Result<Statement> {
    ensure_query(tokens)?;
    if tokens.take_word("TABLE") { select(None, tokens) } else { parse_postgres(with_columns(tokens.rest)?) }
}

/// Gives `EXISTS (SELECT FROM …)` a column, which the parser demands, and rejects any other `SELECT` without one.
fn with_columns(tokens: &[TokenWithSpan]) -> Result<Vec<TokenWithSpan>> {
    let mut output = Vec::<TokenWithSpan>::new();
    for next in tokens {
        let back = |count| output.iter().nth_back(count);
        let is_word = |count, word| back(count).is_some_and(|token| word_of(token) == word);
        let is_name = || is_word(1, "AS") || back(1).is_some_and(|token| token.token == Token::Period);
        if matches!(&next.token, Token::Word(word) if word.keyword == Keyword::FROM)
            && is_word(0, "SELECT")
            && !is_name()
        {
            if !is_word(2, "EXISTS") {
                return Err(rejected(
                    "0A000",
                    "a SELECT without columns is not supported",
                    "write SELECT 1 FROM",
                ));
            }
            output.push(TokenWithSpan::new(Token::Number("1".to_owned(), false), next.span));
        }
        output.push(next.clone());
    }
    Ok(output)
}

/// Parses `SELECT columns FROM table`. Without columns, it selects all.
fn select(columns: Option<Tokens<'_>>, table: Tokens<'_>) -> Result<Statement> {
    let [select, all, from] = [Token::make_keyword("SELECT"), Token::Mul, Token::make_keyword("FROM")]
        .map(|token| [TokenWithSpan::wrap(token)]);
    parse_postgres(
        [&select[..], columns.map_or(&all[..], |columns| columns.rest), &from, table.rest].concat(),
    )
}

/// Reads what a `COPY` copies, up to its `TO`, and returns it as a query.
fn copy_source(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if let Some(query) = tokens.parenthesized()? {
        return parse_query(query);
    }
    let start = tokens.rest;
    tokens.values(&Token::Period)?;
    let table = Tokens { rest: start.split_at(start.len() - tokens.rest.len()).0 };
    let columns = tokens.parenthesized()?;
    if let Some(mut list) = columns {
        list.values(&Token::Comma)?;
        list.ensure_end()?;
    }
    if tokens.peek_word() == "FROM" {
        return Err(read_only("COPY FROM"));
    }
    select(columns, table)
}

fn ensure_query(tokens: Tokens<'_>) -> Result<()> {
    let word = tokens.peek_word();
    let is_among = |words: &str| words.split(' ').any(|candidate| candidate == word);
    if is_among(WRITES) {
        return Err(read_only(&word));
    }
    match UNSUPPORTED.iter().find(|(words, _)| is_among(words)) {
        Some((_, hint)) => Err(rejected("0A000", format!("{word} is not supported"), *hint)),
        None => Ok(()),
    }
}

/// Finds a write in a statement that begins as a query: `SELECT INTO`, a CTE that writes, or a write after CTEs.
fn nested_write(tokens: &[TokenWithSpan]) -> Option<&'static str> {
    let has = |word: &str| tokens.iter().any(|token| word_of(token) == word);
    tokens.array_windows().find_map(|[before, token, after]| {
        let Token::Word(word) = &token.token else { return None };
        let may_begin_statement = || matches!(before.token, Token::LParen | Token::RParen) && has("WITH");
        match word.keyword {
            Keyword::INSERT if word_of(after) == "INTO" && may_begin_statement() => Some("INSERT"),
            Keyword::MERGE if word_of(after) == "INTO" && may_begin_statement() => Some("MERGE"),
            Keyword::DELETE if word_of(after) == "FROM" && may_begin_statement() => Some("DELETE"),
            Keyword::UPDATE if may_begin_statement() && has("SET") => Some("UPDATE"),
            Keyword::INTO if before.token != Token::Period && word_of(before) != "AS" => Some("SELECT INTO"),
            _ => None,
        }
    })
}

fn read_only(command: &str) -> DataFusionError {
    rejected("25006", format!("cannot execute {command}: this port is read-only"), HOW_TO_WRITE)
}
