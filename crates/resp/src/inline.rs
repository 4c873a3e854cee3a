//! Splits inline requests into words, using the quoting rules of `redis-cli` (Redis's
//! `sdssplitargs`).

use bytes::Bytes;

/// Splits `line` into words. Returns `None` if a quote is not closed, or is closed in the middle of
/// a word.
///
/// Inside double quotes, `\n \r \t \b \a \xHH` have their usual meanings, and any other escaped
/// byte stands for itself. Inside single quotes, the only escape is `\'`.
pub(crate) fn split(line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let (word, tail) = word(rest)?;
        words.push(Bytes::from(word));
        rest = tail.trim_ascii_start();
    }
    Some(words)
}

/// Returns the first word of `text` and the remaining text.
fn word(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut word = Vec::new();
    let mut rest = text;
    while let [first, tail @ ..] = rest {
        match first {
            b'"' | b'\'' => {
                let tail = quoted(*first, tail, &mut word)?;
                return tail.first().is_none_or(u8::is_ascii_whitespace).then_some((word, tail));
            }
            byte if byte.is_ascii_whitespace() => break,
            byte => word.push(*byte),
        }
        rest = tail;
    }
    Some((word, rest))
}

/// Appends the text before the closing `quote` to `word`, and returns the text after the quote.
fn quoted<'a>(quote: u8, mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let byte;
        (byte, rest) = match rest {
            [] => return None,
            [first, tail @ ..] if *first == quote => return Some(tail),
            [b'\\', b'x', high, low, tail @ ..]
                if quote == b'"' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (nibble(*high) << 4 | nibble(*low), tail)
            }
            [b'\\', escaped, tail @ ..] if quote == b'"' => match escaped {
                b'n' => (b'\n', tail),
                b'r' => (b'\r', tail),
                b't' => (b'\t', tail),
                b'b' => (0x08, tail),
                b'a' => (0x07, tail),
                other => (*other, tail),
            },
            [b'\\', b'\'', tail @ ..] if quote == b'\'' => (b'\'', tail),
            [byte, tail @ ..] => (*byte, tail),
        };
        word.push(byte);
    }
}

fn nibble(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        _ => (digit | 0x20) - b'a' + 10,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Option<Vec<Vec<u8>>> {
        Some(split(line.as_bytes())?.iter().map(|word| word.to_vec()).collect())
    }

    #[test]
    fn words_are_separated_by_any_whitespace() {
        assert_eq!(words("  SET  a\tb "), Some(vec![b"SET".into(), b"a".into(), b"b".into()]));
        assert_eq!(words(""), Some(vec![]));
    }

    #[test]
    fn quotes_and_escapes_follow_redis_cli() {
        assert_eq!(
            words(r#"SET "a b\x00\n" 'it\'s' """#),
            Some(vec![b"SET".into(), b"a b\0\n".into(), b"it's".into(), b"".into()])
        );
        assert_eq!(words(r#"GET "a"#), None);
        assert_eq!(words(r#"GET "a"b"#), None);
    }
}
