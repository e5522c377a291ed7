//! Limits the memory that one record needs while it becomes a row. A list that exceeds the limits is stored as JSON
//! text (it is *unparsed*). They apply since version 2 of the inference algorithm.
//!
//! Each list item needs a *cell* (a slot for a value) in every column of its list, even where it has no value. So a
//! few kilobytes of JSON can expand to millions of cells.

use std::collections::HashMap;

use crate::inference::document::{is_empty_value, text_of};
use crate::inference::kind::Kind;
use crate::inference::names::looks_like_data;
use crate::inference::tree::{DEPTH_MAX, FIELDS_MAX, LEAVES_MAX, Node};
use crate::values::json::{Json, Limits};

/// The maximum numbers of a record's values that are parsed individually.
pub(super) const VALUES_MAX: Limits = Limits { in_lists: 1 << 19, in_objects: 1 << 16, at_top: 1 << 17 };

/// A record of up to this size cannot exceed [`VALUES_MAX`].
pub(super) const FEW_VALUES_BYTES: usize = 256 << 10;

/// The maximum number of cells in the lists of one record.
pub(super) const CELLS_MAX: usize = 1 << 20;

/// Estimates the cells of a value: a tree of the columns that it has or may get, with the item counts of its lists.
#[derive(Default)]
struct CellEstimate<'k> {
    /// Whether this is an existing leaf column, whose values never get child columns.
    is_leaf: bool,
    /// For a list, the total number of its items, and the estimate of its item column.
    items: usize,
    element: Option<Box<CellEstimate<'k>>>,
    fields: HashMap<&'k str, CellEstimate<'k>>,
}

/// Replaces each list of a record by raw JSON if its cells, with those of the lists before it, would exceed
/// [`CELLS_MAX`].
pub(super) fn unparse_long_lists(root: &Node, record: &mut Json<'_>) {
    // Most records have so few items that they stay within the limit even with the maximum number of columns.
    if matches!(record, Json::Map(_)) && items_in(record) * LEAVES_MAX > CELLS_MAX {
        let mut cells_left = CELLS_MAX;
        unparse_within(Some(root), record, &mut cells_left);
    }
}

/// Returns the number of items in all lists within a value.
fn items_in(value: &Json<'_>) -> usize {
    match value {
        Json::List(items) => items.len() + items.iter().map(items_in).sum::<usize>(),
        Json::Map(entries) => entries.iter().map(|(_, item)| items_in(item)).sum(),
        _ => 0,
    }
}

/// Charges each list within `value` to `cells_left`, and unparses those that do not fit. `column` is the value's
/// column, if it exists.
fn unparse_within(column: Option<&Node>, value: &mut Json<'_>, cells_left: &mut usize) {
    let may_be = |kind| column.is_none_or(|column| column.kind == kind);
    match value {
        Json::Map(entries) if may_be(Kind::Struct) => {
            let fields = column.iter().flat_map(|column| &column.fields);
            let fields: HashMap<&str, &Node> = fields.map(|field| (field.key.as_str(), field)).collect();
            for (key, item) in entries {
                unparse_within(fields.get(&**key).copied(), item, cells_left);
            }
        }
        Json::List(_)
            if may_be(Kind::List) && (!is_empty_value(value) || column.is_some_and(Node::is_declared)) =>
        {
            let mut estimate = column.map_or_default(CellEstimate::of);
            let mut new_columns_left = DEPTH_MAX * LEAVES_MAX;
            estimate.add(value, DEPTH_MAX, &mut new_columns_left);
            // An estimate that ran out of columns is incomplete, so assume the worst case.
            let cells = if new_columns_left == 0 { items_in(value) * LEAVES_MAX } else { estimate.cells() };
            match cells_left.checked_sub(cells) {
                Some(remaining_cells) => *cells_left = remaining_cells,
                None => *value = Json::Unparsed(text_of(value).into()),
            }
        }
        _ => {}
    }
}

impl<'k> CellEstimate<'k> {
    fn of(column: &'k Node) -> CellEstimate<'k> {
        let fields = column.fields.iter().map(|field| (field.key.as_str(), CellEstimate::of(field)));
        match column.kind {
            Kind::List => CellEstimate {
                element: fields.map(|(_, items)| Box::new(items)).next(),
                ..CellEstimate::default()
            },
            Kind::Struct => CellEstimate { fields: fields.collect(), ..CellEstimate::default() },
            _ => CellEstimate { is_leaf: true, ..CellEstimate::default() },
        }
    }

    /// Adds a value. `new_columns_left` is how many more columns may be added, which limits the estimate's own memory.
    fn add(&mut self, value: &'k Json<'_>, depth_left: usize, new_columns_left: &mut usize) {
        let Some(depth_left) = depth_left.checked_sub(1).filter(|_| !self.is_leaf) else { return };
        match value {
            Json::List(items) => {
                self.items += items.len();
                let element = self.element.get_or_insert_default();
                for item in items {
                    element.add(item, depth_left, new_columns_left);
                }
            }
            Json::Map(entries) => {
                for (key, item) in entries {
                    let is_new = !self.fields.contains_key(&**key);
                    // Skip a new key that inference would give no column, or for which the estimate has no space.
                    if is_new
                        && (*new_columns_left == 0
                            || self.fields.len() >= FIELDS_MAX
                            || is_empty_value(item)
                            || looks_like_data(key))
                    {
                        continue;
                    }
                    *new_columns_left -= usize::from(is_new);
                    self.fields.entry(key).or_default().add(item, depth_left, new_columns_left);
                }
            }
            _ => {}
        }
    }

    /// Returns how many cells each value needs. An inner list needs one, besides those of its items.
    fn width(&self) -> usize {
        self.fields.values().map(CellEstimate::width).sum::<usize>().clamp(1, LEAVES_MAX)
    }

    /// Returns the total number of cells in all lists within this value.
    fn cells(&self) -> usize {
        let list_cells =
            self.element.as_ref().map_or(0, |element| self.items * element.width() + element.cells());
        list_cells + self.fields.values().map(CellEstimate::cells).sum::<usize>()
    }
}
