//! Tests the chart's alerts and dashboards, using `promtool` and a Prometheus server that scrapes a
//! node.

mod prometheus;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;

use crate::progress::Step;
use crate::server::{Kind, ServerOptions};
use crate::shell::run;
use crate::workspace::Workspace;
use crate::{chart, gotools, peers};
use prometheus::Prometheus;

const ALERT_TESTS: &str = "charts/tests/alerts.yaml";
const RUNBOOKS: &str = "docs/operate/runbooks.md";
const OPERATOR_PREFIX: &str = "flin_operator_";

pub(crate) fn check(workspace: &Workspace, step: &Step, options: &ServerOptions) -> Result<()> {
    gotools::ensure_helm(workspace, step)?;
    options.build(workspace, step, Kind::Flin)?;
    let programs = peers::ensure_prometheus(workspace, step)?;
    let work = workspace.cache.join("monitoring");
    fs::remove_dir_all(&work).ok();
    fs::create_dir_all(&work)?;

    let rules = render(workspace, "alerts")?.pop().context("the chart has no alerts")?;
    test_alerts(workspace, &programs, &rules["spec"], &work)?;

    let alerts = fields(&rules, "expr");
    let panels = dashboard_queries(workspace)?;
    let prometheus = Prometheus::start(workspace, &programs, options, &work)?;
    let names: BTreeSet<_> =
        alerts.iter().chain(&panels).flat_map(|query| metric_names(query)).collect();

    // The operator cannot run without Kubernetes, so look up its metrics in the reference page
    // instead. One of the operator's tests checks that page against its actual metrics.
    let page = fs::read_to_string(workspace.root.join("docs/reference/metrics.md"))?;
    for name in &names {
        if name.starts_with(OPERATOR_PREFIX) {
            ensure!(page.contains(&format!("`{name}`")), "the operator has no metric {name}");
        } else {
            prometheus.await_data(name)?;
        }
    }

    for query in &panels {
        if query.contains(OPERATOR_PREFIX) {
            prometheus.has_data(query)?;
        } else {
            prometheus.await_data(query)?;
        }
    }

    step.note(format!(
        "{} alerts, {} queries, {} metrics",
        alerts.len(),
        panels.len(),
        names.len()
    ));
    Ok(())
}

fn render(workspace: &Workspace, template: &str) -> Result<Vec<Value>> {
    let text = chart::helm(workspace)
        .args(["template", chart::CHART, "--set=monitoring.enabled=true"])
        .arg(format!("--show-only=templates/{template}.yaml"))
        .output()?;
    serde_yaml::Deserializer::from_str(&text)
        .map(|object| Ok(Value::deserialize(object)?))
        .collect()
}

fn test_alerts(workspace: &Workspace, programs: &Path, rules: &Value, work: &Path) -> Result<()> {
    let read = |file| fs::read_to_string(workspace.root.join(file)).context(file);
    let tests = read(ALERT_TESTS)?;
    let runbooks = read(RUNBOOKS)?;
    for alert in fields(rules, "alert") {
        ensure!(tests.contains(&format!("\"{alert}\"")), "{alert} has no test in {ALERT_TESTS}");
        ensure!(
            runbooks.contains(&format!("\n## {alert}\n")),
            "{alert} has no runbook in {RUNBOOKS}"
        );
    }

    fs::write(work.join("rules.yaml"), serde_yaml::to_string(rules)?)?;
    fs::write(work.join("tests.yaml"), tests)?;
    let promtool = run(programs.join("promtool")).dir(work).args(["test", "rules", "tests.yaml"]);
    promtool.logged(&work.join("promtool.log"))
}

/// Returns the queries of all dashboard panels, with Grafana's variables substituted.
fn dashboard_queries(workspace: &Workspace) -> Result<Vec<String>> {
    let mut queries = Vec::new();
    for config_map in render(workspace, "dashboards")? {
        for (file, json) in config_map["data"].as_object().context("a ConfigMap has no data")? {
            let json = json.as_str().unwrap_or_default().replace("$__rate_interval", "5m");
            let json = json.replace("$namespace", "flin").replace("$cluster", "demo");
            let found = fields(&serde_json::from_str(&json)?, "expr");
            ensure!(!found.is_empty(), "{file} has no queries: {json}");
            queries.extend(found);
        }
    }
    Ok(queries)
}

/// Returns the string values of all fields called `name`, at any depth.
fn fields(value: &Value, name: &str) -> Vec<String> {
    let children = value.as_array().into_iter().flatten();
    let children = children.chain(value.as_object().into_iter().flat_map(|object| object.values()));
    let own = value[name].as_str().map(str::to_owned);
    own.into_iter().chain(children.flat_map(|child| fields(child, name))).collect()
}

fn metric_names(query: &str) -> impl Iterator<Item = &str> {
    let words = query.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("flin_") && *word != "flin_cluster")
}
