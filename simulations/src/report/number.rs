//! Numbers for display.

/// Formats `value` with at least three significant digits and without an exponent.
pub fn significant(value: f64) -> String {
    if value == 0.0 {
        return "0".to_owned();
    }
    let magnitude = libm::floor(libm::log10(value.abs()));
    // A value from 1 to 10 has magnitude 0, and needs two decimals for three digits.
    let decimals = (2.0 - magnitude).clamp(0.0, 12.0) as usize;
    format!("{value:.decimals$}")
}

/// Formats `value` with these `decimals`, or as a dash if it is missing (NaN).
pub fn fixed(value: f64, decimals: usize) -> String {
    match value.is_nan() {
        true => "-".to_owned(),
        false => format!("{value:.decimals$}"),
    }
}

/// Formats a share from 0 to 1 as a percentage.
pub fn percent(share: f64) -> String {
    format!("{} %", significant(share * 100.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_no_exponent() {
        let shown = [1821.4, 12.34, 0.5, 0.0, 2.5e-7].map(significant);
        assert_eq!(shown, ["1821", "12.3", "0.500", "0", "0.000000250"]);
        assert_eq!(percent(8e-4), "0.0800 %");
    }
}
