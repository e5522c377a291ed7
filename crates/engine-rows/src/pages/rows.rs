//! `Selection`: some rows of a row group, in ascending order.

use std::collections::VecDeque;
use std::ops::Range;

use datafusion::arrow::buffer::ScalarBuffer;

/// Rows in ascending order. It is never empty.
#[derive(Clone, Debug)]
pub(super) enum Rows {
    Range(Range<usize>),
    List(ScalarBuffer<u32>),
}

impl Rows {
    /// Returns `None` if the list is empty.
    pub(super) fn from_list(rows: Vec<u32>) -> Option<Rows> {
        let span = *rows.first()? as usize..*rows.last()? as usize + 1;
        Some(if span.len() == rows.len() { Rows::Range(span) } else { Rows::List(rows.into()) })
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Rows::Range(rows) => rows.len(),
            Rows::List(rows) => rows.len(),
        }
    }

    /// Returns the range from its first to its last row.
    pub(super) fn span(&self) -> Range<usize> {
        match self {
            Rows::Range(rows) => rows.clone(),
            Rows::List(rows) => {
                rows.first().map_or(0, |row| *row as usize)..rows.last().map_or(0, |row| *row as usize + 1)
            }
        }
    }

    /// Returns its rows before `end`, of which there must be one, and the others.
    pub(super) fn split_at_row(self, end: usize) -> (Rows, Option<Rows>) {
        let count = match &self {
            Rows::Range(rows) => end - rows.start,
            Rows::List(rows) => rows.partition_point(|row| (*row as usize) < end),
        };
        self.split_after(count)
    }

    /// Returns its first `count` rows, which must be at least one, and the others.
    fn split_after(self, count: usize) -> (Rows, Option<Rows>) {
        match self {
            all if all.len() <= count => (all, None),
            Rows::Range(rows) => {
                (Rows::Range(rows.start..rows.start + count), Some(Rows::Range(rows.start + count..rows.end)))
            }
            Rows::List(rows) => {
                (Rows::List(rows.slice(0, count)), Some(Rows::List(rows.slice(count, rows.len() - count))))
            }
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "`Selection::new` has checked the rows")]
    pub(super) fn append_to(&self, list: &mut Vec<u32>) {
        match self {
            Rows::Range(rows) => list.extend(rows.start as u32..rows.end as u32),
            Rows::List(rows) => list.extend_from_slice(rows),
        }
    }
}

/// Some rows of a row group.
#[derive(Clone, Debug, Default)]
pub struct Selection(pub(super) VecDeque<Rows>);

impl Selection {
    /// Takes ascending ranges. Returns `None` if a row is too large for a reader.
    pub fn new(ranges: impl IntoIterator<Item = Range<usize>>) -> Option<Selection> {
        let ranges = ranges.into_iter().filter(|rows| !rows.is_empty());
        ranges
            .map(|rows| u32::try_from(rows.end).is_ok().then_some(Rows::Range(rows)))
            .collect::<Option<_>>()
            .map(Selection)
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.0.iter().map(Rows::len).sum()
    }

    /// Returns whether it has no row.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns its rows as ranges.
    pub fn ranges(&self) -> Vec<Range<usize>> {
        let mut ranges: Vec<Range<usize>> = Vec::new();
        let mut add = |rows: Range<usize>| match ranges.last_mut() {
            Some(last) if last.end == rows.start => last.end = rows.end,
            _ => ranges.push(rows),
        };
        for rows in &self.0 {
            match rows {
                Rows::Range(rows) => add(rows.clone()),
                Rows::List(rows) => rows.iter().for_each(|row| add(*row as usize..*row as usize + 1)),
            }
        }
        ranges
    }

    /// Removes up to `rows_max` first rows. Small pieces are joined, and a large one stays as it is.
    pub(super) fn pop_batch(&mut self, rows_max: usize) -> Option<Rows> {
        let (first, rest) = self.0.pop_front()?.split_after(rows_max);
        let mut room = rows_max - first.len();
        let fits = |next: &mut Rows, room: usize| next.len() <= room && next.len() <= rows_max / 2;
        if rest.is_some()
            || first.len() > rows_max / 2
            || !self.0.front_mut().is_some_and(|next| fits(next, room))
        {
            self.put_back(rest);
            return Some(first);
        }

        let mut joined = Vec::new();
        first.append_to(&mut joined);
        while let Some(next) = self.0.pop_front_if(|next| fits(next, room)) {
            room -= next.len();
            next.append_to(&mut joined);
        }
        Rows::from_list(joined)
    }

    pub(super) fn put_back(&mut self, rows: Option<Rows>) {
        if let Some(rows) = rows {
            self.0.push_front(rows);
        }
    }
}
