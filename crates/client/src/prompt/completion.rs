//! Chooses the keywords, tables, columns or fields that can continue the word before the cursor.

use super::names::{INFIX_KEYWORDS, PREFIX_KEYWORDS, STATEMENT_KEYWORDS, is_keyword, quote, quote_if_needed};
use super::schema::{Column, Schema};
use crate::sql_tokens::{Kind, Token, tokens};

/// The words after which a table follows. `d` and `schema` are the commands `\d` and `.schema`.
const BEFORE_TABLE: [&str; 5] = ["FROM", "JOIN", "DESCRIBE", "d", "schema"];

/// The part of a name that stands before the cursor.
#[derive(Debug, Default)]
struct Prefix {
    lowercase: String,
    is_quoted: bool,
    has_uppercase: bool,
}

impl Prefix {
    fn matches(&self, name: &str) -> bool {
        // A name with control characters is left out, because the editor would send them to the terminal.
        name.to_lowercase().starts_with(&self.lowercase) && !name.contains(char::is_control)
    }

    fn names<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Vec<String> {
        let spell = if self.is_quoted { quote } else { quote_if_needed };
        let mut names: Vec<String> = names.into_iter().filter(|name| self.matches(name)).map(spell).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    fn keywords(&self, keywords: &str) -> Vec<String> {
        let spell =
            if self.has_uppercase || self.lowercase.is_empty() { str::to_owned } else { str::to_lowercase };
        keywords.split_whitespace().filter(|word| !self.is_quoted && self.matches(word)).map(spell).collect()
    }
}

/// A name in the statement that may be a table.
#[derive(Debug)]
struct TableReference {
    name: String,
    /// The alias, or else the last part of the name.
    alias: String,
}

/// Returns the offset at which the word before the cursor begins, and the texts that can replace it. `schema` gets the
/// tables that the statement may name, and is only called if names are needed.
pub(super) fn complete(
    input: &str,
    cursor: usize,
    schema: impl FnOnce(Vec<String>) -> Schema,
) -> (usize, Vec<String>) {
    let mut before: Vec<Token<'_>> = tokens(&input[..cursor]).collect();
    let touches_cursor =
        |token: &Token<'_>| token.end() == cursor && (token.is_open || token.kind == Kind::Word);
    let typed = before.pop_if(|token| touches_cursor(token));
    let (start, prefix) = match typed.map(|token| (token, token.name())) {
        None => (cursor, Prefix::default()),
        // Terminals without bracketed paste send a pasted tab as a key, and the string has to keep it.
        Some((Token { kind: Kind::String, .. }, _)) => return (cursor, vec!["\t".to_owned()]),
        Some((_, None)) => return (cursor, Vec::new()),
        Some((token, Some(name))) => {
            let is_quoted = token.is_open;
            let has_uppercase = name.contains(char::is_uppercase);
            (token.start, Prefix { lowercase: name.to_lowercase(), is_quoted, has_uppercase })
        }
    };
    before.retain(|token| token.kind != Kind::Comment);
    let before = before.rsplit(|token| token.text == ";").next().unwrap_or_default();
    if before.is_empty() {
        return (start, prefix.keywords(STATEMENT_KEYWORDS));
    }
    let after = tokens(&input[cursor..]).filter(|token| token.kind != Kind::Comment);
    let after: Vec<Token<'_>> = after.take_while(|token| token.text != ";").collect();
    let references: Vec<_> = table_references(before).chain(table_references(&after)).collect();
    let schema = schema(references.iter().map(|reference| reference.name.clone()).collect());
    (start, candidates(before, &prefix, &references, &schema))
}

/// Returns the matches of the likeliest kind that has any, so that a keyword or a table does not keep a column from
/// being completed.
fn candidates(
    before: &[Token<'_>],
    prefix: &Prefix,
    references: &[TableReference],
    schema: &Schema,
) -> Vec<String> {
    let (before, qualifiers) = split_qualifiers(before);
    let tables = prefix.names(table_names(schema, &qualifiers));
    let columns = columns_below(&qualifiers, references, schema);
    let columns = prefix.names(columns.iter().map(|column| column.name.as_str()));
    let keywords = |keywords| if qualifiers.is_empty() { prefix.keywords(keywords) } else { Vec::new() };
    let infix = keywords(INFIX_KEYWORDS);
    let others = keywords(PREFIX_KEYWORDS);
    let follows_operand = before.last().is_some_and(|token| match token.kind {
        Kind::Word => {
            !is_keyword(token.text) || token.is_any(&["END", "NULL", "TRUE", "FALSE", "ASC", "DESC"])
        }
        Kind::Symbol => token.is_any(&[")", "]", "*"]),
        _ => true,
    });
    let kinds = if expects_table(before) {
        [tables, columns, others, infix]
    } else if before.last().is_some_and(|token| token.is_any(&["SHOW", "GROUP", "ORDER", "PARTITION"])) {
        [others, columns, infix, tables]
    } else if follows_operand {
        [infix, columns, others, tables]
    } else {
        [columns, others, infix, tables]
    };
    kinds.into_iter().find(|matches| !matches.is_empty()).unwrap_or_default()
}

fn expects_table(before: &[Token<'_>]) -> bool {
    let clause = before.iter().rfind(|token| token.is_any(&["SELECT", "FROM", "WHERE", "BY", "HAVING", "("]));
    let is_in_from = clause.is_some_and(|token| token.is_any(&["FROM"]));
    before.last().is_some_and(|token| token.is_any(&BEFORE_TABLE) || (token.text == "," && is_in_from))
}

/// Splits a trailing path such as `o.items[1].` off, and returns its names.
fn split_qualifiers<'t, 'a>(mut before: &'t [Token<'a>]) -> (&'t [Token<'a>], Vec<String>) {
    let mut qualifiers = Vec::new();
    while let [rest @ .., Token { text: ".", .. }] = before {
        let mut rest = rest;
        while let [.., Token { text: "]", .. }] = rest {
            rest = rest.split_at(rest.iter().rposition(|token| token.text == "[").unwrap_or(0)).0;
        }
        // A dot without a name before it stays a qualifier, which matches nothing.
        qualifiers.insert(0, rest.last().and_then(Token::name).unwrap_or_default());
        before = rest.split_last().map_or(&[], |(_, earlier)| earlier);
    }
    (before, qualifiers)
}

/// Returns the part of each table's name that follows the qualifiers.
fn table_names<'a>(schema: &'a Schema, qualifiers: &'a [String]) -> impl Iterator<Item = &'a str> {
    schema.0.keys().filter_map(move |name| {
        let mut parts = name.split('.');
        let is_next =
            |qualifier: &String| parts.next().is_some_and(|part| part.eq_ignore_ascii_case(qualifier));
        if qualifiers.iter().all(is_next) { parts.next() } else { None }
    })
}

/// Returns the columns or fields to which the qualifiers lead. They are those of the tables that the statement names,
/// or of all tables if it names none.
fn columns_below(qualifiers: &[String], references: &[TableReference], schema: &Schema) -> Vec<Column> {
    let mut tables: Vec<(&String, &Vec<Column>)> = references
        .iter()
        .filter_map(|reference| Some((&reference.alias, schema.table(&reference.name)?.1)))
        .collect();
    if tables.is_empty() {
        tables.extend(&schema.0);
    }
    let mut path = qualifiers;
    if let Some((first, rest)) = qualifiers.split_first()
        && let Some(table) = tables.iter().find(|(alias, _)| alias.eq_ignore_ascii_case(first))
    {
        tables = vec![*table];
        path = rest;
    }
    let columns = tables.into_iter().flat_map(|(_, columns)| columns.iter().cloned()).collect();
    path.iter().fold(columns, |columns: Vec<Column>, name| {
        let parents = columns.iter().filter(|column| column.name.to_lowercase() == name.to_lowercase());
        parents.flat_map(Column::fields).collect()
    })
}

fn table_references(tokens: &[Token<'_>]) -> impl Iterator<Item = TableReference> {
    (1..tokens.len()).filter_map(|at| {
        let (before, mut rest) = tokens.split_at(at);
        if !expects_table(before) {
            return None;
        }
        let mut parts = Vec::new();
        while let [part, Token { text: ".", .. }, after @ ..] = rest {
            parts.push(part.name()?);
            rest = after;
        }
        let (last, rest) = rest.split_first()?;
        parts.push(last.name()?);
        let alias = rest.iter().find(|token| !token.is_any(&["AS"])).filter(|token| !is_keyword(token.text));
        Some(TableReference {
            name: parts.join("."),
            alias: alias.and_then(Token::name).or_else(|| last.name())?,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schema() -> Schema {
        let customer =
            "STRUCT(city VARCHAR, debt DECIMAL(9,2), geo STRUCT(lat DOUBLE, lon DOUBLE), from BIGINT)";
        let orders = [
            ("customer", customer),
            ("items", "STRUCT(sku VARCHAR, qty BIGINT)[]"),
            ("createdAt", "DATE"),
            ("order", "BIGINT"),
            ("where_from", "VARCHAR"),
            ("élan", "VARCHAR"),
            ("x\u{1b}[2J", "BIGINT"),
        ];
        let tables: [(&str, &[(&str, &str)]); 4] = [
            ("orders", &orders),
            ("users", &[("country", "VARCHAR"), ("createdAt", "DATE")]),
            ("2026_log", &[]),
            ("chain.blocks", &[("hash", "VARCHAR")]),
        ];
        let column =
            |(name, sql_type): &(&str, &str)| Column { name: (*name).into(), sql_type: (*sql_type).into() };
        Schema(tables.map(|(name, columns)| (name.to_owned(), columns.iter().map(column).collect())).into())
    }

    /// `|` marks the cursor. Returns the candidates, separated by spaces.
    fn candidates_at(input: &str) -> String {
        complete(&input.replace('|', ""), input.find('|').unwrap(), |_| schema()).1.join(" ")
    }

    #[test]
    fn the_context_chooses_between_keywords_tables_and_columns() {
        for (input, expected) in [
            ("sel|", "select"),
            ("FROM orders; DESC|", "DESCRIBE"),
            ("SHOW T|", "TABLES TRUE"),
            ("SELECT * Fr|", "FROM"),
            ("SELECT * FROM or|", "orders"),
            ("SELECT * FROM orders o, u|", "users"),
            ("FROM |", "\"2026_log\" chain orders users"),
            ("FROM chain.b|", "blocks"),
            ("\\d u|", "users"),
            (".schema u|", "users"),
            ("FROM orders whe|", "when where"),
            ("FROM orders WHERE whe|", "where_from"),
            ("FROM orders ORDER b|", "by"),
            ("SELECT extract(year FROM cr|", "createdAt"),
        ] {
            assert_eq!(candidates_at(input), expected, "{input}");
        }
    }

    #[test]
    fn columns_come_from_the_tables_of_the_statement() {
        for (input, expected) in [
            ("SELECT c|", "country createdAt customer"),
            ("SELECT c| FROM users", "country createdAt"),
            ("FROM orders; SELECT c|\nFROM /* all */ default.USERS; FROM orders", "country createdAt"),
            ("SELECT u.c| FROM orders JOIN users AS u", "country createdAt"),
            ("FROM orders o, users WHERE o.C|", "createdAt customer"),
            ("FROM orders, users WHERE users.c|", "country createdAt"),
            ("SELECT blocks.| FROM chain.blocks", "hash"),
            ("SELECT o.| FROM users o", "country createdAt"),
        ] {
            assert_eq!(candidates_at(input), expected, "{input}");
        }
    }

    #[test]
    fn fields_are_completed_at_any_depth() {
        for (input, expected) in [
            ("SELECT customer.ci|", "city"),
            ("SELECT customer.| FROM orders", "\"from\" city debt geo"),
            ("SELECT o.\"Customer\".geo.l| FROM orders o", "lat lon"),
            ("SELECT items[1].s| FROM orders", "sku"),
            ("SELECT missing.s| FROM orders", ""),
            ("SELECT (1).|", ""),
        ] {
            assert_eq!(candidates_at(input), expected, "{input}");
        }
    }

    #[test]
    fn names_are_quoted_where_needed_and_never_control_the_terminal() {
        for (input, expected) in [
            ("SELECT ord| FROM orders", "\"order\""),
            ("FROM 20|", "\"2026_log\""),
            ("FROM orders WHERE \"cu|", "\"customer\""),
            ("SELECT É| FROM orders", "élan"),
            ("SELECT x| FROM orders", ""),
            ("SELECT 'cu|", "\t"),
            ("SELECT 1 -- cu|", ""),
        ] {
            assert_eq!(candidates_at(input), expected, "{input}");
        }
        assert_eq!(complete("SELECT é.\"ci", 13, |_| schema()).0, 10);
    }

    #[test]
    fn the_cursor_may_stand_anywhere() {
        let input = "].[ SELECT é.\"a\"\"é\".x[1][2]., E'\\é' $é$ ; $é$ FROM a.b. , `` /* é */ . JOIN";
        for (cursor, _) in input.char_indices() {
            let (start, _) = complete(input, cursor, |_| schema());
            assert!(input.get(start..cursor).is_some(), "{cursor}");
        }
    }
}
