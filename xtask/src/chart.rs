//! Lints, renders and installs the Helm chart.

mod values;

use std::path::PathBuf;

use anyhow::{Context, Result, bail};

use crate::cluster::{CONTEXT, kubectl};
use crate::gotools;
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::{Key, Workspace};

/// The namespace that the operator runs in.
pub(crate) const NAMESPACE: &str = "flin-system";
/// The name of the Helm release.
const RELEASE: &str = "flin";
/// The chart's directory.
pub(crate) const CHART: &str = "charts/flin";

/// The directory of snapshots: committed renderings of the chart, used for comparison.
const SNAPSHOTS: &str = "charts/snapshots";
/// The snapshot of the chart rendered with its default values.
const DEFAULT_SNAPSHOT: &str = "charts/snapshots/default.yaml";
/// The file that records the key (content hash) of the chart that the snapshots were rendered from.
const SNAPSHOT_KEY: &str = "charts/snapshots/chart.key";
/// How long to wait for the operator to become ready.
const READY_TIMEOUT: &str = "180s";

pub(crate) fn helm(workspace: &Workspace) -> Run {
    run(workspace.tool("helm")).dir(&workspace.root)
}

/// Installs or upgrades the operator, and waits until it is ready.
///
/// Compiling helm takes minutes. If helm is not available without compiling it, this applies the
/// committed snapshot of the chart instead, in such a way that helm can later adopt the resources
/// as its own release.
pub(crate) fn install(workspace: &Workspace, step: &Step) -> Result<()> {
    if !gotools::try_helm_without_compiling(workspace, step)? {
        if read_key(workspace) == chart_key(workspace)? {
            gotools::install_helm_stub(workspace)?;
            return apply_snapshot(workspace, step);
        }
        step.note("with helm: the chart has changed since `cargo xtask generate`");
        gotools::ensure_helm(workspace, step)?;
    }

    helm(workspace)
        .args(["upgrade", "--install", RELEASE, CHART, "--kube-context", CONTEXT])
        .args(["--namespace", NAMESPACE, "--create-namespace"])
        .args(["--wait", "--timeout", READY_TIMEOUT])
        .logged(step.log())
}

fn apply_snapshot(workspace: &Workspace, step: &Step) -> Result<()> {
    let snapshot = workspace.root.join(DEFAULT_SNAPSHOT);
    // Ignore failure, because the namespace may already exist.
    kubectl(workspace).args(["create", "namespace", NAMESPACE]).succeeds();
    kubectl(workspace)
        .args(["apply", "--server-side", "--force-conflicts", "--field-manager=helm", "--filename"])
        .arg(&snapshot)
        .logged(step.log())?;

    // These annotations let helm adopt the resources later.
    kubectl(workspace)
        .args(["annotate", "--overwrite", "--field-manager=helm", "--filename"])
        .arg(&snapshot)
        .arg(format!("meta.helm.sh/release-name={RELEASE}"))
        .arg(format!("meta.helm.sh/release-namespace={NAMESPACE}"))
        .logged(step.log())?;

    let timeout = format!("--timeout={READY_TIMEOUT}");
    kubectl(workspace)
        .args(["wait", "--for=condition=Established", "customresourcedefinition", "--all"])
        .arg(&timeout)
        .logged(step.log())?;
    kubectl(workspace)
        .args(["rollout", "status", "deployment/flin-operator", "--namespace", NAMESPACE])
        .arg(&timeout)
        .logged(step.log())
}

/// Returns a key that covers all inputs of the rendered chart.
fn chart_key(workspace: &Workspace) -> Result<String> {
    let chart = workspace.root.join(CHART);
    let read = |name| std::fs::read(chart.join(name)).with_context(|| format!("read {name}"));
    let key = Key::default().add(read("Chart.yaml")?).add(read("values.yaml")?);
    Ok(key.add_files(&chart.join("templates"))?.short())
}

fn read_key(workspace: &Workspace) -> String {
    let key = std::fs::read_to_string(workspace.root.join(SNAPSHOT_KEY));
    key.unwrap_or_default().trim().to_owned()
}

/// Runs `helm lint` on the chart.
pub(crate) fn lint(workspace: &Workspace, step: &Step) -> Result<()> {
    helm(workspace).args(["lint", "--strict", CHART]).logged(step.log())
}

/// Renders the chart with its default values and with each values file in the snapshot directory,
/// and generates its README. Returns the path and contents of each file.
fn renderings(workspace: &Workspace) -> Result<Vec<(PathBuf, String)>> {
    let dir = workspace.root.join(SNAPSHOTS);
    let mut cases = vec![("default".to_owned(), None)];
    for file in crate::workspace::files_below(&dir).unwrap_or_default() {
        let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if let Some(case) = name.strip_suffix(".values.yaml") {
            cases.push((case.to_owned(), Some(file)));
        }
    }

    let render = |(case, values): (String, Option<PathBuf>)| {
        let mut helm = helm(workspace)
            .args(["template", RELEASE, CHART, "--namespace", NAMESPACE])
            .args(["--kube-version", "1.36.0"]);
        if let Some(values) = values {
            helm = helm.arg("--values").arg(values);
        }
        Ok((dir.join(format!("{case}.yaml")), helm.output()? + "\n"))
    };

    let chart = workspace.root.join(CHART);
    let readme = values::readme(&chart).map(|text| (chart.join("README.md"), text));
    cases.into_iter().map(render).chain([readme]).collect()
}

/// Fails if the rendered chart differs from the committed snapshots.
pub(crate) fn compare_snapshots(workspace: &Workspace) -> Result<()> {
    if read_key(workspace) != chart_key(workspace)? {
        bail!("the chart has changed since {SNAPSHOT_KEY} was written: run `cargo xtask generate`");
    }

    for (file, rendered) in renderings(workspace)? {
        let committed = std::fs::read_to_string(&file).unwrap_or_default();
        if committed != rendered {
            let line = committed.lines().zip(rendered.lines()).take_while(|(a, b)| a == b).count();
            bail!(
                "the rendered chart differs from {} starting at line {}; if that is intended, run \
                 `cargo xtask generate` and review the diff",
                file.display(),
                line + 1
            );
        }
    }
    Ok(())
}

/// Renders the chart and writes the snapshots.
pub(crate) fn write_snapshots(workspace: &Workspace) -> Result<()> {
    for (file, rendered) in renderings(workspace)? {
        if let Some(dir) = file.parent() {
            std::fs::create_dir_all(dir)?;
        }
        std::fs::write(&file, rendered).with_context(|| format!("write {}", file.display()))?;
    }
    let key = workspace.root.join(SNAPSHOT_KEY);
    std::fs::write(&key, chart_key(workspace)? + "\n")
        .with_context(|| format!("write {}", key.display()))
}
