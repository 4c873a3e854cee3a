//! Checks that the metrics reference page matches the metrics that a node exports.

use std::collections::BTreeSet;

use flin_node::metrics::Metrics;
use prometheus_client::encoding::text::encode;

#[test]
fn page_lists_exactly_the_metrics_of_a_node() {
    let page = include_str!("../../../docs/reference/metrics.md");
    let mut text = String::new();
    encode(&mut text, &Metrics::new(1 << 20).registry).unwrap();
    let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let exported: BTreeSet<String> = types
        .map(|line| match line.split_once(' ').unwrap() {
            (name, "counter") => format!("{name}_total counter"),
            (name, "info") => format!("{name}_info info"),
            (name, kind) => format!("{name} {kind}"),
        })
        .collect();

    let mut listed = BTreeSet::new();
    for row in page.lines().filter(|line| line.starts_with("| `flin_")) {
        let cells: Vec<&str> = row.split(" | ").collect();
        let names = cells[0].split('`').skip(1).step_by(2);
        listed.extend(names.map(|name| format!("{name} {}", cells[1])));
    }
    listed.retain(|metric| !metric.starts_with("flin_operator_"));
    assert_eq!(listed, exported, "docs/reference/metrics.md (left) against the code (right)");
}
