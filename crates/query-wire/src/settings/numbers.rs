//! Numbers with a unit of time or memory, such as `90s` or `64MB`.

/// The units of each kind, largest first, with their size in the smallest.
const UNITS: [&[(&str, f64)]; 2] = [
    &[("d", 86_400e6), ("h", 3600e6), ("min", 60e6), ("s", 1e6), ("ms", 1e3), ("us", 1.0)],
    &[("TB", 1_099_511_627_776.0), ("GB", 1_073_741_824.0), ("MB", 1_048_576.0), ("kB", 1024.0), ("B", 1.0)],
];

/// Returns the units into which a setting's `unit` converts, and its own size.
fn family(unit: &str) -> Option<(&'static [(&'static str, f64)], f64)> {
    let (factor, unit) = unit.strip_prefix('8').map_or((1.0, unit), |unit| (8.0, unit));
    UNITS.into_iter().find_map(|units| Some((units, factor * size_of_unit(units, unit)?)))
}

fn size_of_unit(units: &[(&str, f64)], name: &str) -> Option<f64> {
    units.iter().find(|(known, _)| *known == name).map(|(_, size)| *size)
}

/// Parses a number with an optional unit, and returns it in `unit`.
pub(crate) fn parse(value: &str, unit: &str) -> Option<f64> {
    let value = value.trim();
    let digits = value.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let number = digits.trim().parse::<f64>().ok()?;
    let written = value.strip_prefix(digits)?;
    if written.is_empty() {
        return Some(number);
    }
    let (units, size) = family(unit)?;
    Some(number * size_of_unit(units, written)? / size)
}

/// Prints a number of `unit` in the largest unit that divides it.
pub(crate) fn show(number: f64, unit: &str) -> String {
    if let Some((units, size)) = family(unit).filter(|_| number > 0.0)
        && let Some((name, larger)) = units.iter().find(|(_, larger)| (number * size) % larger == 0.0)
    {
        return format!("{}{name}", number * size / larger);
    }
    // Adding zero turns a negative zero into a positive one.
    (number + 0.0).to_string()
}
