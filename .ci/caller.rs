//! A caller whose type inference fails if any dependency adds comparisons to an integer type.

use rumord as _;

pub fn is_below(n: u64, x: u32) -> bool {
    n < x.into()
}

pub fn is_below_wide(n: u128, x: u64) -> bool {
    n < x.into()
}
