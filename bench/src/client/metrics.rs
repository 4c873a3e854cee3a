//! Parses the Prometheus text that a node's metrics endpoint returns.

/// Returns the value of an unlabelled metric.
pub fn metric_value(text: &str, name: &str) -> Option<u64> {
    let value = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.trim().parse().ok();
    text.lines().find_map(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_found_by_its_whole_name() {
        let text = "# TYPE flin_raft_replicas gauge\nflin_raft_replicas_all 7\nflin_raft_replicas \
                    65\n# EOF\n";
        assert_eq!(metric_value(text, "flin_raft_replicas"), Some(65));
        assert_eq!(metric_value(text, "flin_raft"), None);
    }
}
