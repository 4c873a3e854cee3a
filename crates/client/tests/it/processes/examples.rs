//! Runs the examples, and checks that the documentation shows only code from them.

use flin_client::Client;

use crate::group::Topics;
use crate::processes::cluster::Cluster;

#[allow(dead_code)]
#[path = "../../../examples/consumer_group.rs"]
mod consumer_group;
#[allow(dead_code)]
#[path = "../../../examples/first_steps.rs"]
mod first_steps;

#[tokio::test]
#[ignore = "needs running nodes"]
async fn first_steps() {
    let (cluster, client) = Cluster::client().await;
    first_steps::run(&cluster.url).await.unwrap();
    assert_eq!(client.get("reports").await.unwrap().unwrap(), "1");
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn consumer_group_example_processes_all_orders() {
    let topics = Topics::default();
    let url = format!("redis://{}", topics.serve().address);
    consumer_group::run(Client::connect(&url).await.unwrap()).await.unwrap();
    assert_eq!(topics.lag(), 0);
}

/// Strips indentation and doc comment markers from `text`, and drops the lines that rustdoc hides.
fn strip_indentation(text: &str) -> String {
    let lines = text.lines().map(|line| line.trim_start_matches("//!").trim());
    lines.filter(|line| !line.starts_with("# ")).map(|line| line.to_owned() + "\n").collect()
}

#[test]
fn docs_show_only_code_that_is_tested_here() {
    let first_steps = include_str!("../../../examples/first_steps.rs");
    let consumer_group = include_str!("../../../examples/consumer_group.rs");
    let pages = [
        (include_str!("../../../src/lib.rs"), first_steps),
        (include_str!("../../../../../docs/build/clients.md"), first_steps),
        (include_str!("../../../../../docs/build/topics.md"), consumer_group),
    ];

    for (page, run) in pages {
        let page = strip_indentation(page);
        let run = strip_indentation(run);
        let blocks: Vec<_> = page.split("```rust\n").skip(1).collect();
        assert!(!blocks.is_empty());
        for block in blocks {
            let block = block.split("```").next().unwrap();
            assert!(run.contains(block), "this code is shown but never run:\n{block}");
        }
    }
}
