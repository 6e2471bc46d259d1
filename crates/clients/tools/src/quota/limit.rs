//! Quota limits in the notation of command options and form fields.

use tools_common::{Usage, units};

use super::QuotaType;

/// Parses a limit such as `10MiB/s`, `50%` or `0.5`.
pub fn parse_limit(of: QuotaType, text: &str) -> Result<f64, Usage> {
    let text = if of == QuotaType::Request { text.trim_end_matches('%') } else { text }.trim_end_matches("/s");
    if is_byte_rate(of) {
        return match units::size(text, 1).map_err(|error| Usage(error.to_string()))? {
            0 => Err(Usage("must be at least one byte".to_owned())),
            bytes => Ok(bytes as f64),
        };
    }
    let number = text.trim().parse::<f64>().ok().filter(|number| number.is_finite() && *number > 0.0);
    number.ok_or_else(|| Usage("expected a positive number".to_owned()))
}

/// The inverse of [`parse_limit`]. Unlike [`amount`](super::amount), it never rounds.
#[must_use]
pub fn format_limit(of: QuotaType, limit: f64) -> String {
    let units = [("GiB", 30), ("MiB", 20), ("KiB", 10)].map(|(unit, bits)| (unit, limit / f64::from(1 << bits)));
    let unit = units.into_iter().find(|(_, count)| is_byte_rate(of) && count.fract() == 0.0);
    unit.map_or_else(|| limit.to_string(), |(unit, count)| format!("{count}{unit}"))
}

fn is_byte_rate(of: QuotaType) -> bool {
    matches!(of, QuotaType::Produce | QuotaType::Fetch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_round_trip_and_must_be_positive() {
        for of in QuotaType::ALL {
            for limit in [1.0, 1024.0, 1_048_577.0, 3_221_225_472.0] {
                assert_eq!(parse_limit(of, &format_limit(of, limit)).ok(), Some(limit), "{of:?}");
            }
            for invalid in ["", "0", "-1", "NaN", "inf", "much"] {
                assert!(parse_limit(of, invalid).is_err(), "{of:?}: {invalid}");
            }
        }
        assert_eq!(parse_limit(QuotaType::Request, "0.5%").ok(), Some(0.5));
        assert_eq!(parse_limit(QuotaType::Fetch, "2KiB/s").ok(), Some(2048.0));
    }
}
