//! Tests clients inside Kubernetes that use the demo cluster's topology to find the node for each
//! key.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::harness::{
    DEMO, DEMO_NAMESPACE, JobOptions, Kubernetes, demo_credentials, with_namespace,
};
use crate::traffic::Note;

/// The number of keys that the clients write and read.
const KEYS: &str = "600";

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    let credentials = demo_credentials(kubernetes).await?;
    with_namespace(kubernetes, "e2e-topology", async |namespace| {
        namespace.copy_credentials(DEMO, &credentials).await?;
        let target = format!("{DEMO}.{DEMO_NAMESPACE}:6380");
        let args = ["traffic", "route", "--target", &target, "--keys", KEYS, "--prefix", "route:"];
        let options = JobOptions {
            name: "route".to_owned(),
            args: args.map(str::to_owned).into(),
            secret: Some(DEMO.to_owned()),
            ..JobOptions::default()
        };

        let output = namespace.run_job(options, Duration::from_secs(90)).await?;
        let output_lines: Vec<_> = output
            .notes
            .into_iter()
            .filter_map(|note| match note {
                Note::Routed { text } => Some(text),
                _ => None,
            })
            .collect();
        ensure!(output_lines.len() == 3, "the client printed {output_lines:?}");
        Ok(output_lines.join("; "))
    })
    .await
}
