//! Converts each cell of a column for the table's column that receives it. A cell that does not fit is sent as written, and
//! spoils no other.

use crate::csv::cell::CellKind::{
    self, CommaGroups, CommaOrThousands, DecimalComma, DecimalPoint, DecoratedInteger,
};
use crate::csv::cell::CellKind::{DigitString, Integer, Missing, PointGroups, PointOrThousands, Year};
use crate::csv::cell::{respell_number, write_number};
use crate::csv::column::{Column, Locale, Target};
use crate::csv::date::{Date, Format};
use crate::csv::dates::{Reading, format_of};
use crate::csv::kinds::JsonType;
use crate::json_string::push_json_string;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conversion {
    AsWritten,
    Boolean,
    Number {
        /// The separator that decides what `1.200` and `1,200` mean, if something shows it.
        decimal: Option<u8>,
        reads_decimal_commas: bool,
        may_have_codes: bool,
        /// Whether the table reads a number in quotes, and keeps its spelling.
        keeps_spelling: bool,
    },
    Date {
        /// Whether the table cannot read the spellings whose month is clear, such as `2026/03/01`.
        respells_unambiguous: bool,
        /// The same for those such as `31.03.2026`, with whether their month comes first.
        respells_month_first: Option<bool>,
    },
}

/// What became of a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Converted {
    Written,
    Empty,
    /// The caller writes it as a string.
    Unchanged,
}

impl Conversion {
    pub(super) fn of(column: &Column, locale: Locale) -> Conversion {
        match (&column.target, column.json_type(locale)) {
            (Target::Time { kind, is_lenient }, _) => {
                Conversion::for_dates(column, locale, kind, *is_lenient)
            }
            (Target::Boolean, _) | (_, JsonType::Boolean) => Conversion::Boolean,
            (target @ Target::Number(_), kind) | (target, kind @ JsonType::Number(_)) => Conversion::Number {
                decimal: if let JsonType::Number(decimal) = kind { Some(decimal) } else { None },
                reads_decimal_commas: column.reads_decimal_commas(locale),
                may_have_codes: column.may_have_codes(),
                keeps_spelling: *target == Target::Number(None),
            },
            (Target::New, _) if column.has_only_dates() || column.kinds().has_only_missing() => {
                Conversion::Date { respells_unambiguous: false, respells_month_first: None }
            }
            _ => Conversion::AsWritten,
        }
    }

    /// `stored` is the type of the table's column.
    fn for_dates(column: &Column, locale: Locale, stored: &str, is_lenient: bool) -> Conversion {
        let format = format_of(stored);
        // A format that begins with the year may give `2026/03/01` another meaning.
        let respells_unambiguous =
            format.map_or(!is_lenient, |format| format.starts_with("%d") || format.starts_with("%m"));
        let pin = match column.dates.reading(locale.order) {
            Some(Reading::Pin(pin)) => Some(pin),
            Some(Reading::ConventionalPin(pin)) if !stored.contains("%m.%d") => Some(pin),
            _ => None,
        };
        let own_format = pin.as_deref().and_then(format_of).filter(|own| Some(*own) != format);
        Conversion::Date {
            respells_unambiguous,
            respells_month_first: own_format.map(|own| own.starts_with("%m")),
        }
    }

    /// Appends a trimmed cell as JSON. `is_quoted` tells whether the file has it in quotes.
    pub(super) fn write(self, text: &str, is_quoted: impl Fn() -> bool, out: &mut Vec<u8>) -> Converted {
        if self == Conversion::AsWritten {
            return Converted::Unchanged;
        }

        let written = CellKind::classify(text);
        match self {
            _ if written == Missing => return Converted::Empty,
            Conversion::Boolean if written == CellKind::Boolean => {
                out.extend(text.bytes().map(|byte| byte.to_ascii_lowercase()));
            }
            Conversion::Number { decimal: Some(b'.'), keeps_spelling: true, .. }
                if loses_zeros(text) && is_quoted() =>
            {
                out.extend([b"\"", text.as_bytes(), b"\""].into_iter().flatten());
            }
            Conversion::Number { .. } if is_padded_digit(text) => out.extend(text.bytes().skip(1)),
            Conversion::Number { decimal, reads_decimal_commas, may_have_codes, .. } => {
                let decimal = match respell_number(text, written).map_or(written, |(_, kind)| kind) {
                    // The table keeps the spelling of a string.
                    DecoratedInteger | DecimalPoint if may_have_codes => None,
                    Year | Integer | DecoratedInteger | DecimalPoint => Some(b'.'),
                    DecimalComma => reads_decimal_commas.then_some(b','),
                    PointOrThousands | CommaOrThousands => decimal,
                    CommaGroups => (decimal != Some(b',')).then_some(b'.'),
                    PointGroups => decimal.filter(|decimal| *decimal == b','),
                    _ => None,
                };
                let Some(decimal) = decimal else { return Converted::Unchanged };
                write_number(out, text, decimal);
            }
            // A Unix time.
            Conversion::Date { .. } if matches!(written, Integer | DecimalPoint) => {
                write_number(out, text, b'.');
            }
            Conversion::Date { respells_unambiguous, respells_month_first } => {
                let may_respell = respells_unambiguous || respells_month_first.is_some();
                let date = (may_respell && written != DigitString).then_some(text).and_then(Date::parse);
                let result = match (date, respells_month_first) {
                    (Some(date @ Date { format: Format::Unambiguous, is_rfc_3339: false, .. }), _)
                        if respells_unambiguous =>
                    {
                        date.write_rfc_3339(false, out)
                    }
                    (Some(date @ Date { format: Format::Numeric { .. }, .. }), Some(is_month_first)) => {
                        date.write_rfc_3339(is_month_first, out)
                    }
                    _ => {
                        push_json_string(out, text.as_bytes());
                        Ok(())
                    }
                };
                result.expect("a string can be written to memory");
            }
            Conversion::Boolean | Conversion::AsWritten => return Converted::Unchanged,
        }
        Converted::Written
    }
}

/// Returns whether a cell is a plain number whose fraction ends with a zero, as the version `1.10` does.
pub(super) fn loses_zeros(text: &str) -> bool {
    text.ends_with('0')
        && text.contains('.')
        && text.starts_with(|first: char| first.is_ascii_digit())
        && text.bytes().all(|byte| byte == b'.' || byte.is_ascii_digit())
        && matches!(CellKind::classify(text), DecimalPoint | PointOrThousands)
}

/// Returns whether a cell is written like the month `01`. Longer numbers with leading zeros are codes.
pub(super) fn is_padded_digit(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0', b'0'..=b'9'])
}
