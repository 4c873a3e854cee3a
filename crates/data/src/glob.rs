//! Redis-compatible glob matching for keys.

/// Returns whether all of `text` matches `pattern`. `*` matches any sequence of bytes, `?` matches
/// any single byte, `[a-c]` and `[^a-c]` match one byte inside or outside a class, and `\` escapes
/// the next byte. An unclosed class extends to the end of the pattern.
///
/// The work is bounded by the product of the two lengths, because matching only ever backtracks to
/// the most recent `*`.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    match_end(pattern, text).is_some()
}

/// Returns whether `pattern` is guaranteed to match every text that starts with `prefix`. That is
/// the case if it matches `prefix` and ends with the wildcard `*`.
pub fn matches_all_under(pattern: &[u8], prefix: &[u8]) -> bool {
    match_end(pattern, prefix) == Some(End::Star)
}

/// Returns the bytes that every match of `pattern` starts with.
pub(crate) fn literal_prefix(pattern: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::new();
    let mut rest = pattern;
    loop {
        match rest {
            [] | [b'*' | b'?' | b'[', ..] | [b'\\'] => return prefix,
            [b'\\', byte, after @ ..] | [byte, after @ ..] => {
                prefix.push(*byte);
                rest = after;
            }
        }
    }
}

/// The last item of a pattern.
#[derive(PartialEq, Eq)]
enum End {
    Star,
    Other,
}

/// Returns how `pattern` ends if it matches `text`, or `None` if it does not match.
fn match_end(pattern: &[u8], text: &[u8]) -> Option<End> {
    let mut at = 0;
    let mut read = 0;
    let mut star: Option<(usize, usize)> = None;
    loop {
        if pattern.get(at) == Some(&b'*') {
            at += 1;
            star = Some((at, read));
            continue;
        }

        let Some(byte) = text.get(read) else {
            let is_star = star.is_some_and(|(after_star, _)| after_star == at);
            return (at == pattern.len()).then_some(if is_star { End::Star } else { End::Other });
        };

        if let Some(next) = match_item(pattern, at, *byte) {
            at = next;
            read += 1;
            continue;
        }

        // Backtrack, and let the most recent `*` consume one more byte.
        let (after_star, begun) = star?;
        star = Some((after_star, begun + 1));
        at = after_star;
        read = begun + 1;
    }
}

/// Returns the next position in the pattern if the item at `at` matches `byte`.
fn match_item(pattern: &[u8], at: usize, byte: u8) -> Option<usize> {
    match *pattern.get(at)? {
        b'?' => Some(at + 1),
        b'[' => match_class(pattern, at + 1, byte),
        b'\\' if at + 1 < pattern.len() => (pattern[at + 1] == byte).then_some(at + 2),
        literal => (literal == byte).then_some(at + 1),
    }
}

/// Returns the next position in the pattern if the class whose contents start at `at` matches
/// `byte`.
fn match_class(pattern: &[u8], mut at: usize, byte: u8) -> Option<usize> {
    let negated = pattern.get(at) == Some(&b'^');
    at += usize::from(negated);

    let mut found = false;
    loop {
        match &pattern[at.min(pattern.len())..] {
            [] => break,
            [b']', ..] => {
                at += 1;
                break;
            }
            [b'\\', escaped, ..] => {
                found |= *escaped == byte;
                at += 2;
            }
            [first, b'-', last, ..] => {
                found |= (*first.min(last)..=*first.max(last)).contains(&byte);
                at += 3;
            }
            [single, ..] => {
                found |= *single == byte;
                at += 1;
            }
        }
    }

    if found == negated { None } else { Some(at) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("", "a", false),
            ("*", "", true),
            ("*", "anything", true),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h*llo", "heeeello", true),
            ("h*llo", "hllo", true),
            ("h[ae]llo", "hallo", true),
            ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-b]llo", "hbllo", true),
            ("h[b-a]llo", "hallo", true),
            ("h[a-b]llo", "hcllo", false),
            ("user:*:name", "user:1000:name", true),
            ("user:*:name", "user:1000:names", false),
            ("*a*b*c*", "xxaxxbxxcxx", true),
            ("*a*b*c*", "xxaxxcxxbxx", false),
            ("\\*", "*", true),
            ("\\*", "x", false),
            ("a\\", "a\\", true),
            ("[\\]]", "]", true),
            ("[abc", "c", true),
            ("[abc", "d", false),
            ("[", "x", false),
            ("[^", "x", true),
            ("[]", "]", false),
            ("**?", "", false),
            ("**?", "ab", true),
        ] {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let pattern = "*a".repeat(500) + "*b";
        assert!(!matches(pattern.as_bytes(), "a".repeat(60_000).as_bytes()));
    }

    proptest! {
        #[test]
        fn matching_handles_arbitrary_patterns(
            pattern in prop::collection::vec(prop::sample::select(b"*?[]^-\\ab".to_vec()), 0..12),
            text in prop::collection::vec(prop::sample::select(b"*?[]^-\\ab".to_vec()), 0..12),
        ) {
            matches(&pattern, &text);
        }

        #[test]
        fn escaped_text_matches_itself(text: Vec<u8>) {
            let pattern: Vec<u8> = text.iter().flat_map(|byte| [b'\\', *byte]).collect();
            prop_assert!(matches(&pattern, &text));
        }
    }
}
