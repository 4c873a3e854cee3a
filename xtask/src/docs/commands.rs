//! Runs the commands of the README and of the pages in `docs/start`, as a reader would type them.
//!
//! All blocks of a page run in one shell, in an empty folder. The language of a block says what it
//! is:
//!
//! | block | meaning |
//! |---|---|
//! | `sh` | commands, which must succeed |
//! | `text` | lines that the commands before it must print, in this order; `...` stands for anything |
//! | `js` | a file, named in its first line |
//! | `rust` | code that `crates/flin/tests/it/guide.rs` runs |
//!
//! Only the ports of local clusters are changed, to free ones. `prelude.sh` has the commands that
//! the test has to stand in for.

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

/// The one page that needs the cluster of `cargo xtask up`.
const KUBERNETES_PAGE: &str = "docs/start/kubernetes.md";
/// The section of the README that needs it too.
const KUBERNETES_SECTION: &str = "\n## On Kubernetes\n";
/// The first ports of the clusters that pages start, and how many ports each takes.
const BASE_PORTS: [u16; 2] = [6380, 7380];
const PORTS_PER_CLUSTER: u16 = 25;
/// The script prints this line after each block of commands.
const END_OF_BLOCK: &str = "--- end of block ---";
/// A page whose commands take longer than this has failed.
const PAGE_TIME: Duration = Duration::from_secs(180);
/// The same for the page that scales a cluster up and down.
const KUBERNETES_PAGE_TIME: Duration = Duration::from_secs(900);

/// Runs the pages that need only this machine.
pub(crate) fn local(workspace: &Workspace, step: &Step, servers: &ServerOptions) -> Result<Tests> {
    servers.build(workspace, step, Kind::Flin)?;
    let node = servers.node(workspace);
    if node == workspace.binary("flin-node") {
        cargo::build(workspace, step, &["flin"])?;
    }
    // A node that was given with `--node` needs its `flin` beside it.
    let programs = node.parent().context("flin-node is in no folder")?;
    let packages = Programs::new(workspace, "frameworks", Language::Node)?;
    packages.install(step)?;

    let mut tests = Tests { programs: 1, ..Tests::default() };
    for page in pages(&workspace.root)?.iter().filter(|page| *page != KUBERNETES_PAGE) {
        let first_port = servers.free_ports(&(0..2 * PORTS_PER_CLUSTER).collect::<Vec<_>>())?;
        let text =
            with_ports(&divide(&fs::read_to_string(workspace.root.join(page))?).0, first_port);
        let shell = shell(workspace, programs)?
            .timeout(PAGE_TIME)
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

/// Runs the page about Kubernetes and that section of the README in the kind cluster.
pub(crate) fn kubernetes(workspace: &Workspace, step: &Step) -> Result<()> {
    gotools::ensure_helm(workspace, step)?;
    let read = |page| fs::read_to_string(workspace.root.join(page));
    for text in [read(KUBERNETES_PAGE)?, divide(&read("README.md")?).1] {
        let shell = shell(workspace, &workspace.cache.join("bin"))?
            .timeout(KUBERNETES_PAGE_TIME)
            .env("KUBECTL", gotools::kubectl_program(workspace))
            .env("KUBE_CONTEXT", cluster::CONTEXT);
        run_page(workspace, step, shell, &text)?;
    }
    Ok(())
}

/// A page without its section about Kubernetes, and that section.
fn divide(page: &str) -> (String, String) {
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

/// A shell that finds the programs in the folder `programs`.
fn shell(workspace: &Workspace, programs: &Path) -> Result<Run> {
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
    // Not `current_exe`: the stages before this one may have compiled xtask again, and replaced its
    // file.
    let xtask = PathBuf::from(format!("/proc/{}/exe", std::process::id()));
    ensure!(xtask.exists(), "{} does not exist", xtask.display());
    Ok(run("bash").env("PATH", path).env("ROOT", &workspace.root).env("XTASK", xtask))
}

fn run_page(workspace: &Workspace, step: &Step, shell: Run, text: &str) -> Result<()> {
    let script = Script::parse(text)?;
    let folder = workspace.cache.join("docs-commands");
    fs::remove_dir_all(&folder).ok();
    fs::create_dir_all(&folder).with_context(|| format!("make {}", folder.display()))?;
    fs::write(folder.join("page.sh"), [include_str!("prelude.sh"), &script.commands].concat())?;

    let log = folder.join("output.log");
    let ended = shell.dir(&folder).arg("page.sh").logged(&log);
    let output = fs::read_to_string(&log).unwrap_or_default();
    step.append(&output)?;
    ended?;
    script.compare(&output)
}

/// What a page tells its reader to type, and what it says that they will see.
#[derive(Debug, Default)]
struct Script {
    commands: String,
    /// One for each block of commands; empty if the page shows no output.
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
                "js" => {
                    let name = text.lines().next().and_then(|line| line.strip_prefix("// "));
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
            let block = block.context("the shell ended before the page")?;
            let mut lines = block.lines();
            for line in expected.lines() {
                ensure!(lines.any(|it| fits(line, it)), "`{line}` is not printed in:\n{block}");
            }
        }
        Ok(())
    }
}

/// Whether `line` is `pattern`, in which `...` stands for anything.
fn fits(pattern: &str, line: &str) -> bool {
    let Some((start, more)) = pattern.split_once("...") else { return pattern == line.trim_end() };
    let Some(rest) = line.strip_prefix(start) else { return false };
    (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|end| fits(more, end))
}

/// `page` with the ports of its clusters moved to those from `first_port` on.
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
    fn block_without_a_known_language_is_refused() {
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
