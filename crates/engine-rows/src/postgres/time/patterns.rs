//! The patterns of `to_char`, `to_timestamp` and `to_date`, and parsing by a pattern.

use datafusion::error::{DataFusionError, Result};

use crate::postgres::time::calendar::{checked, make_date, make_time};
use crate::postgres::time::{DAY, SECOND, Zone, rejected};

/// All of `PostgreSQL`'s keywords, so that none is taken for literal text. Each comes before its prefixes.
const KEYWORDS: [&str; 54] = [
    "A.D.", "A.M.", "AD", "AM", "B.C.", "BC", "CC", "DAY", "DDD", "DD", "DY", "D", "FF1", "FF2", "FF3",
    "FF4", "FF5", "FF6", "FX", "HH24", "HH12", "HH", "IDDD", "ID", "IW", "IYYY", "IYY", "IY", "I", "J", "MI",
    "MM", "MONTH", "MON", "MS", "OF", "P.M.", "PM", "Q", "RM", "SSSSS", "SSSS", "SS", "TZH", "TZM", "TZ",
    "US", "WW", "W", "Y,YYY", "YYYY", "YYY", "YY", "Y",
];

/// The keywords that may also be capitalised.
const NAMES: [&str; 4] = ["DAY", "DY", "MONTH", "MON"];

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

pub(super) const DAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Case {
    Upper,
    Lower,
    Capitalised,
}

#[derive(Clone, Copy)]
pub(super) struct Field {
    /// The keyword in upper case.
    pub(super) keyword: &'static str,
    pub(super) case: Case,
    /// False after `FM`.
    pub(super) is_padded: bool,
    /// The case of `TH`, if it follows.
    pub(super) ordinal: Option<Case>,
}

#[derive(Clone, Copy)]
pub(super) enum Item {
    Field(Field),
    Literal(char),
}

pub(super) fn unsupported(keyword: &str) -> DataFusionError {
    let hint = "use patterns such as YYYY, MM, DD, HH24, MI, SS and US, and put other text in double quotes";
    rejected("0A000", format!("the pattern \"{keyword}\" is not supported here"), hint)
}

pub(super) fn parse_pattern(mut pattern: &str) -> Result<Vec<Item>> {
    let mut items = Vec::new();
    while !pattern.is_empty() {
        let unpadded = pattern.strip_prefix("FM").or_else(|| pattern.strip_prefix("fm"));
        pattern = unpadded.unwrap_or(pattern);
        if pattern.starts_with("TM") || pattern.starts_with("tm") {
            return Err(unsupported("TM"));
        }

        if let Some((keyword, case, rest)) = leading_keyword(pattern) {
            let ordinal = match rest.get(..2) {
                Some("TH") => Some(Case::Upper),
                Some("th") => Some(Case::Lower),
                Some("SP") => return Err(unsupported("SP")),
                _ => None,
            };
            items.push(Item::Field(Field { keyword, case, is_padded: unpadded.is_none(), ordinal }));
            pattern = rest.get(if ordinal.is_some() { 2 } else { 0 }..).unwrap_or_default();
            continue;
        }

        let mut characters = pattern.chars();
        match characters.next() {
            Some('"') => {
                while let Some(next) = characters.next().filter(|next| *next != '"') {
                    items.push(Item::Literal(if next == '\\' {
                        characters.next().unwrap_or(next)
                    } else {
                        next
                    }));
                }
            }
            Some('\\') if characters.as_str().starts_with('"') => {
                items.extend(characters.next().map(Item::Literal));
            }
            other => items.extend(other.map(Item::Literal)),
        }
        pattern = characters.as_str();
    }
    Ok(items)
}

fn leading_keyword(pattern: &str) -> Option<(&'static str, Case, &str)> {
    KEYWORDS.into_iter().find_map(|keyword| {
        let (written, rest) = pattern.split_at_checked(keyword.len())?;
        let is_lower = |text: &str| !text.bytes().any(|letter| letter.is_ascii_uppercase());
        let case = match written {
            _ if !written.eq_ignore_ascii_case(keyword) => return None,
            _ if written == keyword => Case::Upper,
            _ if is_lower(written) => Case::Lower,
            _ if NAMES.contains(&keyword) && is_lower(written.get(1..)?) => Case::Capitalised,
            _ => return None,
        };
        Some((keyword, case, rest))
    })
}

/// The values that a text has for the fields of a pattern.
#[derive(Default)]
pub(super) struct Scanned {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    hour: i64,
    minute: i64,
    microseconds: i64,
    has_12_hours: bool,
    is_afternoon: bool,
    /// The sign and the seconds of `TZH` and `TZM`.
    offset: Option<(i64, i64)>,
}

impl Scanned {
    /// Reads a text. As in `PostgreSQL`, any separator stands for any other, the text may end early, and the rest of a
    /// longer one is ignored. Other literal text must match, where `PostgreSQL` would skip any character.
    pub(super) fn read(text: &str, pattern: &[Item]) -> Result<Scanned> {
        let mismatch = || {
            let hint = "the pattern needs a year, and a field for each number, as in 'YYYY-MM-DD HH24:MI:SS'";
            rejected("22007", format!("\"{text}\" does not match the pattern"), hint)
        };
        let mut scanned = Scanned::default();
        let mut rest = text;
        for (position, item) in pattern.iter().enumerate() {
            rest = rest.trim_start();
            if rest.is_empty() {
                break;
            }
            let next = pattern.get(position + 1);
            let is_before_sign = matches!(next, Some(Item::Field(Field { keyword: "TZH", .. })));
            let is_separator = |it: char| it.is_ascii_punctuation() && !(is_before_sign && "+-".contains(it));
            rest = match *item {
                Item::Field(field) => scanned.read_field(field, rest, next)?.ok_or_else(mismatch)?,
                Item::Literal(literal) if literal.is_whitespace() || literal.is_ascii_punctuation() => {
                    rest.strip_prefix(is_separator).unwrap_or(rest)
                }
                Item::Literal(literal) => rest.strip_prefix(literal).ok_or_else(mismatch)?,
            };
        }
        if scanned.year.is_none() || (scanned.has_12_hours && !(1..=12).contains(&scanned.hour)) {
            return Err(mismatch());
        }
        Ok(scanned)
    }

    /// Returns the text after the field, or `None` if the text does not match.
    fn read_field<'t>(
        &mut self,
        field: Field,
        text: &'t str,
        next: Option<&Item>,
    ) -> Result<Option<&'t str>> {
        let name = |names: &[&str], length: usize| {
            (1..).zip(names).find_map(|(number, name): (i64, _)| {
                let (written, rest) = text.split_at_checked(name.len().min(length))?;
                written.eq_ignore_ascii_case(name.get(..written.len())?).then_some((number, rest))
            })
        };
        let length = if matches!(field.keyword, "MON" | "DY") { 3 } else { usize::MAX };
        let found = match field.keyword {
            _ if field.ordinal.is_some() => return Err(unsupported("TH")),
            "MONTH" | "MON" => name(&MONTHS, length).inspect(|(month, _)| self.month = Some(*month)),
            "DAY" | "DY" => name(&DAYS, length),
            "AM" | "PM" => name(&["AM", "PM"], length).inspect(|(half, _)| {
                self.has_12_hours = true;
                self.is_afternoon = *half == 2;
            }),
            _ => return self.read_number(field, text, next),
        };
        Ok(found.map(|(_, rest)| rest))
    }

    fn read_number<'t>(
        &mut self,
        field: Field,
        text: &'t str,
        next: Option<&Item>,
    ) -> Result<Option<&'t str>> {
        let width = match field.keyword {
            "US" | "FF6" => 6,
            "YYYY" => 4,
            "MS" | "FF3" => 3,
            "YY" | "MM" | "DD" | "HH24" | "HH12" | "HH" | "MI" | "SS" | "TZH" | "TZM" => 2,
            other => return Err(unsupported(other)),
        };

        let unsigned = text.strip_prefix(['+', '-']).filter(|_| field.keyword == "TZH").unwrap_or(text);
        // A number has a fixed width only if digits may follow it.
        let is_fixed = field.is_padded
            && match next {
                Some(Item::Field(next)) => {
                    !NAMES.contains(&next.keyword) && !["AM", "PM"].contains(&next.keyword)
                }
                Some(Item::Literal(literal)) => literal.is_ascii_digit(),
                None => false,
            };
        let available = unsigned.bytes().take_while(u8::is_ascii_digit).count();
        let length = if is_fixed { width } else { available };
        let Some((digits, rest)) = unsigned.split_at_checked(length).filter(|_| length <= available) else {
            return Ok(None);
        };
        let Ok(number) = digits.parse::<i32>().map(i64::from) else { return Ok(None) };

        match field.keyword {
            "YY" if length < 4 && number >= 100 => return Ok(None),
            "YY" if length < 4 => self.year = Some(number + if number < 70 { 2000 } else { 1900 }),
            "YYYY" | "YY" => self.year = Some(number),
            "MM" => self.month = Some(number),
            "DD" => self.day = Some(number),
            "HH24" => self.hour = number,
            "HH12" | "HH" => {
                self.hour = number;
                self.has_12_hours = true;
            }
            "MI" => self.minute = number,
            "SS" if number < 60 => self.microseconds += number * SECOND,
            "TZH" if number < 16 => {
                self.offset = Some((if text.starts_with('-') { -1 } else { 1 }, number * 3600));
            }
            "TZM" if number < 60 => self.offset.get_or_insert((1, 0)).1 += number * 60,
            "US" | "MS" | "FF3" | "FF6" if length <= width => {
                self.microseconds += (length..6).fold(number, |fraction, _| fraction * 10);
            }
            _ => return Ok(None),
        }
        Ok(Some(rest))
    }

    fn local(&self) -> Result<i64> {
        let hour =
            if self.has_12_hours { self.hour % 12 + 12 * i64::from(self.is_afternoon) } else { self.hour };
        // Unlike a literal, a pattern has no hour 24.
        let time = make_time(if hour < 24 { hour } else { i64::MAX }, self.minute, self.microseconds)?;
        Ok(make_date(self.year.unwrap_or(0), self.month.unwrap_or(1), self.day.unwrap_or(1))? + time)
    }

    pub(super) fn days(&self) -> Result<i64> {
        Ok(self.local()?.div_euclid(DAY))
    }

    pub(super) fn instant(&self, session: Zone) -> Result<i64> {
        let local = self.local()?;
        checked(
            self.offset.map_or_else(|| session.instant(local), |(sign, east)| local - sign * east * SECOND),
        )
    }
}
