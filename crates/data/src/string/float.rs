//! Implements floating-point counters. As in Redis, they have the 80-bit precision of an x86
//! `long double`, so 0.1 + 0.2 gives 0.3. The arithmetic is done in software and produces the same
//! result on every host.

use bytes::Bytes;
use rustc_apfloat::ieee::X87DoubleExtended;
use rustc_apfloat::{Float, Round, Status};

use crate::refusal::Refusal;

/// The maximum length of a number's text, as in Redis. The largest number has 4,933 digits.
const TEXT_BYTES_MAX: usize = 5 * 1024 - 1;
/// The number of decimal places that sums are rounded to.
const DECIMALS: usize = 17;
/// The biased exponent at which a number's value equals its significand, read as an integer.
const INTEGER_EXPONENT: u32 = 16_383 + 63;

/// A number that may be infinite, but not NaN.
#[derive(Clone, Copy)]
pub struct LongDouble(X87DoubleExtended);

impl LongDouble {
    /// Parses a decimal number. Returns `None` if the text is invalid, or if the number overflows
    /// or underflows.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok().filter(|text| text.len() <= TEXT_BYTES_MAX)?;
        // Validate with the `f64` parser first, because the library is more lenient. For example,
        // it accepts an exponent without digits.
        text.parse::<f64>().ok().filter(|number| !number.is_nan())?;
        if text.contains(['i', 'I']) {
            return Some(LongDouble(X87DoubleExtended::INFINITY));
        }
        let parsed = X87DoubleExtended::from_str_r(text, Round::NearestTiesToEven).ok()?;
        let underflows = parsed.value.is_zero() && parsed.status != Status::OK;
        (parsed.value.is_finite() && !underflows).then_some(LongDouble(parsed.value))
    }

    /// Returns whether the number is finite.
    pub fn is_finite(self) -> bool {
        self.0.is_finite()
    }

    /// Adds the number in `text`, and returns the sum as text without an exponent.
    pub fn plus(self, text: &[u8]) -> Result<Bytes, Refusal> {
        let sum = (self.0 + LongDouble::parse(text).ok_or(Refusal::NotAFloat)?.0).value;
        if !sum.is_finite() {
            return Err(Refusal::FloatOverflow);
        }

        let bits = sum.abs().to_bits();
        let exponent = (bits >> 64) as u32;
        let significand = bits as u64;
        let digits = match exponent.checked_sub(INTEGER_EXPONENT) {
            Some(shift) => format_shifted_left(significand, shift),
            None => format_shifted_right(significand, INTEGER_EXPONENT - exponent),
        };
        let sign = if sum.is_negative() && digits != "0" { "-" } else { "" };
        Ok(format!("{sign}{digits}").into())
    }
}

/// Formats `significand * 2^shift` as a decimal number.
fn format_shifted_left(significand: u64, shift: u32) -> String {
    const BASE: u128 = 10_u128.pow(18);
    let mut limbs = vec![1];
    let powers = (0..shift).step_by(64).map(|done| 1_u128 << (shift - done).min(64));
    for factor in powers.chain([u128::from(significand)]) {
        let mut carry = 0;
        for limb in &mut limbs {
            let product = *limb * factor + carry;
            *limb = product % BASE;
            carry = product / BASE;
        }
        while carry > 0 {
            limbs.push(carry % BASE);
            carry /= BASE;
        }
    }

    let digits: Vec<_> = limbs.iter().rev().map(|limb| format!("{limb:018}")).collect();
    digits.concat().trim_start_matches('0').to_owned()
}

/// Formats `significand / 2^shift` as a decimal number, rounding half to even. `shift` must be
/// positive.
fn format_shifted_right(significand: u64, shift: u32) -> String {
    const SCALE: u128 = 10_u128.pow(DECIMALS as u32);
    let scaled = u128::from(significand) * SCALE;
    let shift = shift.min(127);
    let odd = (scaled >> shift) & 1;
    let rounded = (scaled + (1 << (shift - 1)) - 1 + odd) >> shift;
    let digits = format!("{}.{:0DECIMALS$}", rounded / SCALE, rounded % SCALE);
    digits.trim_end_matches('0').trim_end_matches('.').to_owned()
}
