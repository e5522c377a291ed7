//! Makes a few records that stand for all rows of CSV. If these fit a table, so does each row, which then need not be
//! converted to find that out.

use crate::csv::cell::CellKind::{Boolean, CommaOrThousands, PointOrThousands};
use crate::csv::column::{Column, Locale, Target};
use crate::csv::conversion::{Conversion, Converted};
use crate::csv::dates::Reading;
use crate::csv::kinds::JsonType;
use crate::csv::notes::has_unclear_numbers;
use crate::csv::types::ColumnTypes;
use crate::json_string::push_json_string;

impl ColumnTypes {
    /// Returns JSON records that fit a table only if all rows do. `None` if a column has cells of several kinds.
    pub fn representatives(&self) -> Option<Vec<Vec<u8>>> {
        let mut records: Vec<Vec<u8>> = Vec::new();
        for column in self.columns.iter().filter(|column| !column.is_empty()) {
            let values = values_of(column, self.locale).filter(|_| !column.is_system)?;
            records.resize(records.len().max(values.len()), Vec::new());
            for (record, value) in records.iter_mut().zip(values) {
                record.push(if record.is_empty() { b'{' } else { b',' });
                push_json_string(record, column.name.as_bytes());
                record.push(b':');
                record.extend(value);
            }
        }
        for record in &mut records {
            record.push(b'}');
        }
        Some(records)
    }
}

fn values_of(column: &Column, locale: Locale) -> Option<Vec<Vec<u8>>> {
    let kind = column.json_type(locale);
    match Conversion::of(column, locale) {
        _ if matches!(column.target, Target::Unknown | Target::Other) => None,
        Conversion::AsWritten => Some(vec![br#""text""#.to_vec()]),
        _ if !column.has_values() => Some(Vec::new()),
        Conversion::Boolean => column.kinds().has_only(&[Boolean]).then(|| vec![b"true".to_vec()]),
        Conversion::Number { .. } => {
            let is_regular = matches!(kind, JsonType::Number(_))
                && column.first_non_number.is_none()
                && !has_unclear_numbers(column, kind, locale);
            let mut numbers = column.numbers.representatives();
            // A number such as `1,200` was measured as a fraction.
            let thousands = if kind == JsonType::Number(b',') { PointOrThousands } else { CommaOrThousands };
            numbers.extend(column.kinds().has(thousands).then(|| "999999".to_owned()));
            is_regular.then(|| numbers.into_iter().map(String::into_bytes).collect())
        }
        conversion @ Conversion::Date { .. } => {
            let has_one_format = match column.dates.reading(locale.order)? {
                Reading::Inferred(_) => true,
                Reading::Pin(_) | Reading::ConventionalPin(_) => column.dates.has_one_kind(),
                Reading::Ambiguous(_) | Reading::Mixed => false,
            };
            let has_format = matches!(&column.target, Target::Time { kind, .. } if kind.contains('('));
            let is_uniform =
                has_one_format && column.has_only_dates() && !column.dates.may_fit_in_part(has_format);
            let first = column.first_date.as_ref().filter(|_| is_uniform)?;
            let mut value = Vec::new();
            (conversion.write(&first.text, || false, &mut value) == Converted::Written).then(|| vec![value])
        }
    }
}
