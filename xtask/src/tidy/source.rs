//! Searches Rust source code for words, ignoring comments, strings and tests.

/// Returns a file's code up to its test module, with comments and string literals removed.
///
/// Line breaks are preserved, so that line numbers remain correct.
pub(super) fn code(text: &str) -> String {
    code_with_tests(without_tests(text))
}

/// Like [`code`], but includes the module of tests.
pub(super) fn code_with_tests(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let skipped = comment_or_string_length(rest, out.chars().next_back());
        if skipped == 0 {
            out.push(c);
            rest = &rest[c.len_utf8()..];
        } else {
            out.extend(rest[..skipped].chars().filter(|&c| c == '\n'));
            out.push(' ');
            rest = &rest[skipped..];
        }
    }
    out
}

/// Returns the number of lines before a file's test module.
pub(super) fn lines_without_tests(text: &str) -> usize {
    without_tests(text).lines().count()
}

fn without_tests(text: &str) -> &str {
    &text[..tests_start(text).unwrap_or(text.len())]
}

/// Returns the offset of the first inline module that is marked with `#[cfg(test)]` at the start of
/// a line.
fn tests_start(text: &str) -> Option<usize> {
    const MARK: &str = "\n#[cfg(test)]\nmod ";
    let mut from = 0;
    while let Some(at) = text[from..].find(MARK) {
        let start = from + at + 1;
        let line = text[start + MARK.len() - 1..].lines().next().unwrap_or_default();
        if line.trim_end().ends_with('{') {
            return Some(start);
        }
        from = start;
    }
    None
}

/// Returns the length of the comment or string literal at the start of `rest`, or 0 if there is
/// none.
fn comment_or_string_length(rest: &str, before: Option<char>) -> usize {
    if rest.starts_with("//") {
        return rest.find('\n').unwrap_or(rest.len());
    }
    if rest.starts_with("/*") {
        return rest.find("*/").map_or(rest.len(), |end| end + 2);
    }
    if rest.starts_with('"') {
        return string_end(rest);
    }

    // A raw string, such as `r#"..."#`.
    let in_word = before.is_some_and(is_name_char);
    if rest.starts_with('r') && !in_word {
        let hashes = rest[1..].chars().take_while(|&c| c == '#').count();
        if rest[1 + hashes..].starts_with('"') {
            let close = format!("\"{}", "#".repeat(hashes));
            let body = 2 + hashes;
            return rest[body..].find(&close).map_or(rest.len(), |end| body + end + close.len());
        }
    }

    // Character literals that contain a quote, which must not be mistaken for the start of a
    // string.
    for quote in ["'\"'", "'\\\"'", "'\\''"] {
        if rest.starts_with(quote) {
            return quote.len();
        }
    }
    0
}

fn string_end(rest: &str) -> usize {
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => return at + 1,
            _ => {}
        }
    }
    rest.len()
}

/// Returns the number of the first line in `code` that contains `word` as a whole word, if any.
///
/// `word` may be a path like `std::fs`. It only matches at the start of a path, not in the middle
/// of a longer path.
pub(super) fn line_with(code: &str, word: &str) -> Option<usize> {
    code.lines().position(|line| has_word(line, word)).map(|index| index + 1)
}

fn has_word(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| {
        let before = &line[..at];
        let after = &line[at + word.len()..];
        let alone = !before.ends_with(is_name_char) && !before.ends_with("::");
        let complete = word.ends_with("::") || !after.starts_with(is_name_char);
        alone && complete
    })
}

/// Returns whether `character` can be part of an identifier.
pub(super) fn is_name_char(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_strings_are_not_code() {
        let text = "let a = \"HashMap\"; // HashMap\n/* HashMap */ let b = r#\"HashMap \"#;\nlet c \
                    = '\"';\n";
        assert_eq!(line_with(&code(text), "HashMap"), None);
        assert_eq!(
            line_with(&code("\n// x\nuse std::collections::HashMap;\n"), "std::collections"),
            Some(3)
        );
    }

    #[test]
    fn test_module_is_ignored() {
        let text = "fn a() {}\n\n#[cfg(test)]\nmod tests {\n    use std::fs;\n}\n";
        assert_eq!(line_with(&code(text), "std::fs"), None);
        assert_eq!(lines_without_tests(text), 2);
    }

    #[test]
    fn matching_respects_word_boundaries_and_path_starts() {
        assert!(has_word("use raft::RawNode;", "raft::"));
        assert!(!has_word("use crate::raft::Node;", "raft::"));
        assert!(!has_word("let overcraft = 1;", "raft"));
        assert!(!has_word("Instantly", "Instant"));
        assert!(has_word("let a: Instant = b;", "Instant"));
    }
}
