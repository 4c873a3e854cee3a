//! Runs the commands in the README and the pages in `docs/start`, just as a reader would type them.
//!
//! All code blocks on a page run in a single shell, in an empty directory. A block's language
//! determines how it is treated:
//!
//! | block | meaning |
//! |---|---|
//! | `sh` | commands, which must succeed |
//! | `text` | lines that the preceding commands must print, in order; `...` matches anything |
//! | `js`, `python`, `yaml` | a file, named in its first line |
//! | `rust` | code that `crates/flin/tests/it/guide.rs` runs |
//!
//! The only change made to a page is that the ports of local clusters are replaced with free ports.
//! `prelude.sh` defines substitutes for the commands that the test cannot run as written.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::libtest::{Failure, Tests};
use crate::programs::{Language, Programs};
use crate::progress::{Step, error_chain};
use crate::server::{Kind, ServerOptions};
use crate::shell::{Run, run};
use crate::workspace::{Workspace, files_below};
use crate::{cargo, cluster, gotools};

/// The only page that needs the cluster created by `cargo xtask up`.
const KUBERNETES_PAGE: &str = "docs/start/kubernetes.md";
/// The heading of the README section that also needs that cluster.
const KUBERNETES_SECTION: &str = "\n## On Kubernetes\n";
/// The base ports of the clusters that the pages start.
const BASE_PORTS: [u16; 2] = [6380, 7380];

/// The number of ports that each cluster uses.
const PORTS_PER_CLUSTER: u16 = 25;
/// The line that the script prints after each block of commands.
const END_OF_BLOCK: &str = "--- end of block ---";
/// The time limit for running all commands on a page.
pub(super) const PAGE_TIMEOUT: Duration = Duration::from_secs(180);
/// The time limit for the Kubernetes page, which scales a cluster up and down.
const KUBERNETES_PAGE_TIMEOUT: Duration = Duration::from_secs(900);

/// Runs the pages that do not need Kubernetes.
pub(crate) fn local(workspace: &Workspace, step: &Step, servers: &ServerOptions) -> Result<Tests> {
    servers.build(workspace, step, Kind::Flin)?;
    let node = servers.node(workspace);
    if node == workspace.binary("flin-node") {
        cargo::build(workspace, step, &["flin"])?;
    }

    // A node binary passed with `--node` must have its `flin` in the same directory.
    let programs = node.parent().context("flin-node has no parent directory")?;
    let packages = Programs::new(workspace, "frameworks", Language::Node)?;
    packages.install(step)?;

    let mut tests = Tests { programs: 1, ..Tests::default() };
    for page in pages(&workspace.root)?.iter().filter(|page| *page != KUBERNETES_PAGE) {
        let first_port = servers.free_ports(2 * PORTS_PER_CLUSTER)?;
        let text = with_ports(
            &split_kubernetes_section(&fs::read_to_string(workspace.root.join(page))?).0,
            first_port,
        );
        let shell = shell(workspace, programs)?
            .timeout(PAGE_TIMEOUT)
            .env("FLIN_NODE", &node)
            .env("FIRST_PORT", first_port.to_string())
            .env("FLIN_ADDRESS", format!("127.0.0.1:{}", first_port + 1))
            .env("NODE_PATH", packages.node_modules());

        match run_page(workspace, step, shell, &text) {
            Ok(()) => tests.passed += 1,
            Err(error) => {
                step.append(&format!("{page}: {}\n", error_chain(&error)))?;
                tests.failed += 1;
                tests.failures.push(Failure::new(page, error_chain(&error)));
            }
        }
    }
    Ok(tests)
}

/// Runs the Kubernetes page and the README's Kubernetes section in the kind cluster.
pub(crate) fn kubernetes(workspace: &Workspace, step: &Step) -> Result<()> {
    gotools::ensure_helm(workspace, step)?;
    let read = |page| fs::read_to_string(workspace.root.join(page));
    for text in [read(KUBERNETES_PAGE)?, split_kubernetes_section(&read("README.md")?).1] {
        let shell = shell(workspace, &workspace.cache.join("bin"))?
            .timeout(KUBERNETES_PAGE_TIMEOUT)
            .env("KUBECTL", gotools::kubectl_program(workspace))
            .env("KUBE_CONTEXT", cluster::CONTEXT);
        run_page(workspace, step, shell, &text)?;
    }
    Ok(())
}

/// Splits off a page's Kubernetes section. Returns the rest of the page, and the section.
fn split_kubernetes_section(page: &str) -> (String, String) {
    let (before, rest) = page.split_once(KUBERNETES_SECTION).unwrap_or((page, ""));
    let (section, after) = rest.split_once("\n## ").unwrap_or((rest, ""));
    ([before, after].concat(), section.to_owned())
}

fn pages(root: &Path) -> Result<Vec<String>> {
    let mut pages = vec!["README.md".to_owned()];
    for file in files_below(&root.join("docs/start"))? {
        pages.push(file.strip_prefix(root)?.to_string_lossy().into_owned());
    }
    Ok(pages)
}

/// Prepares a shell that has the directory `programs` on its `PATH`.
pub(super) fn shell(workspace: &Workspace, programs: &Path) -> Result<Run> {
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
    // Don't use `current_exe`, because earlier stages may have recompiled xtask and replaced its
    // file.
    let xtask = PathBuf::from(format!("/proc/{}/exe", std::process::id()));
    ensure!(xtask.exists(), "{} does not exist", xtask.display());
    Ok(run("bash").env("PATH", path).env("ROOT", &workspace.root).env("XTASK", xtask))
}

pub(super) fn run_page(workspace: &Workspace, step: &Step, shell: Run, text: &str) -> Result<()> {
    let script = Script::parse(text)?;
    let dir = workspace.cache.join("docs-commands");
    fs::remove_dir_all(&dir).ok();
    fs::create_dir_all(&dir).with_context(|| format!("make {}", dir.display()))?;
    fs::write(dir.join("page.sh"), [include_str!("prelude.sh"), &script.commands].concat())?;

    let log = dir.join("output.log");
    let result = shell.dir(&dir).arg("page.sh").logged(&log);
    let output = fs::read_to_string(&log).unwrap_or_default();
    step.append(&output)?;
    result?;
    script.compare(&output)
}

/// The commands that a page tells the reader to type, and the output that the page shows for them.
#[derive(Debug, Default)]
struct Script {
    commands: String,
    /// The expected output of each block of commands, which is empty if the page shows no output.
    outputs: Vec<String>,
}

impl Script {
    fn parse(page: &str) -> Result<Self> {
        let mut script = Self::default();
        for block in page.split("```").skip(1).step_by(2) {
            let (language, text) = block.split_once('\n').context("a block has no lines")?;
            match language {
                "sh" => {
                    script.commands += &format!("{text}echo '{END_OF_BLOCK}'\n");
                    script.outputs.push(String::new());
                }
                "text" => *script.outputs.last_mut().context("output before any command")? += text,
                "js" | "python" | "yaml" => {
                    let comment = if language == "js" { "// " } else { "# " };
                    let name = text.lines().next().and_then(|line| line.strip_prefix(comment));
                    let name = name.context("a file does not begin with its name")?;
                    script.commands +=
                        &format!("cat > {name} <<'END_OF_FILE'\n{text}END_OF_FILE\n");
                }
                "rust" => {}
                _ => bail!("a block in the language `{language}` would not be tested:\n{text}"),
            }
        }
        ensure!(!script.outputs.is_empty(), "the page has no commands");
        Ok(script)
    }

    fn compare(&self, output: &str) -> Result<()> {
        let mut printed = output.split_inclusive(END_OF_BLOCK);
        for expected in &self.outputs {
            let block = printed.next().filter(|block| block.ends_with(END_OF_BLOCK));
            let block = block.context("the shell exited before the end of the page")?;
            let mut lines = block.lines();
            for line in expected.lines() {
                ensure!(
                    lines.any(|actual| matches_pattern(line, actual)),
                    "`{line}` is not printed in:\n{block}"
                );
            }
        }
        Ok(())
    }
}

/// Returns whether `line` matches `pattern`, in which `...` matches anything.
fn matches_pattern(pattern: &str, line: &str) -> bool {
    let Some((start, suffix)) = pattern.split_once("...") else {
        return pattern == line.trim_end();
    };
    let Some(rest) = line.strip_prefix(start) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|end| matches_pattern(suffix, end))
}

/// Returns `page` with its cluster ports remapped to the range that starts at `first_port`.
fn with_ports(page: &str, first_port: u16) -> String {
    let moved = |number: &str| {
        let port: u16 = number.parse().ok()?;
        (0..).zip(BASE_PORTS).find_map(|(cluster, base)| {
            let offset = port.checked_sub(base).filter(|offset| *offset < PORTS_PER_CLUSTER)?;
            Some((first_port + cluster * PORTS_PER_CLUSTER + offset).to_string())
        })
    };
    let parts = page.split_inclusive(|c: char| !c.is_ascii_digit()).map(|part| {
        let (number, rest) = part.split_at(part.bytes().take_while(u8::is_ascii_digit).count());
        moved(number).map_or_else(|| part.to_owned(), |port| port + rest)
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_block_of_the_start_pages_can_be_tested() {
        let root = Workspace::open().unwrap().root;
        let pages = pages(&root).unwrap();
        assert!(pages.iter().any(|page| page == KUBERNETES_PAGE));
        for page in pages {
            Script::parse(&fs::read_to_string(root.join(&page)).unwrap()).expect(&page);
        }
    }

    #[test]
    fn block_without_a_known_language_is_rejected() {
        assert!(Script::parse("```sh\ntrue\n```\n```\nredis-cli PING\n```\n").is_err());
        assert!(Script::parse("no commands").is_err());
    }

    #[test]
    fn output_must_come_from_its_own_block_and_in_order() {
        let script =
            Script::parse("```sh\na\n```\n```text\nOK\nid ...!\n```\n```sh\nb\n```").unwrap();
        let compare = |output: &str| script.compare(&output.replace('|', END_OF_BLOCK));
        assert!(compare("OK\nmore\nid 7!\n|\n|\n").is_ok());
        for wrong in ["id 7!\nOK\n|\n|\n", "OK\n|\nid 7!\n|\n", "OK\nid 7\n|\n|\n", "OK\nid !\n|\n"]
        {
            assert!(compare(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_ports_of_clusters_are_moved() {
        let page = "-p 6380 x:6404, 7381 16380 6379 60";
        assert_eq!(with_ports(page, 21000), "-p 21000 x:21024, 21026 16380 6379 60");
    }
}
