//! The text form of arrays, and the kernels of the array functions that treat NULL otherwise than `DataFusion`'s.
//!
//! Each kernel takes `List` arrays. A second list, or an element, has the element type of the first.

use std::iter::Peekable;
use std::ops::Range;
use std::str::Chars;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int32Array, ListArray, ListBuilder, NullBufferBuilder,
    StringArray, StringBuilder, UInt64Array, make_comparator,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{SortOptions, take};
use datafusion::arrow::datatypes::{ArrowNativeType, Field, Int64Type};
use datafusion::common::float_semantics::normalize_floats;
use datafusion::error::Result;

use crate::postgres::sql_error;

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t'..='\r')
}

/// Parses the text form of an array with one dimension, such as `{a,"b c",NULL}`.
pub fn parse_array(text: &str) -> Result<Vec<Option<String>>> {
    let malformed = || sql_error("22P02", format!("malformed array literal: \"{text}\""));
    let trimmed = text.trim_matches(is_space);
    let inside = trimmed.strip_circumfix('{', '}');
    let has_bounds = trimmed.starts_with('[') && trimmed.ends_with('}');
    if has_bounds || inside.is_some_and(|inside| inside.trim_start_matches(is_space).starts_with('{')) {
        return Err(sql_error("0A000", "an array with several dimensions or with bounds is not supported"));
    }
    let mut characters = inside.ok_or_else(malformed)?.trim_start_matches(is_space).chars().peekable();
    let mut elements = Vec::new();
    let mut has_more = characters.peek().is_some();
    while has_more {
        while characters.next_if(|character| is_space(*character)).is_some() {}
        let (element, is_plain) = parse_element(&mut characters).ok_or_else(malformed)?;
        elements.push((!is_plain || !element.eq_ignore_ascii_case("null")).then_some(element));
        has_more = match characters.find(|character| !is_space(*character)) {
            Some(',') => true,
            Some(_) => return Err(malformed()),
            None => false,
        };
    }
    Ok(elements)
}

/// Returns an element, and whether it has neither quotes nor escapes. `None` if it is malformed.
fn parse_element(characters: &mut Peekable<Chars<'_>>) -> Option<(String, bool)> {
    let mut element = String::new();
    if characters.next_if_eq(&'"').is_some() {
        loop {
            match characters.next()? {
                '"' => return Some((element, false)),
                '\\' => element.push(characters.next()?),
                character => element.push(character),
            }
        }
    }
    let mut is_plain = true;
    // The length without trailing whitespace, unless that is escaped.
    let mut length = 0;
    while let Some(character) = characters.next_if(|character| !matches!(character, ',' | '"' | '{' | '}')) {
        is_plain &= character != '\\';
        element.push(if character == '\\' { characters.next()? } else { character });
        if !is_space(character) {
            length = element.len();
        }
    }
    element.truncate(length);
    (length > 0).then_some((element, is_plain))
}

/// The cast from `text` to `text[]`.
pub fn parse([texts]: [&ArrayRef; 1]) -> Result<ArrayRef> {
    let mut lists = ListBuilder::new(StringBuilder::new());
    for text in texts.as_string::<i32>() {
        lists.append_option(text.map(parse_array).transpose()?);
    }
    Ok(Arc::new(lists.finish()))
}

/// Returns, for each list that is not NULL, the positions of its elements in the child array.
fn ranges(lists: &ListArray) -> impl Iterator<Item = Option<Range<usize>>> {
    let offsets = lists.value_offsets();
    let bounds = offsets.iter().zip(offsets.iter().skip(1)).enumerate();
    bounds.map(|(row, (start, end))| lists.is_valid(row).then(|| start.as_usize()..end.as_usize()))
}

/// Returns a test of `IS NOT DISTINCT FROM` between an element of `left` and one of `right`.
fn equality(left: &ArrayRef, right: &ArrayRef) -> Result<impl Fn(usize, usize) -> bool + use<>> {
    let compare = make_comparator(&normalize_floats(left), &normalize_floats(right), SortOptions::default())?;
    Ok(move |left, right| compare(left, right).is_eq())
}

/// Builds lists from the positions of their elements in `values`.
fn select(
    values: &ArrayRef,
    rows: impl Iterator<Item = Option<impl Iterator<Item = usize>>>,
) -> Result<ArrayRef> {
    let mut positions = Vec::new();
    let mut lengths = Vec::new();
    let mut nulls = NullBufferBuilder::new(0);
    for row in rows {
        let start = positions.len();
        nulls.append(row.is_some());
        positions.extend(row.into_iter().flatten().map(u64::usize_as));
        lengths.push(positions.len() - start);
    }
    let field = Arc::new(Field::new_list_field(values.data_type().clone(), true));
    let values = take(values, &UInt64Array::from(positions), None)?;
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), values, nulls.finish())?))
}

/// `list[first:last]`. The bounds start at 1, and are clamped to the list.
pub fn slice([lists, starts, ends]: [&ArrayRef; 3]) -> Result<ArrayRef> {
    let lists = lists.as_list::<i32>();
    let count = |position: i64| usize::try_from(position).unwrap_or(0);
    let bounds = starts.as_primitive::<Int64Type>().iter().zip(ends.as_primitive::<Int64Type>());
    let rows = ranges(lists)
        .zip(bounds)
        .map(|(range, (first, last))| Some(range?.take(count(last?)).skip(count(first?).saturating_sub(1))));
    select(lists.values(), rows)
}

/// `array_remove`, which also removes NULL.
pub fn remove([lists, unwanted]: [&ArrayRef; 2]) -> Result<ArrayRef> {
    let lists = lists.as_list::<i32>();
    let is_same = &equality(lists.values(), unwanted)?;
    let rows =
        ranges(lists).enumerate().map(|(row, range)| Some(range?.filter(move |at| !is_same(*at, row))));
    select(lists.values(), rows)
}

/// `array_position`, which also finds NULL.
pub fn position([lists, wanted, starts]: [&ArrayRef; 3]) -> Result<ArrayRef> {
    if starts.null_count() > 0 {
        return Err(sql_error("22004", "the initial position must not be NULL"));
    }
    let lists = lists.as_list::<i32>();
    let is_same = equality(lists.values(), wanted)?;
    let rows = ranges(lists).zip(starts.as_primitive::<Int64Type>().values()).enumerate();
    let positions = rows.map(|(row, (range, start))| {
        let mut elements = (1_i32..).zip(range?);
        Some(elements.find(|(position, at)| i64::from(*position) >= *start && is_same(*at, row))?.0)
    });
    Ok(Arc::new(positions.collect::<Int32Array>()))
}

/// `@>` if `needs_all`, and otherwise `&&`. No list contains NULL.
pub fn search([lists, wanted]: [&ArrayRef; 2], needs_all: bool) -> Result<ArrayRef> {
    let lists = lists.as_list::<i32>();
    let wanted = wanted.as_list::<i32>();
    let is_same = equality(lists.values(), wanted.values())?;
    let nulls = wanted.values().logical_nulls();
    let results = ranges(lists).zip(ranges(wanted)).map(|(list, wanted)| {
        let (list, mut wanted) = list.zip(wanted)?;
        let is_found = |element| {
            nulls.as_ref().is_none_or(|nulls| nulls.is_valid(element))
                && list.clone().any(|at| is_same(at, element))
        };
        Some(if needs_all { wanted.all(is_found) } else { wanted.any(is_found) })
    });
    Ok(Arc::new(results.collect::<BooleanArray>()))
}

/// `array_to_string` of lists of strings. A NULL element is skipped, unless it has a replacement.
pub fn join([lists, separators, replacements]: [&ArrayRef; 3]) -> Result<ArrayRef> {
    let lists = lists.as_list::<i32>();
    let texts = lists.values().as_string::<i32>();
    let rows = ranges(lists).zip(separators.as_string::<i32>()).zip(replacements.as_string::<i32>());
    let joined = rows.map(|((range, separator), replacement)| {
        let elements = range?.filter_map(|at| texts.is_valid(at).then(|| texts.value(at)).or(replacement));
        Some(elements.collect::<Vec<_>>().join(separator?))
    });
    Ok(Arc::new(joined.collect::<StringArray>()))
}

/// Replaces the elements of all lists.
pub fn map_elements(
    lists: &ArrayRef,
    convert: impl FnOnce(&ArrayRef) -> Result<ArrayRef>,
) -> Result<ArrayRef> {
    let (_, offsets, values, nulls) = lists.as_list::<i32>().clone().into_parts();
    let values = convert(&values)?;
    let field = Arc::new(Field::new_list_field(values.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(field, offsets, values, nulls)?))
}
