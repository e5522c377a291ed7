//! `Column`: a path of the decoded JSON with its type, and the walk that lists them for any format.

/// The step of a path that leads to the items of a list.
const ITEMS: &str = "[]";

/// A table has at most so many levels and columns.
const DEPTH_MAX: usize = 8;
const COLUMNS_MAX: usize = 1000;

/// JSON Schema has types without a column, so the number of columns does not bound the walk.
const VISITS_MAX: usize = 100_000;

/// The key of a value that is not a record.
pub(crate) const VALUE: &str = "value";

/// The type of decimals whose values each have their own scale.
pub(crate) const ANY_DECIMAL: &str = "decimal(38,18)";

/// A column that a schema declares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its keys. `[]` leads to the items of a list.
    pub path: Vec<String>,
    /// Its type, as a pin names it.
    pub kind: String,
}

/// What a type of a schema becomes in a table. `T` identifies a type.
pub(crate) enum Layout<T> {
    Scalar(String),
    List(T),
    Struct(Vec<(String, T)>),
    /// The first value chooses.
    Unknown,
}

impl<T> Layout<T> {
    pub(crate) fn of(kind: &str) -> Layout<T> {
        Layout::Scalar(kind.to_owned())
    }

    /// A table has no decimal with more than 38 digits.
    pub(crate) fn decimal(precision: u64, scale: u64) -> Layout<T> {
        match precision.max(scale) {
            digits @ 1..=38 => Layout::Scalar(format!("decimal({digits},{scale})")),
            _ => Layout::of("text"),
        }
    }
}

struct Walk<'w, T> {
    layout: &'w dyn Fn(&T) -> Layout<T>,
    may_nest: &'w dyn Fn(&str) -> bool,
    path: Vec<String>,
    /// The structs that contain the current type.
    above: Vec<T>,
    visits: usize,
    columns: Vec<Column>,
}

/// Returns the columns of a value. Recursion, what is nested too deeply, and a list or struct whose key fails `may_nest`
/// become JSON.
pub(crate) fn columns<T: PartialEq>(
    root: T,
    layout: &dyn Fn(&T) -> Layout<T>,
    may_nest: &dyn Fn(&str) -> bool,
) -> Vec<Column> {
    let mut walk =
        Walk { layout, may_nest, path: Vec::new(), above: Vec::new(), visits: 0, columns: Vec::new() };
    match layout(&root) {
        Layout::Struct(fields) => walk.fields(root, fields),
        _ => walk.visit(VALUE.to_owned(), root),
    }
    walk.columns
}

impl<T: PartialEq> Walk<'_, T> {
    fn fields(&mut self, parent: T, fields: Vec<(String, T)>) {
        self.above.push(parent);
        for (key, field) in fields {
            self.visit(key, field);
        }
        self.above.pop();
    }

    fn visit(&mut self, step: String, own: T) {
        self.visits += 1;
        if self.columns.len() >= COLUMNS_MAX || self.visits > VISITS_MAX {
            return;
        }
        let is_open = (step == ITEMS || (self.may_nest)(&step)) && !self.above.contains(&own);
        self.path.push(step);
        let is_open = is_open && self.path.len() < DEPTH_MAX;
        match (self.layout)(&own) {
            Layout::Scalar(kind) => self.columns.push(Column { path: self.path.clone(), kind }),
            Layout::List(items) if is_open => self.visit(ITEMS.to_owned(), items),
            Layout::Struct(fields) if is_open && !fields.is_empty() => self.fields(own, fields),
            Layout::List(_) | Layout::Struct(_) => {
                self.columns.push(Column { path: self.path.clone(), kind: "json".to_owned() });
            }
            Layout::Unknown => {}
        }
        self.path.pop();
    }
}
