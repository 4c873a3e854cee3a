//! Reads the scenario, which consists of files of steps, each step with its expected reply.
//! `e2e/clients/README.md` describes the format.

use std::path::Path;

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use serde_json::{Map, Value};

/// A step in the JSON form that the test programs read.
pub(super) type Step = Map<String, Value>;

/// All files of the scenario, in order.
#[derive(Debug)]
pub(super) struct Scenario(Vec<ScenarioFile>);

/// A scenario file. The fields other than `steps` apply to all of its steps.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ScenarioFile {
    #[serde(default)]
    server: Option<String>,
    #[serde(default)]
    not: Map<String, Value>,
    steps: Vec<Step>,
}

impl Scenario {
    /// Reads the named scenario files, or all files if `names` is empty.
    pub(super) fn read(dir: &Path, names: &[String]) -> Result<Self> {
        let names = if names.is_empty() { scenario_file_names(dir)? } else { names.to_vec() };
        let chapter = |name: &String| {
            let path = dir.join(format!("{name}.json"));
            let text = std::fs::read(&path).with_context(|| format!("read {}", path.display()))?;
            serde_json::from_slice(&text).with_context(|| format!("understand {}", path.display()))
        };
        names.iter().map(chapter).collect::<Result<_>>().map(Self)
    }

    /// Returns the steps that apply to the given server, connection mode and client run.
    /// `client_run` consists of the library, the mode and the protocol, in that order, and a step
    /// can exclude runs by any prefix of that string.
    pub(super) fn steps_for(&self, server: &str, mode: &str, client_run: &str) -> Vec<&Step> {
        let is = |wanted: Option<&str>, found: &str| wanted.is_none_or(|wanted| wanted == found);
        let left_out =
            |not: &Map<String, Value>| not.keys().any(|name| client_run.starts_with(name));
        let chapters = self.0.iter();
        let chapters = chapters
            .filter(|chapter| is(chapter.server.as_deref(), server) && !left_out(&chapter.not));
        let steps = chapters.flat_map(|chapter| &chapter.steps);
        let text = |step: &'_ Step, name| step.get(name).and_then(Value::as_str).map(str::to_owned);
        steps
            .filter(|step| is(text(step, "server").as_deref(), server))
            .filter(|step| is(text(step, "mode").as_deref(), mode))
            .filter(|step| !step.get("not").and_then(Value::as_object).is_some_and(left_out))
            .collect()
    }
}

/// Returns the sorted names of all scenario files.
fn scenario_file_names(dir: &Path) -> Result<Vec<String>> {
    let entries = std::fs::read_dir(dir).with_context(|| format!("list {}", dir.display()))?;
    let files = entries.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    let name = |file: &std::path::PathBuf| {
        file.file_stem().map(|name| name.to_string_lossy().into_owned())
    };
    let mut names: Vec<String> = files.iter().filter_map(name).collect();
    names.sort();
    if names.is_empty() {
        bail!("{} has no files", dir.display());
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected_steps(server: &str, mode: &str, client_run: &str) -> Vec<u64> {
        let chapters = r#"[
            {"steps": [{"wait": 1}, {"wait": 2, "mode": "plain"}, {"wait": 3, "server": "flin"},
                       {"wait": 4, "not": {"jedis cluster": "cannot"}}]},
            {"server": "redis", "not": {"redis-rs": "cannot"}, "steps": [{"wait": 5}]}
        ]"#;
        let scenario = Scenario(serde_json::from_str(chapters).unwrap());
        let steps = scenario.steps_for(server, mode, client_run);
        steps.iter().map(|step| step["wait"].as_u64().unwrap()).collect()
    }

    #[test]
    fn steps_are_skipped_by_their_conditions() {
        assert_eq!(selected_steps("redis", "plain", "jedis plain RESP2"), [1, 2, 4, 5]);
        assert_eq!(selected_steps("redis", "cluster", "jedis cluster RESP2"), [1, 5]);
        assert_eq!(selected_steps("redis", "plain", "redis-rs plain RESP3"), [1, 2, 4]);
        assert_eq!(selected_steps("flin", "cluster", "go-redis cluster RESP3"), [1, 3, 4]);
    }

    #[test]
    fn every_step_has_one_expectation() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../e2e/clients/scenario");
        let Scenario(chapters) = Scenario::read(&dir, &[]).unwrap();
        for step in chapters.iter().flat_map(|chapter| &chapter.steps) {
            let expectations = ["is", "has", "holds", "between", "fails", "wait"];
            let count = expectations.iter().filter(|name| step.contains_key(**name)).count();
            assert_eq!(count, 1, "{step:?}");
        }
    }
}
