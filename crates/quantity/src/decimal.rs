//! Prints decimals exactly, from their unscaled integers.

use std::iter::repeat_n;

/// What becomes of the zeros at the end of a fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrailingZeros {
    /// The fraction has as many digits as the scale says.
    Keep,
    /// They are left out, and so is a point without a fraction.
    Trim,
}

/// Appends `unscaled` divided by ten to the power of `scale`, in ASCII and without an exponent. `unscaled` is an
/// integer as Rust prints it, so it can have any size.
pub fn write_decimal(unscaled: &str, scale: isize, zeros: TrailingZeros, out: &mut Vec<u8>) {
    let (sign, digits) = unscaled.split_at(usize::from(unscaled.starts_with('-')));
    let places = scale.unsigned_abs();
    out.extend_from_slice(sign.as_bytes());
    if scale <= 0 {
        out.extend_from_slice(digits.as_bytes());
        out.extend(repeat_n(b'0', if digits == "0" { 0 } else { places }));
        return;
    }

    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(places));
    out.extend_from_slice(if whole.is_empty() { b"0" } else { whole.as_bytes() });
    let shown = if zeros == TrailingZeros::Trim { fraction.trim_end_matches('0') } else { fraction };
    if !shown.is_empty() {
        out.push(b'.');
        out.extend(repeat_n(b'0', places - fraction.len()));
        out.extend_from_slice(shown.as_bytes());
    }
}

/// Returns what [`write_decimal`] appends.
pub fn show_decimal(unscaled: &str, scale: isize, zeros: TrailingZeros) -> String {
    let mut text = Vec::with_capacity(unscaled.len() + scale.unsigned_abs() + 2);
    write_decimal(unscaled, scale, zeros, &mut text);
    String::from_utf8_lossy_owned(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_point_is_placed_by_the_scale() {
        for (unscaled, scale, kept, trimmed) in [
            ("1250", 2, "12.50", "12.5"),
            ("-1200", 2, "-12.00", "-12"),
            ("-50", 4, "-0.0050", "-0.005"),
            ("25", 2, "0.25", "0.25"),
            ("0", 2, "0.00", "0"),
            ("120", 0, "120", "120"),
            ("-12", -2, "-1200", "-1200"),
            ("0", -2, "0", "0"),
        ] {
            assert_eq!(show_decimal(unscaled, scale, TrailingZeros::Keep), kept);
            assert_eq!(show_decimal(unscaled, scale, TrailingZeros::Trim), trimmed);
        }
    }
}
