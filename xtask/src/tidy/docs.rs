//! Checks the documentation: every link must resolve, and every source path and identifier that a
//! page mentions must exist.
//!
//! The reverse direction is checked too: code, charts and released versions may only refer to pages
//! and headings that exist.

use std::collections::HashSet;
use std::path::Path;

use anyhow::Result;

use crate::docs::links::{REPOSITORY, resolve};
use crate::workspace::files_below;

/// The top-level directories in a checkout that are not part of the repository.
const IGNORED: [&str; 2] = ["target", "flin-data"];

/// A Markdown page.
struct Page {
    /// The path relative to the repository root, with `/` as the separator.
    path: String,
    text: String,
}

/// Everything that pages may refer to.
struct Tree<'a> {
    pages: &'a [Page],
    /// Returns whether a file or directory exists at the given path, relative to the repository
    /// root.
    exists: &'a dyn Fn(&str) -> bool,
    /// Every word in the Rust sources, including comments.
    words: HashSet<&'a str>,
}

/// Checks all pages under `root`. `sources` yields the contents of the repository's Rust files.
fn check<'a>(root: &Path, sources: impl Iterator<Item = &'a str>) -> Result<Vec<String>> {
    let pages = read_pages(root)?;
    let words = sources.flat_map(|text| text.split(|c: char| !is_part_of_name(c))).collect();
    let tree = Tree { pages: &pages, exists: &|path| root.join(path).exists(), words };
    Ok(pages.iter().flat_map(|page| tree.problems(page)).collect())
}

/// Returns the broken links among `targets`, which are relative to the repository root.
fn broken_links(root: &Path, targets: &[String]) -> Result<Vec<String>> {
    let pages = read_pages(root)?;
    let exists = |path: &str| root.join(path).exists();
    let tree = Tree { pages: &pages, exists: &exists, words: HashSet::new() };
    let from = Page { path: "README.md".into(), text: String::new() };
    Ok(targets.iter().filter(|target| !tree.link_resolves(&from, target)).cloned().collect())
}

fn read_pages(root: &Path) -> Result<Vec<Page>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(root)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !entry.file_type()?.is_dir() {
            files.push(entry.path());
        } else if !name.starts_with('.') && !IGNORED.contains(&name.as_str()) {
            files.extend(files_below(&entry.path())?);
        }
    }

    let mut pages = Vec::new();
    for file in
        files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "md"))
    {
        let path = file.strip_prefix(root).unwrap_or(file).to_string_lossy().into_owned();
        // Skip the fragments of generated pages that are stored next to the code. Their links are
        // relative to the generated page.
        if !path.contains("/src/") {
            pages.push(Page { path, text: std::fs::read_to_string(file)? });
        }
    }
    Ok(pages)
}

impl Tree<'_> {
    fn problems(&self, page: &Page) -> Vec<String> {
        let mut problems = Vec::new();
        for commands in page.text.split("```").skip(1).step_by(2) {
            let words = commands.strip_prefix("sh\n").unwrap_or_default().split_whitespace();
            for word in words.filter(|word| !word.starts_with('.') && !self.code_span_exists(word))
            {
                problems.push(format!("{}: `{word}` in a command does not exist", page.path));
            }
        }

        for paragraph in without_blocks(&page.text).split("\n\n") {
            let mut prose = String::new();
            for (index, part) in paragraph.split('`').enumerate() {
                if index % 2 == 0 {
                    prose += part;
                } else if !self.code_span_exists(part) {
                    problems.push(format!("{}: `{part}` does not exist", page.path));
                }
            }

            for rest in prose.split("](").skip(1) {
                let target = rest.split(')').next().unwrap_or_default();
                if !self.link_resolves(page, target) {
                    problems.push(format!("{}: the link to {target} leads nowhere", page.path));
                }
            }
        }
        problems
    }

    /// Returns whether the text of a code span exists, if it looks like a repository path or a Rust
    /// path. Any other text is accepted.
    fn code_span_exists(&self, code: &str) -> bool {
        if let Some((_, name)) = code.rsplit_once("::")
            && code.chars().all(|c| is_part_of_name(c) || c == ':')
        {
            return self.words.contains(name);
        }

        let is_path = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
        match code.split_once('/') {
            Some((top, _)) if code.chars().all(is_path) && !top.is_empty() => {
                IGNORED.contains(&top) || !(self.exists)(top) || (self.exists)(code)
            }
            _ => true,
        }
    }

    fn link_resolves(&self, page: &Page, target: &str) -> bool {
        if let Some(path) = target.strip_prefix(REPOSITORY) {
            let up = "../".repeat(page.path.matches('/').count());
            return self.link_resolves(page, &(up + path));
        }
        if target.contains("://") {
            return true;
        }

        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let path = if file.is_empty() { page.path.clone() } else { resolve(&page.path, file) };
        if anchor.is_empty() {
            return (self.exists)(&path);
        }
        let linked = self.pages.iter().find(|page| page.path == path);
        linked.is_some_and(|page| anchors(&page.text).any(|found| found == anchor))
    }
}

fn is_part_of_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns `text` without its code blocks.
fn without_blocks(text: &str) -> String {
    text.split("```").step_by(2).collect()
}

/// Returns the anchors that GitHub generates for a page's headings.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    let text = without_blocks(text);
    let headings: Vec<String> =
        text.lines().filter(|line| line.starts_with('#')).map(anchor).collect();
    headings.into_iter()
}

fn anchor(heading: &str) -> String {
    let heading = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = heading.chars().filter(|&c| is_part_of_name(c) || c == ' ' || c == '-');
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::super::source_files;
    use super::*;
    use crate::released::{self, git};
    use crate::workspace::Workspace;

    /// The pattern that matches a reference to a manual page in a non-Markdown file.
    const MENTION: &str = "docs/[A-Za-z0-9/_-]+\\.md(#[a-z0-9-]+)?";

    /// Returns the matches of `pattern` in the files at `paths`. Searches `commit` if given, and
    /// the working tree otherwise.
    fn grep(
        workspace: &Workspace,
        pattern: &str,
        commit: Option<&str>,
        paths: &[&str],
    ) -> Vec<String> {
        let grep =
            git(workspace).args(["grep", "-IhoE", pattern]).args(commit).arg("--").args(paths);
        grep.output().unwrap().lines().map(str::to_owned).collect()
    }

    fn problems(text: &str) -> Vec<String> {
        let page = |path: &str, text: &str| Page { path: path.into(), text: text.into() };
        let pages =
            [page("docs/A.md", text), page("README.md", "# Flin\n## `flin cli`: for you\n")];
        let paths = ["README.md", "docs", "docs/A.md", "node", "node/src"];
        let tree = Tree {
            pages: &pages,
            exists: &|path| paths.contains(&path),
            words: HashSet::from(["plan_moves"]),
        };
        tree.problems(&pages[0])
    }

    #[test]
    fn pages_refer_only_to_things_that_exist() {
        let package = std::env::var("CARGO_MANIFEST_DIR").unwrap();
        let root = Path::new(&package).parent().unwrap();
        let files = source_files(root).unwrap();
        let problems = check(root, files.iter().map(|file| file.text.as_str())).unwrap();
        assert!(problems.is_empty(), "{}", problems.join("\n"));
    }

    #[test]
    fn code_and_charts_name_only_pages_that_exist() {
        let workspace = Workspace::open().unwrap();
        // Exclude these two files, because their tests mention made-up pages.
        let paths = [":!*.md", ":!xtask/src/tidy/docs.rs", ":!xtask/src/docs/links.rs"];
        let mentions = grep(&workspace, MENTION, None, &paths);
        assert_eq!(broken_links(&workspace.root, &mentions).unwrap(), [""; 0]);
    }

    /// A release cannot be changed, and its alerts link to the latest docs.
    #[test]
    fn links_that_the_last_release_gives_to_users_still_work() {
        let workspace = Workspace::open().unwrap();
        let release = released::last(&workspace).unwrap();
        let shipped = ["charts", "crds", "examples", "*.proto"];
        let targets = grep(&workspace, MENTION, Some(&release.commit), &shipped);
        assert!(!targets.is_empty());
        assert_eq!(broken_links(&workspace.root, &targets).unwrap(), [""; 0]);
    }

    #[test]
    fn every_alert_has_a_runbook() {
        let workspace = Workspace::open().unwrap();
        let alerts = grep(&workspace, "alert: Flin[A-Za-z]+", None, &["charts/flin"]);
        let anchors = alerts.iter().map(|alert| alert.replace("alert: ", "").to_lowercase());
        let targets: Vec<_> =
            anchors.map(|anchor| format!("docs/operate/runbooks.md#{anchor}")).collect();
        assert_eq!(broken_links(&workspace.root, &targets).unwrap(), [""; 0]);
    }

    #[test]
    fn every_page_is_in_the_table_of_contents() {
        let root = Workspace::open().unwrap().root;
        let contents = std::fs::read_to_string(root.join("docs/SUMMARY.md")).unwrap();
        for page in read_pages(&root).unwrap() {
            if let Some(path) = page.path.strip_prefix("docs/").filter(|path| *path != "SUMMARY.md")
            {
                assert!(contents.contains(&format!("]({path})")), "docs/SUMMARY.md lacks {path}");
            }
        }
    }

    #[test]
    fn missing_path_in_a_command_or_repository_url_is_detected() {
        assert_eq!(problems("```sh\ncat node/src node/gone ./new /tmp/x\n```\n").len(), 1);
        assert_eq!(problems(&format!("[a]({REPOSITORY}node/src) [b]({REPOSITORY}gone)")).len(), 1);
    }

    #[test]
    fn link_to_missing_file_or_heading_is_found() {
        assert_eq!(problems("[a](B.md) and [`b`](../node/lib.rs)").len(), 2);
        assert_eq!(problems("[a](../README.md#talk) [b](#here)").len(), 2);
        assert!(problems("# Here\n[a](../README.md#flin-cli-for-you) [b](#here)").is_empty());
        assert!(problems("[a](https://flin.example/x) [b](../node/src)").is_empty());
    }

    #[test]
    fn missing_path_or_code_identifier_is_detected() {
        assert_eq!(problems("`node/src/gone.rs` and `cluster::plan_nothing`").len(), 2);
        assert!(problems("`node/src`, `cluster::plan_moves`, `and/or`, `docs/*.md`").is_empty());
        assert!(problems("```\n`node/src/gone.rs`\n```\n").is_empty());
    }
}
