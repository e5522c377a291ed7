//! Searches for substrings in one pass over all strings of an array, also for several that `OR` joins.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::array::{
    Array, AsArray, BooleanArray, BooleanBufferBuilder, RecordBatch, StringArray,
};
use datafusion::arrow::datatypes::{DataType, Schema};
use datafusion::common::internal_datafusion_err;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, Operator};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, LikeExpr, Literal, NotExpr};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use memchr::memmem;
use regex_automata::Input;
use regex_automata::meta::Regex;

type Expr = Arc<dyn PhysicalExpr>;

/// Strings are lowered in blocks of about this size, which stay in the processor's cache for the search.
const BLOCK_BYTES: usize = 16 << 10;

/// Far less than what a regular expression may have.
const NEEDLES_BYTES_MAX: usize = 4 << 10;

/// The only other characters whose case folds to an ASCII letter: the long s and the Kelvin sign.
const FOLDED_TO_ASCII: [&str; 2] = ["\u{17f}", "\u{212a}"];

/// Replaces `LIKE '%text%'` and `ILIKE '%text%'`, and their disjunctions.
pub(super) fn with_substring_searches(expr: Expr, schema: &Schema) -> Result<Expr> {
    let rewritten = expr.transform_down(|node| {
        let negated = node.downcast_ref::<LikeExpr>().filter(|like| like.negated());
        let Some((text, needles)) = negated.map_or_else(|| search_of(&node), substring_of) else {
            return Ok(Transformed::no(node));
        };
        if text.data_type(schema)? != DataType::Utf8 {
            return Ok(Transformed::no(node));
        }
        let Some(searcher) = Searcher::new(&needles) else { return Ok(Transformed::no(node)) };

        let search: Expr = Arc::new(ContainsAny { text: Arc::clone(text), searcher: Arc::new(searcher) });
        Ok(Transformed::yes(if negated.is_some() { Arc::new(NotExpr::new(search)) } else { search }))
    })?;
    Ok(rewritten.data)
}

struct Needle<'a> {
    /// It is not empty.
    substring: &'a str,
    ignores_case: bool,
}

/// Returns the text in which a condition searches, and what it finds.
fn search_of(condition: &Expr) -> Option<(&Expr, Vec<Needle<'_>>)> {
    if let Some(like) = condition.downcast_ref::<LikeExpr>() {
        return substring_of(like).filter(|_| !like.negated());
    }
    let either = condition.downcast_ref::<BinaryExpr>().filter(|it| *it.op() == Operator::Or)?;
    let (text, mut needles) = search_of(either.left())?;
    let (other_text, others) = search_of(either.right())?;
    needles.extend(others);
    (text.eq(other_text) && !is_volatile(text)).then_some((text, needles))
}

fn substring_of(like: &LikeExpr) -> Option<(&Expr, Vec<Needle<'_>>)> {
    let pattern = like.pattern().downcast_ref::<Literal>()?.value().try_as_str()??;
    let substring = pattern.strip_circumfix('%', '%')?;
    if substring.is_empty() || substring.contains(['%', '_', '\\']) {
        return None;
    }
    Some((like.expr(), vec![Needle { substring, ignores_case: like.case_insensitive() }]))
}

#[derive(Debug)]
struct Searcher {
    /// Has an alternative for each needle. Arrow's `ILIKE` folds case as the `regex` crate does.
    pattern: String,
    /// Compiled at its first use, because folding case takes longer than many searches.
    exact: OnceLock<Option<Regex>>,
    /// If all needles are ASCII and ignore case: finds them in lowered text. Plain literals are found much faster.
    lowered: Option<Regex>,
}

impl Searcher {
    /// Returns `None` if the needles are too many or too long.
    fn new(needles: &[Needle<'_>]) -> Option<Searcher> {
        if needles.iter().map(|it| it.substring.len()).sum::<usize>() > NEEDLES_BYTES_MAX {
            return None;
        }
        let joined = |alternative: fn(&Needle<'_>) -> String| {
            needles.iter().map(alternative).collect::<Vec<_>>().join("|")
        };
        let pattern = joined(|it| {
            format!("(?{}:{})", if it.ignores_case { "i" } else { "" }, regex::escape(it.substring))
        });
        let mut lowered = None;
        if needles.iter().all(|it| it.ignores_case && it.substring.is_ascii()) {
            lowered = Some(Regex::new(&joined(|it| regex::escape(&it.substring.to_ascii_lowercase()))).ok()?);
        }
        Some(Searcher { pattern, exact: OnceLock::new(), lowered })
    }

    fn exact(&self) -> Result<&Regex> {
        let regex = self.exact.get_or_init(|| Regex::new(&self.pattern).ok());
        regex.as_ref().ok_or_else(|| internal_datafusion_err!("cannot compile the search {}", self.pattern))
    }

    #[expect(
        clippy::indexing_slicing,
        reason = "there is an offset for each row and one more, and all are in the data"
    )]
    fn search(&self, strings: &StringArray) -> Result<BooleanArray> {
        let mut found = BooleanBufferBuilder::new(strings.len());
        let mut offsets = strings.value_offsets();
        let mut lowered = Vec::new();
        while let [start, ends @ ..] = offsets
            && !ends.is_empty()
        {
            let start = position(*start);
            let rows = ends.partition_point(|end| position(*end) - start <= BLOCK_BYTES).max(1);
            let block = &strings.value_data()[start..position(offsets[rows])];
            match &self.lowered {
                Some(regex) if lower(block, &mut lowered) => {
                    search_block(regex, &lowered, &offsets[..=rows], &mut found);
                }
                _ => search_block(self.exact()?, block, &offsets[..=rows], &mut found),
            }
            offsets = &offsets[rows..];
        }
        Ok(BooleanArray::new(found.finish(), strings.nulls().cloned()))
    }
}

fn position(offset: i32) -> usize {
    offset.cast_unsigned() as usize
}

/// Copies `text` with lowered ASCII letters. Returns false if an ASCII needle could match another of its characters.
fn lower(text: &[u8], lowered: &mut Vec<u8>) -> bool {
    lowered.resize(text.len(), 0);
    let mut all_bits = 0;
    for (to, byte) in lowered.iter_mut().zip(text) {
        *to = byte.to_ascii_lowercase();
        all_bits |= byte;
    }
    all_bits.is_ascii()
        || FOLDED_TO_ASCII.iter().all(|character| memmem::find(text, character.as_bytes()).is_none())
}

/// Appends a bit for each string of `block`, which begins at the first of `offsets`.
#[expect(clippy::indexing_slicing, reason = "a match ends within the strings")]
fn search_block(regex: &Regex, block: &[u8], offsets: &[i32], found: &mut BooleanBufferBuilder) {
    let offset = |row: usize| position(offsets[row]) - position(offsets[0]);
    let find = |start, end| regex.search(&Input::new(block).range(start..end));
    let first_row = found.len();
    found.append_n(offsets.len() - 1, false);

    let mut row = 0;
    while let Some(first) = find(offset(row), block.len()) {
        while offset(row + 1) <= first.start() {
            row += 1;
        }
        // A match that reaches into the next string may hide a shorter one.
        let end = offset(row + 1);
        found.set_bit(first_row + row, first.end() <= end || find(first.start(), end).is_some());
        row += 1;
    }
}

#[derive(Clone, Debug)]
struct ContainsAny {
    text: Expr,
    searcher: Arc<Searcher>,
}

impl PhysicalExpr for ContainsAny {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(DataType::Boolean)
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        let texts = self.text.evaluate(batch)?.into_array(batch.num_rows())?;
        let texts =
            texts.as_string_opt().ok_or_else(|| internal_datafusion_err!("a search needs strings"))?;
        Ok(ColumnarValue::Array(Arc::new(self.searcher.search(texts)?)))
    }

    fn children(&self) -> Vec<&Expr> {
        vec![&self.text]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Expr>) -> Result<Expr> {
        let text = children.pop().ok_or_else(|| internal_datafusion_err!("a search needs a text"))?;
        Ok(Arc::new(ContainsAny { text, ..Arc::unwrap_or_clone(self) }))
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for ContainsAny {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ~ {}", self.text, self.searcher.pattern)
    }
}

impl PartialEq for ContainsAny {
    fn eq(&self, other: &ContainsAny) -> bool {
        self.text.eq(&other.text) && self.searcher.pattern == other.searcher.pattern
    }
}

impl Eq for ContainsAny {}

impl Hash for ContainsAny {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
        self.searcher.pattern.hash(state);
    }
}
