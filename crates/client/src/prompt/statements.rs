//! Splits the input of the prompt into SQL statements and commands.

use crate::sql_tokens::{Kind, next_token};

/// The commands that have no `.` or `\` before them.
const BARE_COMMANDS: [&str; 3] = ["exit", "quit", "help"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Statement<'a> {
    /// SQL without its semicolon.
    Sql(&'a str),
    /// A command of the prompt, such as `\d orders`. It ends with its line.
    Command { name: &'a str, argument: &'a str },
}

/// Returns `None` if the input ends within a statement or a block comment.
pub(super) fn split(input: &str) -> Option<Vec<Statement<'_>>> {
    let mut statements = Vec::new();
    let mut sql_start = None;
    let mut offset = 0;
    while let Some(token) = next_token(input, offset) {
        offset = token.end();
        if token.kind == Kind::Comment {
            if token.is_open && token.text.starts_with("/*") {
                return None;
            }
        } else if token.text == ";" {
            statements
                .extend(sql_start.take().map(|start| Statement::Sql(input[start..token.start].trim_end())));
        } else if sql_start.is_none() && (token.is_any(&[".", "\\"]) || token.is_any(&BARE_COMMANDS)) {
            let line = input[token.start..].split(['\n', ';']).next().unwrap_or_default();
            let (name, argument) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
            statements.push(Statement::Command { name, argument: argument.trim() });
            offset = token.start + line.len();
        } else {
            sql_start.get_or_insert(token.start);
        }
    }
    sql_start.is_none().then_some(statements)
}

#[cfg(test)]
mod tests {
    use super::Statement::{Command, Sql};
    use super::*;

    #[test]
    fn a_semicolon_in_a_string_a_name_or_a_comment_ends_nothing() {
        for sql in [
            "SELECT 'a;', 'it''s;', ';é'",
            r"SELECT 'a\', E'\';', e'\\', date'\'",
            "SELECT \"a;\"\"'\", `b;`",
            "SELECT $$;'$$, $tag$ $$; $tag$, $1, a$$b",
            "SELECT 1 -- it's;\n+ 2",
            "SELECT /* ; /* ' */ 1 /*/;*/",
            "SELECT a\n.b,\nexit",
        ] {
            assert_eq!(split(sql), None, "{sql}");
            assert_eq!(split(&format!("{sql};")), Some(vec![Sql(sql)]));
        }
    }

    #[test]
    fn an_unfinished_input_waits_for_more() {
        for input in [
            "SELECT 1; SELECT",
            "SELECT ';",
            "SELECT \";",
            "SELECT $a$;$b$;",
            "SELECT 1; /* ;",
            "SELECT 1 --;",
        ] {
            assert_eq!(split(input), None, "{input}");
        }
        for input in ["", " ;; ", "-- note", "/* note */"] {
            assert_eq!(split(input), Some(vec![]), "{input}");
        }
    }

    #[test]
    fn statements_and_commands_keep_their_order() {
        let command = |name, argument| Command { name, argument };
        assert_eq!(
            split("-- first\nSELECT 1;SELECT\n2 ; -- second\n.mode csv\n\\d  a ; FROM a;\nEXIT;").unwrap(),
            [
                Sql("SELECT 1"),
                Sql("SELECT\n2"),
                command(".mode", "csv"),
                command("\\d", "a"),
                Sql("FROM a"),
                command("EXIT", "")
            ]
        );
    }
}
