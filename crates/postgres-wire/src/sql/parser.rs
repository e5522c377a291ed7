//! Parses the utility commands. Any other statement is recognized by its first word, and left to the engine.

use super::command::{Assignment, Chain, Command, Fetch, Route, Scope};
use super::cursors;
use super::lexer::{Kind, Lexer, Span, Token};
use crate::error::{FEATURE_NOT_SUPPORTED, PROGRAM_LIMIT_EXCEEDED, SYNTAX_ERROR, SqlError};

/// Tokens take many times the memory of their text. No useful command comes near this size.
const COMMAND_BYTES_MAX: usize = 8 << 10;

/// The words after `SHOW` that name no setting.
const SHOWN_BY_ENGINE: &[&str] = &["tables", "columns", "create", "functions", "schemas", "databases"];

type ParseFn = fn(&mut Parser<'_>) -> Result<Command, SqlError>;

/// The first word of each command, and the parser of the rest.
const COMMANDS: &[(&str, ParseFn)] = &[
    ("begin", begin),
    ("start", start),
    ("commit", commit),
    ("end", commit),
    ("rollback", rollback),
    ("abort", rollback),
    ("savepoint", |parser| parser.name().map(Command::Savepoint)),
    ("release", |parser| parser.name_after("savepoint").map(Command::Release)),
    ("set", set),
    ("reset", reset),
    ("discard", discard),
    ("deallocate", deallocate),
    ("close", close),
    ("unlisten", unlisten),
];

pub(super) struct Parser<'a> {
    /// Ends with the statement.
    text: &'a str,
    /// In reverse order.
    pub(super) tokens: Vec<Token<'a>>,
}

impl Route {
    pub(crate) fn of(text: &str, span: Span) -> Result<Route, SqlError> {
        let text = &text[..span.end];
        let mut lexer = Lexer::new(text, span.start);
        let Some(first) = lexer.next_token()? else { return Ok(Route::Command(Command::Empty)) };
        let is_first = |word: &str| first.text.eq_ignore_ascii_case(word);
        if is_first("declare") {
            let mut parser = Parser::new(text, lexer, cursors::DECLARE_TOKENS_MAX)?;
            return cursors::declare(&mut parser).map(Route::Declare);
        }
        let command = COMMANDS.iter().find(|(word, _)| is_first(word));
        if command.is_none() && !["show", "fetch", "move"].into_iter().any(is_first) {
            return Ok(Route::Engine);
        }
        if span.end - span.start > COMMAND_BYTES_MAX {
            let message = format!("{} may have at most {COMMAND_BYTES_MAX} bytes", first.text.to_uppercase());
            return Err(SqlError::new(PROGRAM_LIMIT_EXCEEDED, message));
        }
        let mut parser = Parser::new(text, lexer, usize::MAX)?;
        let route = match command {
            Some((_, parse)) => Route::Command(parse(&mut parser)?),
            None if is_first("fetch") => Route::Fetch(cursors::fetch(&mut parser)?),
            None if is_first("move") => Route::Fetch(Fetch { is_move: true, ..cursors::fetch(&mut parser)? }),
            None if SHOWN_BY_ENGINE.iter().any(|word| parser.is_at(word)) => return Ok(Route::Engine),
            None if parser.accept("all") => Route::Show(None),
            None => Route::Show(Some(setting_name(&mut parser)?)),
        };
        if parser.tokens.is_empty() { Ok(route) } else { Err(parser.syntax_error()) }
    }
}

fn begin(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    parser.accept_any(&["work", "transaction"]);
    Ok(Command::Begin { tag: "BEGIN", modes: transaction_modes(parser, "")? })
}

fn start(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    parser.require("transaction")?;
    Ok(Command::Begin { tag: "START TRANSACTION", modes: transaction_modes(parser, "")? })
}

/// Parses modes up to the end, as assignments to the settings whose names start with `prefix`.
fn transaction_modes(parser: &mut Parser<'_>, prefix: &str) -> Result<Vec<Assignment>, SqlError> {
    const MODES: &[(&str, &str, &str)] = &[
        ("isolation level serializable", "isolation", "serializable"),
        ("isolation level repeatable read", "isolation", "repeatable read"),
        ("isolation level read committed", "isolation", "read committed"),
        ("isolation level read uncommitted", "isolation", "read uncommitted"),
        ("read only", "read_only", "on"),
        ("read write", "read_only", "off"),
        ("deferrable", "deferrable", "on"),
        ("not deferrable", "deferrable", "off"),
    ];
    let mut modes = Vec::new();
    while !parser.tokens.is_empty() {
        if !modes.is_empty() {
            parser.accept(",");
        }
        let Some(&(_, name, value)) = MODES.iter().find(|(words, ..)| parser.accept(words)) else {
            return Err(parser.syntax_error());
        };
        modes.push(Assignment::new(format!("{prefix}transaction_{name}"), vec![value.to_owned()]));
    }
    Ok(modes)
}

fn commit(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    parser.accept_any(&["work", "transaction"]);
    chain(parser).map(Command::Commit)
}

fn rollback(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    parser.accept_any(&["work", "transaction"]);
    if parser.accept("to") {
        return parser.name_after("savepoint").map(Command::RollbackTo);
    }
    chain(parser).map(Command::Rollback)
}

fn chain(parser: &mut Parser<'_>) -> Result<Chain, SqlError> {
    if !parser.accept("and") {
        return Ok(Chain::No);
    }
    let chain = if parser.accept("no") { Chain::No } else { Chain::Yes };
    parser.require("chain")?;
    Ok(chain)
}

fn set(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    let scope = if parser.accept("local") { Scope::Transaction } else { Scope::Session };
    if !parser.is_at("session characteristics") && !parser.is_at("session authorization") {
        parser.accept("session");
    }

    if parser.accept("session characteristics as transaction") {
        return Ok(Command::Set(scope, transaction_modes(parser, "default_")?));
    }
    if parser.accept("transaction snapshot") {
        return Err(SqlError::new(FEATURE_NOT_SUPPORTED, "SET TRANSACTION SNAPSHOT is not supported")
            .hint("each statement reads the newest data"));
    }
    if parser.accept("transaction") {
        return Ok(Command::Set(Scope::Transaction, transaction_modes(parser, "")?));
    }

    let (name, values) = if parser.accept("time zone") {
        ("timezone".to_owned(), time_zone(parser)?)
    } else if parser.accept("names") {
        ("client_encoding".to_owned(), if parser.tokens.is_empty() { Vec::new() } else { values(parser)? })
    } else if parser.accept("schema") {
        ("search_path".to_owned(), values(parser)?)
    } else {
        let may_omit_to = parser.is_at("role") || parser.is_at("session authorization");
        let name = setting_name(parser)?;
        if !parser.accept_any(&["to", "="]) && !may_omit_to {
            return Err(parser.syntax_error());
        }
        (name, values(parser)?)
    };
    Ok(Command::Set(scope, vec![Assignment::new(name, values)]))
}

fn time_zone(parser: &mut Parser<'_>) -> Result<Vec<String>, SqlError> {
    if parser.accept("local") {
        return Ok(Vec::new());
    }
    if parser.accept("interval") {
        let interval = value(parser)?;
        parser.accept("hour to minute");
        return Ok(vec![format!("interval '{interval}'")]);
    }
    values(parser)
}

fn values(parser: &mut Parser<'_>) -> Result<Vec<String>, SqlError> {
    if parser.accept("default") {
        return Ok(Vec::new());
    }
    let mut values = vec![value(parser)?];
    while parser.accept(",") {
        values.push(value(parser)?);
    }
    Ok(values)
}

fn value(parser: &mut Parser<'_>) -> Result<String, SqlError> {
    if parser.accept("-") {
        return Ok(format!("-{}", parser.take(&[Kind::Number])?));
    }
    if parser.accept("+") {
        return parser.take(&[Kind::Number]);
    }
    parser.take(&[
        Kind::Word,
        Kind::QuotedName,
        Kind::String,
        Kind::EscapeString,
        Kind::DollarString,
        Kind::Number,
    ])
}

fn setting_name(parser: &mut Parser<'_>) -> Result<String, SqlError> {
    const PHRASES: &[(&str, &str)] = &[
        ("time zone", "timezone"),
        ("transaction isolation level", "transaction_isolation"),
        ("session authorization", "session_authorization"),
    ];
    if let Some(&(_, name)) = PHRASES.iter().find(|(words, _)| parser.accept(words)) {
        return Ok(name.to_owned());
    }
    let mut name = parser.name()?;
    while parser.accept(".") {
        name.push('.');
        name.push_str(&parser.name()?);
    }
    Ok(name)
}

fn reset(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    if parser.accept("all") { Ok(Command::ResetAll) } else { setting_name(parser).map(Command::Reset) }
}

fn discard(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    if parser.accept("plans") {
        Ok(Command::NoEffect("DISCARD PLANS"))
    } else if parser.accept("sequences") {
        Ok(Command::NoEffect("DISCARD SEQUENCES"))
    } else if parser.accept_any(&["temp", "temporary"]) {
        Ok(Command::NoEffect("DISCARD TEMP"))
    } else {
        parser.require("all").map(|()| Command::DiscardAll)
    }
}

fn deallocate(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    if parser.accept_any(&["all", "prepare all"]) {
        return Ok(Command::DeallocateAll);
    }
    parser.name_after("prepare").map(Command::Deallocate)
}

fn close(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    if parser.accept("all") { Ok(Command::CloseAll) } else { parser.name().map(Command::Close) }
}

fn unlisten(parser: &mut Parser<'_>) -> Result<Command, SqlError> {
    if !parser.accept("*") {
        parser.name()?;
    }
    Ok(Command::NoEffect("UNLISTEN"))
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, mut lexer: Lexer<'a>, tokens_max: usize) -> Result<Parser<'a>, SqlError> {
        let mut tokens = Vec::new();
        while tokens.len() < tokens_max
            && let Some(token) = lexer.next_token()?
        {
            tokens.push(token);
        }
        tokens.reverse();
        Ok(Parser { text, tokens })
    }

    /// Returns whether the next tokens are these keywords or symbols, which are separated by spaces.
    pub(super) fn is_at(&self, words: &str) -> bool {
        let mut tokens = self.tokens.iter().rev();
        words.split(' ').all(|word| tokens.next().is_some_and(|token| token.text.eq_ignore_ascii_case(word)))
    }

    pub(super) fn accept(&mut self, words: &str) -> bool {
        let is_next = self.is_at(words);
        if is_next {
            self.tokens.truncate(self.tokens.len() - words.split(' ').count());
        }
        is_next
    }

    pub(super) fn accept_any(&mut self, choices: &[&str]) -> bool {
        choices.iter().any(|words| self.accept(words))
    }

    pub(super) fn require(&mut self, words: &str) -> Result<(), SqlError> {
        if self.accept(words) { Ok(()) } else { Err(self.syntax_error()) }
    }

    pub(super) fn name(&mut self) -> Result<String, SqlError> {
        self.take(&[Kind::Word, Kind::QuotedName])
    }

    /// Parses a name after an optional keyword, which on its own is the name.
    fn name_after(&mut self, keyword: &str) -> Result<String, SqlError> {
        if self.tokens.len() > 1 {
            self.accept(keyword);
        }
        self.name()
    }

    pub(super) fn take(&mut self, kinds: &[Kind]) -> Result<String, SqlError> {
        match self.tokens.pop_if(|token| kinds.contains(&token.kind)) {
            Some(token) => token.value(),
            None => Err(self.syntax_error()),
        }
    }

    pub(super) fn syntax_error(&self) -> SqlError {
        let (message, offset) = match self.tokens.last() {
            Some(token) => (format!("syntax error at or near \"{}\"", token.text), token.start),
            None => ("syntax error at end of input".to_owned(), self.text.len()),
        };
        SqlError::new(SYNTAX_ERROR, message).at(self.text, offset)
    }
}
