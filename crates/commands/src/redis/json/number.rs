//! Parses and compares the numbers in documents and paths.

use std::cmp::Ordering;

use crate::arguments::from_text;

/// A number. Integers of any size compare exactly with each other.
#[derive(Clone, Copy, Debug)]
pub(super) enum Number<'a> {
    Integer(i128),
    /// The text of an integer beyond the range of `i128`.
    Huge(&'a [u8]),
    Float(f64),
}

impl<'a> Number<'a> {
    /// Parses a number without leading zeros.
    pub fn parse(text: &'a [u8]) -> Option<Self> {
        from_text(text).map(Number::Integer).or_else(|| {
            let float = from_text(text)?;
            Some(if is_integer(text) { Number::Huge(text) } else { Number::Float(float) })
        })
    }

    pub fn to_f64(self) -> f64 {
        match self {
            Number::Integer(integer) => integer as f64,
            Number::Huge(text) => from_text(text).expect("it has been parsed before"),
            Number::Float(float) => float,
        }
    }

    pub fn compare(self, other: Number<'_>) -> Option<Ordering> {
        let is_negative = |text: &[u8]| text.starts_with(b"-");
        match (self, other) {
            (Number::Integer(left), Number::Integer(right)) => Some(left.cmp(&right)),
            (Number::Float(_), _) | (_, Number::Float(_)) => {
                self.to_f64().partial_cmp(&other.to_f64())
            }
            (Number::Huge(left), Number::Huge(right))
                if is_negative(left) == is_negative(right) =>
            {
                let magnitudes = (left.len(), left).cmp(&(right.len(), right));
                Some(if is_negative(left) { magnitudes.reverse() } else { magnitudes })
            }
            (Number::Huge(left), _) if is_negative(left) => Some(Ordering::Less),
            (Number::Huge(_), _) => Some(Ordering::Greater),
            (Number::Integer(_), Number::Huge(_)) => other.compare(self).map(Ordering::reverse),
        }
    }
}

/// Returns whether the text of a number has neither a fraction nor an exponent.
pub(super) fn is_integer(number: &[u8]) -> bool {
    !number.iter().any(|byte| matches!(byte, b'.' | b'e' | b'E'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_of_any_size_are_ordered_exactly() {
        let huge = |last: u8| format!("1{}{last}", "0".repeat(50));
        let positive = [i128::MAX.to_string(), (1_u128 << 127 | 1).to_string(), huge(1), huge(2)];
        let negative = positive.iter().rev().map(|text| format!("-{text}"));
        let ascending: Vec<_> = negative.chain(["0".to_owned()]).chain(positive.clone()).collect();

        let numbers = || ascending.iter().map(|text| Number::parse(text.as_bytes()).unwrap());
        for (left_rank, left) in numbers().enumerate() {
            for (right_rank, right) in numbers().enumerate() {
                let expected = left_rank.cmp(&right_rank);
                assert_eq!(left.compare(right), Some(expected), "{left:?} and {right:?}");
            }
        }
    }
}
