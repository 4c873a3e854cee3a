//! Checks the lengths and names of files.

use super::SourceFile;
use super::source::lines_without_tests;

/// The maximum number of lines in a file, excluding its test module. Longer files should be split.
const LINES_MAX: usize = 500;

/// The files that may exceed the limit, each with the reason.
const LONG_FILES: &[(&str, &str)] = &[];

/// File and directory names that say nothing about their contents.
const VAGUE_NAMES: [&str; 5] = ["utils", "util", "common", "helpers", "misc"];

pub(super) fn check(file: &SourceFile) -> Vec<String> {
    let mut problems = Vec::new();
    let lines = lines_without_tests(&file.text);
    if lines > LINES_MAX && !LONG_FILES.iter().any(|(path, _)| *path == file.path) {
        problems.push(format!(
            "{}: {lines} lines without tests, more than {LINES_MAX}: split it, or say why not in \
             LONG_FILES in xtask/src/tidy/shape.rs",
            file.path
        ));
    }
    for part in file.path.split('/') {
        if VAGUE_NAMES.contains(&part.trim_end_matches(".rs")) {
            problems.push(format!("{}: `{part}` says nothing about what is inside", file.path));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(path: &str, text: String) -> Vec<String> {
        check(&SourceFile { path: path.into(), part: "node".into(), text })
    }

    #[test]
    fn long_file_is_found_and_its_tests_do_not_count() {
        assert_eq!(problems("node/src/a.rs", "x\n".repeat(501)).len(), 1);
        let tested =
            "x\n".repeat(400) + "\n#[cfg(test)]\nmod tests {\n" + &"x\n".repeat(400) + "}\n";
        assert!(problems("node/src/a.rs", tested).is_empty());
    }

    #[test]
    fn comments_and_blank_lines_count() {
        assert_eq!(problems("node/src/a.rs", "/// x\nx\n\n".repeat(167)).len(), 1);
    }

    #[test]
    fn meaningless_name_is_detected() {
        assert_eq!(problems("node/src/utils.rs", String::new()).len(), 1);
        assert_eq!(problems("node/src/common/mod.rs", String::new()).len(), 1);
        assert!(problems("node/src/router.rs", String::new()).is_empty());
    }
}
