//! Extracts the names that a Rust file imports, refers to by path, and defines. The parser
//! understands just enough syntax for this purpose.

use std::collections::BTreeSet;

/// A path in code, such as `crate::log::Segment`, excluding any generic arguments and what follows
/// them.
pub(super) type Path = Vec<String>;

/// An import: `use path as name;`, or `use path::*;` with `*` as the name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Import {
    pub(super) path: Path,
    pub(super) name: String,
}

/// The names that appear in a file, excluding test code.
#[derive(Debug, Default)]
pub(super) struct Names {
    pub(super) imports: Vec<Import>,
    /// The paths with at least two segments that are used outside of imports.
    pub(super) paths: BTreeSet<Path>,
    /// The items that the file defines outside of functions and `impl` blocks.
    pub(super) defined: BTreeSet<String>,
    /// The test-only submodules that have their own files.
    pub(super) test_modules: BTreeSet<String>,
}

/// Parses `code`, from which comments and strings must already have been removed.
pub(super) fn read(code: &str) -> Names {
    let tokens = tokens(code);
    let mut names = Names::default();
    let mut depth = 0_usize;
    // The brace depths at which the enclosing inline modules started.
    let mut inner: Vec<usize> = Vec::new();
    let mut at = 0;

    while at < tokens.len() {
        let token = tokens[at];
        let before = at.checked_sub(1).map_or("", |before| tokens[before]);

        // Skip test-only items, but remember the names of test modules.
        if tokens[at..].starts_with(&["#", "[", "cfg", "(", "test", ")", "]"]) {
            let item = at + 7;
            at = item_end(&tokens, item);
            if let Some(module) = tokens[item..at].iter().position(|&token| token == "mod") {
                names.test_modules.insert(tokens[item + module + 1].to_owned());
            }
            continue;
        }

        match token {
            "{" => depth += 1,
            "}" => {
                depth = depth.saturating_sub(1);
                inner.pop_if(|start| *start == depth);
            }
            "use" if tokens.get(at + 1) != Some(&"<") => {
                let end = at + tokens[at..].iter().position(|&t| t == ";").unwrap_or(0);
                let mut rest = &tokens[at + 1..end.max(at + 1)];
                let first = names.imports.len();
                tree(&mut rest, &Vec::new(), &mut names.imports);
                for import in &mut names.imports[first..] {
                    outward(&mut import.path, inner.len());
                }
                at = end;
            }
            "mod" | "struct" | "enum" | "union" | "trait" | "type" | "fn" | "const" | "static"
                if depth == inner.len() =>
            {
                if let Some(name) = tokens.get(at + 1) {
                    names.defined.insert((*name).to_owned());
                }
                if token == "mod" && tokens.get(at + 2) == Some(&"{") {
                    inner.push(depth);
                }
            }
            _ if is_name(token) && before != "::" && before != "." => {
                let mut path = vec![token.to_owned()];
                while tokens.get(at + 1) == Some(&"::")
                    && tokens.get(at + 2).is_some_and(|next| is_name(next))
                {
                    path.push(tokens[at + 2].to_owned());
                    at += 2;
                }
                if path.len() > 1 {
                    outward(&mut path, inner.len());
                    names.paths.insert(path);
                }
            }
            _ => {}
        }
        at += 1;
    }
    names
}

/// Rewrites a path that appears inside `inner` nested inline modules, so that it is relative to the
/// file's own module.
fn outward(path: &mut Path, inner: usize) {
    let up = path.iter().take_while(|part| *part == "super").count().min(inner);
    if up > 0 {
        path.splice(..up, ["self".to_owned()]);
    }
}

/// Returns the index just past the item that begins at `start`, which ends with either a `;` or a
/// body.
fn item_end(tokens: &[&str], start: usize) -> usize {
    let mut depth = 0_usize;
    for (at, token) in tokens.iter().enumerate().skip(start) {
        match *token {
            "{" => depth += 1,
            "}" if depth <= 1 => return at + 1,
            "}" => depth -= 1,
            ";" if depth == 0 => return at + 1,
            _ => {}
        }
    }
    tokens.len()
}

/// Parses one branch of a use tree such as `a::{b, c as d, e::*}` from the front of `rest`.
fn tree(rest: &mut &[&str], before: &Path, imports: &mut Vec<Import>) {
    let mut path = before.clone();
    while let [token, tail @ ..] = *rest {
        *rest = tail;
        match *token {
            "::" => {}
            "{" => {
                while !matches!(rest, [] | ["}", ..]) {
                    tree(rest, &path, imports);
                    if let [",", tail @ ..] = *rest {
                        *rest = tail;
                    }
                }
                *rest = rest.get(1..).unwrap_or_default();
                return;
            }
            "*" => {
                imports.push(Import { path, name: "*".to_owned() });
                return;
            }
            // `use a::{self}` imports `a`.
            "self" if !path.is_empty() => {}
            name => path.push(name.to_owned()),
        }
        if matches!(rest, [] | ["," | "}" | "as", ..]) {
            break;
        }
    }

    let mut name = path.last().cloned().unwrap_or_default();
    if let ["as", alias, tail @ ..] = *rest {
        name = (*alias).to_owned();
        *rest = tail;
    }
    imports.push(Import { path, name });
}

fn is_name(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// Splits `code` into tokens: names, `::`, and individual punctuation characters. Whitespace and
/// character literals are skipped.
fn tokens(code: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = code;
    while let Some(first) = rest.chars().next() {
        let length = if first.is_alphanumeric() || first == '_' {
            rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len())
        } else if rest.starts_with("::") {
            2
        } else {
            let character = character_length(rest);
            if character > 0 || first.is_whitespace() {
                rest = &rest[character.max(first.len_utf8())..];
                continue;
            }
            first.len_utf8()
        };
        tokens.push(&rest[..length]);
        rest = &rest[length..];
    }
    tokens
}

/// Returns the length of the character literal, such as `'{'`, at the start of `rest`, or 0 if
/// there is none.
fn character_length(rest: &str) -> usize {
    let Some(body) = rest.strip_prefix('\'') else { return 0 };
    let escaped = usize::from(body.starts_with('\\'));
    let Some(value) = body[escaped..].chars().next() else { return 0 };
    match body[escaped + value.len_utf8()..].find('\'') {
        Some(0) => 2 + escaped + value.len_utf8(),
        // A longer escape sequence, such as `'\u{7f}'`.
        Some(more) if escaped > 0 => 2 + escaped + value.len_utf8() + more,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn imports(code: &str) -> Vec<String> {
        let shown = |import: &Import| format!("{} as {}", import.path.join("::"), import.name);
        read(code).imports.iter().map(shown).collect()
    }

    #[test]
    fn branches_of_an_import_are_read_apart() {
        assert_eq!(
            imports("pub(crate) use crate::a::{self, b::{C, d::*}, E as F};\nuse super::g;"),
            [
                "crate::a as a",
                "crate::a::b::C as C",
                "crate::a::b::d as *",
                "crate::a::E as F",
                "super::g as g"
            ]
        );
    }

    #[test]
    fn paths_in_code_are_found_with_what_they_go_through() {
        let names = read("fn a() { crate::b::c(x.d::<E>(), '{', 'f'); super::G::h }");
        let paths: Vec<String> = names.paths.iter().map(|path| path.join("::")).collect();
        assert_eq!(paths, ["crate::b::c", "super::G::h"]);
        assert_eq!(names.defined.iter().collect::<Vec<_>>(), ["a"]);
    }

    #[test]
    fn code_for_tests_is_left_out() {
        let names = read("#[cfg(test)]\nmod cases;\n#[cfg(test)]\nuse crate::a;\nuse crate::b;");
        assert_eq!(names.imports.len(), 1);
        assert!(names.test_modules.contains("cases"));
    }

    #[test]
    fn module_with_a_body_is_a_part_of_its_file() {
        assert_eq!(
            imports("mod a { use super::B; use super::super::C; }"),
            ["self::B as B", "self::super::C as C"]
        );
    }
}
