//! Expands, at the token level, the `DuckDB` shorthands that the parser lacks: `FROM` without `SELECT *`, `FILTER`
//! without `WHERE`, keywords as field names, `?` placeholders, and strings with escapes such as `E'\n'`.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan};

const SET_OPERATORS: [Keyword; 3] = [Keyword::UNION, Keyword::EXCEPT, Keyword::INTERSECT];

pub(super) fn expand_shorthands(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let mut output = Vec::<TokenWithSpan>::new();
    let mut placeholders = 0;
    // For each nesting level of parentheses, whether the next `FROM` may begin a query, and so need an implicit `SELECT
    // *`.
    let mut may_begin = vec![true];
    let mut rest = tokens.into_iter();

    while let Some(mut next) = rest.next() {
        let before = |back: usize| output.iter().nth_back(back).map_or(&Token::EOF, |token| &token.token);
        let mut added = Vec::new();
        if (before(2), keyword(before(1)), before(0)) == (&Token::RParen, Keyword::FILTER, &Token::LParen)
            && keyword(&next.token) != Keyword::WHERE
        {
            added.push(Token::make_keyword("WHERE"));
        }

        match &mut next.token {
            // Any keyword may be a field name. The parser would read `votes.null` as NULL.
            Token::Word(word) if *before(0) == Token::Period => word.keyword = Keyword::NoKeyword,
            Token::Placeholder(placeholder) if placeholder == "?" => {
                placeholders += 1;
                *placeholder = format!("${placeholders}");
            }
            Token::EscapedStringLiteral(text) => next.token = Token::SingleQuotedString(text.clone()),
            Token::LParen => {
                let first = rest.as_slice().first().map(|first| keyword(&first.token));
                may_begin.push(matches!(first, Some(Keyword::FROM | Keyword::WITH)));
            }
            Token::RParen => _ = may_begin.pop(),
            Token::Word(word) if let Some(may_begin) = may_begin.last_mut() => {
                if word.keyword == Keyword::FROM && *may_begin && !has_select(rest.as_slice()) {
                    added.extend([Token::make_keyword("SELECT"), Token::Mul]);
                }
                let has_begun =
                    [Keyword::FROM, Keyword::SELECT, Keyword::DELETE, Keyword::SHOW].contains(&word.keyword);
                *may_begin = SET_OPERATORS.contains(&word.keyword) || (*may_begin && !has_begun);
            }
            _ => {}
        }

        output.extend(added.into_iter().map(|token| TokenWithSpan::new(token, next.span)));
        output.push(next);
    }
    output
}

pub(super) fn keyword(token: &Token) -> Keyword {
    if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword }
}

/// Returns whether `rest`, the tokens after a `FROM`, has a `SELECT` that belongs to the same query.
fn has_select(rest: &[TokenWithSpan]) -> bool {
    let mut depth = 0;
    for next in rest {
        depth += i32::from(next.token == Token::LParen) - i32::from(next.token == Token::RParen);
        let word = if depth == 0 { keyword(&next.token) } else { Keyword::NoKeyword };
        if depth < 0 || SET_OPERATORS.contains(&word) {
            return false;
        }
        if word == Keyword::SELECT {
            return true;
        }
    }
    false
}
