//! Information that the operator, `flin` and the console derive from a cluster's Raft groups.

use crate::admin::{Cluster, TieCause};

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
        let mut hints: Vec<_> = uneven.into_iter().cloned().collect();

        // Causes that differ only in hidden names have the same description.
        for hint in self.tie_causes.iter().map(TieCause::describe) {
            if !hints.contains(&hint) {
                hints.push(hint);
            }
        }

        match self.advice_with_keys.is_empty() {
            true => hints.extend_from_slice(&self.advice),
            false => hints.extend_from_slice(&self.advice_with_keys),
        }
        hints
    }
}

impl TieCause {
    fn describe(&self) -> String {
        let verb = if self.is_ordered_work { "held" } else { "tied" };
        let mut parts = vec![format!("partitions are {verb} by {}", self.commands)];
        if !self.user.is_empty() {
            parts.push(format!("from the user {:?}", self.user));
        }
        if !self.key_prefixes.is_empty() {
            let quoted: Vec<_> =
                self.key_prefixes.iter().map(|prefix| format!("{prefix:?}")).collect();
            parts.push(format!("on keys that start with {}", quoted.join(" or ")));
        }
        if self.database != 0 {
            parts.push(format!("in database {}", self.database));
        }
        parts.join(" ")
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

    #[test]
    fn hints_name_each_cause_of_ties_once() {
        let hidden = TieCause { commands: "MSET".into(), ..TieCause::default() };
        let visible = TieCause {
            commands: "EVAL".into(),
            user: "shop".into(),
            database: 8,
            key_prefixes: vec!["cart:".into(), "user:".into()],
            is_ordered_work: false,
        };
        let tie_causes = vec![visible, hidden.clone(), hidden];

        assert_eq!(
            Cluster { tie_causes, ..Cluster::default() }.hints(),
            [
                "partitions are tied by EVAL from the user \"shop\" on keys that start with \
                 \"cart:\" or \"user:\" in database 8",
                "partitions are tied by MSET",
            ]
        );
    }
}
