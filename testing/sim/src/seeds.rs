//! The file of seeds that have failed in the past. Each line has a seed and a comment that explains
//! the failure. Every test run replays these seeds.

use std::path::Path;

use anyhow::{Context, Result, bail};

/// Reads the seeds from a file. Returns no seeds if the file does not exist.
///
/// # Errors
/// Fails if the file cannot be read, or if a line is neither a seed nor a comment.
pub fn read(path: &Path) -> Result<Vec<u64>> {
    if !path.exists() {
        return Ok(Vec::new());
    }
    let text = std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    parse(&text).with_context(|| format!("read {}", path.display()))
}

/// Appends seeds to a file, skipping the ones that it already contains.
///
/// # Errors
/// Fails if the file cannot be read or written.
pub fn add(path: &Path, seeds: &[u64]) -> Result<()> {
    let known = read(path)?;
    let fresh: Vec<_> = seeds.iter().filter(|seed| !known.contains(seed)).collect();
    if fresh.is_empty() {
        return Ok(());
    }
    let mut text = std::fs::read_to_string(path).unwrap_or_default();
    for seed in fresh {
        text.push_str(&format!("{seed}  # explain the failure here\n"));
    }
    std::fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

fn parse(text: &str) -> Result<Vec<u64>> {
    let mut seeds = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let seed = line.split('#').next().unwrap_or_default().trim();
        match seed.parse() {
            Ok(seed) => seeds.push(seed),
            Err(_) if seed.is_empty() => {}
            Err(_) => bail!("line {}: {seed:?} is not a seed", at + 1),
        }
    }
    Ok(seeds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_are_skipped_and_invalid_lines_are_rejected() {
        assert_eq!(parse("# why\n12 # lost a write\n\n7\n").unwrap(), [12, 7]);
        assert_eq!(parse("1\nx\n").unwrap_err().to_string(), "line 2: \"x\" is not a seed");
    }
}
