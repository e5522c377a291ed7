//! `Ranges`: a set of manifest numbers, serialized as a string such as `1-5,9`. A fleet's heartbeats and plans list
//! chunks in this way, so that several thousand chunks take only a few kilobytes.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A sorted set of numbers, stored as runs. Each run is a pair of its first and its last number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Ranges(Vec<(u64, u64)>);

impl Ranges {
    /// Appends a number. The number is ignored unless it is higher than all numbers in the set.
    pub fn push(&mut self, number: u64) {
        match self.0.last_mut() {
            Some((_, last)) if *last >= number => {}
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => self.0.push((number, number)),
        }
    }

    /// Returns whether the set contains the number.
    pub fn contains(&self, number: u64) -> bool {
        let next_run = self.0.partition_point(|(first, _)| *first <= number);
        next_run.checked_sub(1).and_then(|run| self.0.get(run)).is_some_and(|(_, last)| number <= *last)
    }

    /// Returns the numbers in order.
    pub fn iter(&self) -> impl Iterator<Item = u64> + '_ {
        self.0.iter().flat_map(|(first, last)| *first..=*last)
    }

    /// Returns how many numbers there are.
    pub fn len(&self) -> u64 {
        self.0.iter().map(|(first, last)| last - first + 1).sum()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the start and the exclusive end of each run, in order.
    pub(crate) fn bounds(&self) -> impl Iterator<Item = u64> + '_ {
        self.0.iter().flat_map(|(first, last)| [*first, last + 1])
    }
}

impl FromIterator<u64> for Ranges {
    fn from_iter<I: IntoIterator<Item = u64>>(numbers: I) -> Ranges {
        let mut numbers: Vec<u64> = numbers.into_iter().collect();
        numbers.sort_unstable();
        let mut ranges = Ranges::default();
        for number in numbers {
            ranges.push(number);
        }
        ranges
    }
}

impl fmt::Display for Ranges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (first, last)) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            if first == last { write!(f, "{comma}{first}") } else { write!(f, "{comma}{first}-{last}") }?;
        }
        Ok(())
    }
}

impl FromStr for Ranges {
    type Err = String;

    fn from_str(text: &str) -> Result<Ranges, String> {
        let mut ranges = Ranges::default();
        if text.is_empty() {
            return Ok(ranges);
        }
        for part in text.split(',') {
            let number = |digits: &str| digits.parse::<u64>().ok().filter(|number| *number < u64::MAX);
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let range = number(first).zip(number(last)).filter(|(first, last)| first <= last);
            let follows = |first: u64| ranges.0.last().is_none_or(|(_, last)| *last < first);
            match range {
                Some(range) if follows(range.0) => ranges.0.push(range),
                _ => return Err(format!("{part:?} is not a number range that follows the previous one")),
            }
        }
        Ok(ranges)
    }
}

impl From<Ranges> for String {
    fn from(ranges: Ranges) -> String {
        ranges.to_string()
    }
}

impl TryFrom<String> for Ranges {
    type Error = String;

    fn try_from(text: String) -> Result<Ranges, String> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_go_there_and_back() {
        for (numbers, text) in
            [(vec![], ""), (vec![7], "7"), (vec![3, 1, 2, 2, 9], "1-3,9"), (vec![1, 3, 5], "1,3,5")]
        {
            let ranges: Ranges = numbers.iter().copied().collect();
            assert_eq!(ranges.to_string(), text);
            assert_eq!(text.parse::<Ranges>().unwrap(), ranges);
            for number in 0..12 {
                assert_eq!(ranges.contains(number), numbers.contains(&number), "{number} in {text:?}");
            }
            assert_eq!(ranges.len(), ranges.iter().count() as u64);
        }
    }

    #[test]
    fn what_is_no_list_of_ranges_is_refused() {
        for text in ["x", "1,", "2-1", "5,4", "1-3,3", "-1", "1--2", "18446744073709551615"] {
            assert!(text.parse::<Ranges>().is_err(), "{text:?} was taken");
        }
    }
}
