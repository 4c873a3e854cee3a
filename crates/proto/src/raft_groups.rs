//! Information that the operator, `flin` and the console derive from a cluster's Raft groups.

use crate::admin::Cluster;

impl Cluster {
    /// Returns the number of Raft groups.
    pub fn raft_group_count(&self) -> u32 {
        u32::try_from(self.raft_groups.len()).unwrap_or(u32::MAX)
    }

    /// Returns advice about the cluster's layout, in lower case. Hints do not mean that the cluster
    /// is unhealthy.
    pub fn hints(&self) -> Vec<String> {
        // If the last scale-up did not help, its description already includes the reason for the
        // uneven layout.
        let uneven = Some(&self.uneven).filter(|uneven| !self.last_scale_up.contains(*uneven));
        uneven.into_iter().chain(&self.advice).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_do_not_repeat_the_description_of_the_last_scale_up() {
        let hints = |uneven: &str, last_scale_up: &str| {
            let cluster = Cluster {
                uneven: uneven.into(),
                last_scale_up: last_scale_up.into(),
                advice: vec!["reconnect".into()],
                ..Cluster::default()
            };
            cluster.hints()
        };
        assert_eq!(hints("", ""), ["reconnect"]);
        assert_eq!(hints("keys are tied", "it helped a little"), ["keys are tied", "reconnect"]);
        assert_eq!(hints("keys are tied", "it failed, because keys are tied"), ["reconnect"]);
    }
}
