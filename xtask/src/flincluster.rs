//! Applies and updates the FlinCluster of `examples/flincluster.yaml`.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::chart;
use crate::cluster::kubectl;
use crate::progress::Step;
use crate::shell::Run;
use crate::workspace::Workspace;

/// Its namespace and name in the example.
pub(crate) const NAMESPACE: &str = "flin";
pub(crate) const NAME: &str = "demo";
/// The example itself.
const EXAMPLE: &str = "examples/flincluster.yaml";
/// How long it may take until it serves.
const AVAILABLE_TIMEOUT: Duration = Duration::from_secs(180);

fn flin(workspace: &Workspace) -> Run {
    kubectl(workspace).args(["--namespace", NAMESPACE])
}

/// kubectl in the namespace of the operator.
fn operator(workspace: &Workspace) -> Run {
    kubectl(workspace).args(["--namespace", chart::NAMESPACE])
}

fn operator_log(workspace: &Workspace) -> String {
    ask(operator(workspace).args(["logs", "deployment/flin-operator", "--tail=20"]))
}

/// The output of a command, or its error: part of a message about something else that failed.
fn ask(question: Run) -> String {
    question.output().unwrap_or_else(|error| error.to_string())
}

/// Applies the example, which brings its namespace.
pub(crate) fn apply(workspace: &Workspace, step: &Step) -> Result<()> {
    kubectl(workspace)
        .args(["apply", "--filename"])
        .arg(workspace.root.join(EXAMPLE))
        .logged(step.log())
}

/// Waits until the cluster is available. The error of a timeout has statuses and logs.
pub(crate) fn wait_available(workspace: &Workspace, step: &Step) -> Result<()> {
    let resource = format!("flincluster/{NAME}");
    let waited = flin(workspace)
        .args(["wait", "--for=condition=Available", &resource])
        .arg(format!("--timeout={}s", AVAILABLE_TIMEOUT.as_secs()))
        .logged(step.log());
    let Err(error) = waited else { return Ok(()) };
    let pods = ask(flin(workspace).args([
        "get",
        "flinclusters,pods,persistentvolumeclaims",
        "-o",
        "wide",
    ]));
    let described = ask(flin(workspace).args(["describe", &resource]));
    let operator = operator_log(workspace);
    let node = ask(flin(workspace).args(["logs", &format!("{NAME}-0"), "--tail=20"]));
    bail!("{error}\n\n{pods}\n\n{described}\n\noperator:\n{operator}\n\n{NAME}-0:\n{node}")
}

/// The password that the operator made for clients.
pub(crate) fn client_password(workspace: &Workspace) -> Result<String> {
    let template = r#"go-template={{index .data "client-password" | base64decode}}"#;
    flin(workspace).args(["get", "secret", &format!("{NAME}-auth"), "-o", template]).output()
}

/// The certificates of the CAs that clients must trust.
pub(crate) fn ca_certificates(workspace: &Workspace) -> Result<String> {
    let template = r#"go-template={{index .data "ca.crt" | base64decode}}"#;
    flin(workspace).args(["get", "secret", &format!("{NAME}-ca"), "-o", template]).output()
}

/// Restarts the operator, after its image changed under the same name.
pub(crate) fn restart_operator(workspace: &Workspace, step: &Step) -> Result<()> {
    operator(workspace)
        .args(["rollout", "restart", "deployment/flin-operator"])
        .logged(step.log())?;
    let rolled_out = operator(workspace)
        .args(["rollout", "status", "deployment/flin-operator", "--timeout=120s"])
        .logged(step.log());
    let Err(error) = rolled_out else { return Ok(()) };
    let pods = ask(operator(workspace).args(["describe", "pods"]));
    bail!("{error}\n\n{pods}\n\n{}", operator_log(workspace))
}

/// Restarts the nodes one after the other, each when the one before is ready.
pub(crate) fn restart_nodes(workspace: &Workspace, step: &Step) -> Result<()> {
    let selector = format!("flin.io/cluster={NAME}");
    let pods =
        flin(workspace).args(["get", "pods", "-o", "name", "--selector", &selector]).output()?;
    for pod in pods.lines() {
        flin(workspace).args(["delete", pod, "--wait=true", "--timeout=90s"]).logged(step.log())?;
        wait_ready(workspace, step, pod)?;
    }
    step.note(format!("{} nodes, one after the other", pods.lines().count()));
    Ok(())
}

fn wait_ready(workspace: &Workspace, step: &Step, pod: &str) -> Result<()> {
    let deadline = Instant::now() + AVAILABLE_TIMEOUT;
    loop {
        // Right after its end the pod does not exist yet, which kubectl would not wait for.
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
