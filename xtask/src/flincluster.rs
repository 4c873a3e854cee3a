//! Applies and updates the FlinCluster in `examples/flincluster.yaml`.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::chart;
use crate::cluster::kubectl;
use crate::progress::Step;
use crate::shell::Run;
use crate::workspace::Workspace;

/// The namespace of the example cluster.
pub(crate) const NAMESPACE: &str = "flin";

/// The name of the example cluster.
pub(crate) const NAME: &str = "demo";
/// The path of the example manifest.
const EXAMPLE: &str = "examples/flincluster.yaml";
/// How long to wait for the cluster to become available.
const AVAILABLE_TIMEOUT: Duration = Duration::from_secs(180);

fn flin(workspace: &Workspace) -> Run {
    kubectl(workspace).args(["--namespace", NAMESPACE])
}

/// Prepares a kubectl command in the operator's namespace.
fn operator(workspace: &Workspace) -> Run {
    kubectl(workspace).args(["--namespace", chart::NAMESPACE])
}

fn operator_log(workspace: &Workspace) -> String {
    output_or_error(operator(workspace).args(["logs", "deployment/flin-operator", "--tail=20"]))
}

/// Returns the output of a command, or its error message if it fails. Used to add diagnostics to
/// another error.
fn output_or_error(question: Run) -> String {
    question.output().unwrap_or_else(|error| error.to_string())
}

/// Applies the example manifest, which also creates its namespace.
pub(crate) fn apply(workspace: &Workspace, step: &Step) -> Result<()> {
    kubectl(workspace)
        .args(["apply", "--filename"])
        .arg(workspace.root.join(EXAMPLE))
        .logged(step.log())
}

/// Waits until the cluster is available. On timeout, the error includes resource statuses and logs.
pub(crate) fn wait_available(workspace: &Workspace, step: &Step) -> Result<()> {
    let resource = format!("flincluster/{NAME}");
    let waited = flin(workspace)
        .args(["wait", "--for=condition=Available", &resource])
        .arg(format!("--timeout={}s", AVAILABLE_TIMEOUT.as_secs()))
        .logged(step.log());
    let Err(error) = waited else { return Ok(()) };

    let pods = output_or_error(flin(workspace).args([
        "get",
        "flinclusters,pods,persistentvolumeclaims",
        "-o",
        "wide",
    ]));
    let described = output_or_error(flin(workspace).args(["describe", &resource]));
    let operator = operator_log(workspace);
    let node = output_or_error(flin(workspace).args(["logs", &format!("{NAME}-0"), "--tail=20"]));
    bail!("{error}\n\n{pods}\n\n{described}\n\noperator:\n{operator}\n\n{NAME}-0:\n{node}")
}

/// Returns the client password that the operator generated.
pub(crate) fn client_password(workspace: &Workspace) -> Result<String> {
    let template = r#"go-template={{index .data "client-password" | base64decode}}"#;
    flin(workspace).args(["get", "secret", &format!("{NAME}-auth"), "-o", template]).output()
}

/// Returns the CA certificates that clients must trust.
pub(crate) fn ca_certificates(workspace: &Workspace) -> Result<String> {
    let template = r#"go-template={{index .data "ca.crt" | base64decode}}"#;
    flin(workspace).args(["get", "secret", &format!("{NAME}-ca"), "-o", template]).output()
}

/// Restarts the operator, so that it picks up a new image with the same name.
pub(crate) fn restart_operator(workspace: &Workspace, step: &Step) -> Result<()> {
    operator(workspace)
        .args(["rollout", "restart", "deployment/flin-operator"])
        .logged(step.log())?;
    let rolled_out = operator(workspace)
        .args(["rollout", "status", "deployment/flin-operator", "--timeout=120s"])
        .logged(step.log());
    let Err(error) = rolled_out else { return Ok(()) };
    let pods = output_or_error(operator(workspace).args(["describe", "pods"]));
    bail!("{error}\n\n{pods}\n\n{}", operator_log(workspace))
}

/// Restarts the nodes one at a time, waiting for each node to become ready before restarting the
/// next.
pub(crate) fn restart_nodes(workspace: &Workspace, step: &Step) -> Result<()> {
    let selector = format!("flin.io/cluster={NAME}");
    let pods =
        flin(workspace).args(["get", "pods", "-o", "name", "--selector", &selector]).output()?;
    for pod in pods.lines() {
        flin(workspace).args(["delete", pod, "--wait=true", "--timeout=90s"]).logged(step.log())?;
        wait_ready(workspace, step, pod)?;
    }
    step.note(format!("{} nodes, one at a time", pods.lines().count()));
    Ok(())
}

fn wait_ready(workspace: &Workspace, step: &Step, pod: &str) -> Result<()> {
    let deadline = Instant::now() + AVAILABLE_TIMEOUT;
    loop {
        // kubectl does not wait for a pod that has not been recreated yet, so retry until the
        // deadline.
        let ready = flin(workspace)
            .args(["wait", "--for=condition=Ready", pod, "--timeout=20s"])
            .logged(step.log());
        match ready {
            Ok(()) => return Ok(()),
            Err(error) if Instant::now() > deadline => return Err(error),
            Err(_) => std::thread::sleep(Duration::from_millis(500)),
        }
    }
}
