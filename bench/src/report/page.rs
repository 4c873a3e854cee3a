//! Replaces the marked sections of `docs/reference/benchmarks.md`.

use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::{env, fs};

use anyhow::{Context, Result};

use super::{Results, Section};

/// Replaces the text between the markers named `marker`. Does nothing if the page does not exist.
///
/// # Errors
/// Fails if the page lacks the markers or cannot be written.
pub fn update_page(path: &Path, marker: &str, section: &Section) -> Result<()> {
    if !path.exists() {
        return Ok(());
    }

    let page = fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    let page = insert(&page, marker, section)?;
    fs::write(path, page).with_context(|| format!("write {}", path.display()))?;
    println!("page: {}", path.display());
    Ok(())
}

/// Asserts, in a test, that the committed page shows the results in the committed JSON `file`. If
/// `UPDATE_DOCS` is set, updates the page instead.
pub fn assert_page_shows<R: Results>(file: &str) {
    static PAGE: Mutex<()> = Mutex::new(());
    let _page = PAGE.lock().unwrap_or_else(PoisonError::into_inner);

    // Read the variable at run time, because several checkouts may share one build.
    let package = env::var("CARGO_MANIFEST_DIR").expect("cargo runs tests");
    let docs = Path::new(&package).join("../docs/reference");
    let json = fs::read(docs.join("benchmarks").join(file)).expect("the results are committed");
    let results: R = serde_json::from_slice(&json).expect("the results have this format");

    let path = docs.join("benchmarks.md");
    let page = fs::read_to_string(&path).expect("the page is committed");
    let current = insert(&page, R::MARKER, &results.section()).expect("the page has the markers");

    if env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&path, current).expect("the page is writable");
    } else {
        assert!(
            page == current,
            "docs/reference/benchmarks.md is stale: run this test with UPDATE_DOCS=1"
        );
    }
}

fn insert(page: &str, marker: &str, section: &Section) -> Result<String> {
    let begin = format!("<!-- begin: {marker} -->");
    let end = format!("<!-- end: {marker} -->");
    let missing = |marker: &str| format!("the page lacks the marker {marker}");
    let (before, rest) = page.split_once(&begin).with_context(|| missing(&begin))?;
    let (_, after) = rest.split_once(&end).with_context(|| missing(&end))?;
    Ok(format!("{before}{begin}\n\n{section}\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_marked_part_of_the_page_changes() {
        let section = Section::new("new".to_owned());
        let page = "# Title\n<!-- begin: it -->\nold\n<!-- end: it -->\nrest\n";
        let page = insert(page, "it", &section).expect("markers");
        assert_eq!(page, "# Title\n<!-- begin: it -->\n\nnew\n\n<!-- end: it -->\nrest\n");
        assert_eq!(insert(&page, "it", &section).expect("markers"), page);
        assert!(insert("# Title\n", "it", &section).is_err());
    }
}
