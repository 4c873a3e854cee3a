//! Points of style that neither rustfmt nor clippy checks. They apply to tests too.

use super::SourceFile;
use super::source::{code_with_tests, is_name_char};

/// The width that rustfmt gives to code. Stable rustfmt does not wrap comments.
const COLUMNS_MAX: usize = 100;

pub(super) fn check(file: &SourceFile) -> Vec<String> {
    let mut problems = Vec::new();
    let mut report = |index: usize, advice: &str| {
        problems.push(format!("{}:{}: {advice}", file.path, index + 1));
    };

    for index in wide_comments(&file.text) {
        report(index, &format!("wrap the comment at {COLUMNS_MAX} columns"));
    }
    for (index, line) in code_with_tests(&file.text).lines().enumerate() {
        if has_parameter_named_it(line) {
            report(index, "name the closure's parameter after its value instead of `it`");
        }
        if line.contains("::from_iter(") {
            report(index, "use `collect` instead of `from_iter`");
        }
        if packs_bindings(line) {
            report(index, "write one binding per line");
        }
    }
    problems
}

/// Returns the indexes of the comment lines that are too wide. Table rows, fenced blocks and lines
/// with a URL are exempt, because they cannot be wrapped.
fn wide_comments(text: &str) -> Vec<usize> {
    let mut indexes = Vec::new();
    let mut is_fenced = false;
    for (index, line) in text.lines().enumerate() {
        let Some(comment) = line.trim_start().strip_prefix("//") else {
            is_fenced = false;
            continue;
        };
        let comment = comment.trim_start_matches(['/', '!']).trim_start();
        is_fenced ^= comment.starts_with("```");

        let is_exempt = is_fenced || comment.starts_with('|') || comment.contains("://");
        if line.chars().count() > COLUMNS_MAX && !is_exempt {
            indexes.push(index);
        }
    }
    indexes
}

/// Returns whether a closure in `line` has a parameter named `it`. In formatted code, parameters
/// touch the bars around them, whereas the operands of `|` and `||` do not.
fn has_parameter_named_it(line: &str) -> bool {
    let Some((before_last_bar, _)) = line.rsplit_once('|') else { return false };
    let mut between_bars = before_last_bar.split('|').skip(1);
    between_bars.any(|text| {
        text.trim() == text && text.split(|c| !is_name_char(c)).any(|name| name == "it")
    })
}

/// Returns whether `line` has the form `let (a, b) = (x, y);`.
fn packs_bindings(line: &str) -> bool {
    let line = line.trim().trim_start_matches("let ");
    let statement = line.strip_prefix('(').and_then(|rest| rest.strip_suffix(");"));
    let Some((_, values)) = statement.and_then(|rest| rest.split_once(") = (")) else {
        return false;
    };

    // In `(x + y).split()`, the first parenthesis closes early, so the value is not a tuple.
    let mut depth = 0;
    values.chars().all(|character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        depth >= 0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(text: &str) -> Vec<String> {
        check(&SourceFile { path: "a.rs".into(), part: "node".into(), text: text.into() })
    }

    #[test]
    fn wide_comment_is_found() {
        assert!(problems(&format!("    // {}", "é".repeat(93))).is_empty());
        let wide = format!("\n    // {}", "x".repeat(94));
        assert_eq!(problems(&wide), ["a.rs:2: wrap the comment at 100 columns"]);
    }

    #[test]
    fn comment_that_cannot_be_wrapped_may_be_wide() {
        let wide = "x".repeat(100);
        assert!(problems(&format!("//! | {wide} |")).is_empty());
        assert!(problems(&format!("/// See https://flin.example/{wide}")).is_empty());

        let fenced = format!("//! ```text\n//! {wide}\n//! ```\n");
        assert!(problems(&fenced).is_empty());
        assert_eq!(problems(&format!("{fenced}//! {wide}")).len(), 1);
    }

    #[test]
    fn closure_parameter_named_it_is_found() {
        for line in ["a.map(|it| it.b)", "a.map(|(_, it)| 1)", "let f = |a, it: &B| {"] {
            assert_eq!(problems(line).len(), 1, "{line}");
        }
        for line in ["a.map(|item| item.b)", "a || it || b", "f(|a| it, |b| 1)", "\"|it|\""] {
            assert!(problems(line).is_empty(), "{line}");
        }
    }

    #[test]
    fn call_of_from_iter_is_found() {
        assert_eq!(problems("let a = Vec::from_iter(b);").len(), 1);
        assert!(problems("fn from_iter(items: I) -> Self {").is_empty());
    }

    #[test]
    fn packed_bindings_are_found() {
        assert_eq!(problems("    let (mut a, b) = (0, Vec::new());").len(), 1);
        assert_eq!(problems("    (self.a, b) = (0, 1);").len(), 1);
        for line in ["let (a, b) = split(c);", "let (a, b) = (c + d).split();"] {
            assert!(problems(line).is_empty(), "{line}");
        }
    }

    #[test]
    fn tests_follow_the_same_style() {
        assert_eq!(problems("\n#[cfg(test)]\nmod tests {\n    a.map(|it| 1)\n}\n").len(), 1);
    }
}
