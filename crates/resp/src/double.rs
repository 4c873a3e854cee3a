//! Formats floating point numbers the way Redis does.

/// The largest magnitude up to which whole numbers are written out with all their digits.
const INTEGER_MAX: f64 = (1_u64 << 62) as f64;

/// Formats `number` with the fewest digits that identify it uniquely, in the notation that Redis
/// 7.2 would choose.
pub fn format_double(number: f64) -> String {
    if number.fract() == 0.0 && (1.0..=INTEGER_MAX).contains(&number.abs()) {
        return (number as i64).to_string();
    }

    let scientific = format!("{number:e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_ascii_lowercase();
    };

    let exponent: i32 = exponent.parse().expect("an exponent is a number");
    let last_digit_exponent =
        exponent + 1 - mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
    if (-6..=7).contains(&last_digit_exponent) || exponent.abs() < 4 {
        number.to_string()
    } else {
        format!("{mantissa}e{exponent:+}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_are_formatted_as_in_redis_replies() {
        let replies = "0 -0 -3 0.1 inf -inf nan 4000000000000000000 5e+18 123456789123450000000 \
            1.2345678912345678e+24 0.000001 1e-7 1.5e-6 1.2345e-4 0.0012345678 1234.12345678 \
            1.234512345678e+4 1700000000.123456 5e-324";
        for text in replies.split(' ') {
            assert_eq!(format_double(text.parse().unwrap()), text);
        }
    }
}
