//! Failpoints make the operator exit between two steps, so that a test can check that a new process
//! continues from there. They are disabled unless `--failpoint` names them.

use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process;

use clap::ValueEnum;
use tracing::error;

/// The code that the operator exits with at a failpoint.
const EXIT_FAILPOINT: i32 = 86;

/// A point between two steps. The variants are listed in the order in which a cluster reaches them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Failpoint {
    /// The bootstrap has been recorded, but no object has been created yet.
    AfterBirth,
    /// The Secret with the passwords has been created.
    AfterSecret,
    /// The StatefulSet has been created, but the status has not been updated yet.
    AfterCreate,
    /// The status records that the cluster is formed, but the nodes have not been told yet.
    AfterFormed,
    /// The nodes have been told that their cluster is formed.
    AfterConfirm,
    /// The StatefulSet has been scaled up.
    AfterGrow,
    /// The status records which nodes to drain, but the nodes have not been told yet.
    AfterDrainRecord,
    /// The nodes have been told which of them to drain.
    AfterDrainIntent,
    /// The status records which members to remove, but they have not been removed yet.
    AfterRemoveRecord,
    /// A member has been removed, but its pod still exists.
    AfterRemove,
    /// The StatefulSet has been scaled down.
    AfterShrink,
    /// The status records a change of the replication factor, but the nodes have not been told yet.
    AfterFactorRecord,
    /// The nodes have been told the new replication factor.
    AfterFactor,
    /// The nodes have received the settings for replica moves. During a rollout, these settings
    /// keep a restarting node from being replaced.
    AfterPace,
    /// The pod template has been changed, but the status has not been updated yet.
    AfterTemplate,
    /// The status records which node to restart next, but that node has not been told yet.
    AfterTurnRecord,
    /// A node has been told to transfer its leaderships, but its pod still exists.
    AfterStepdown,
    /// A pod has been deleted, but the status has not been updated yet.
    AfterDeletePod,
    /// A node's restart has been cancelled and the node may lead again, but the status has not been
    /// updated yet.
    AfterRelease,
}

impl Failpoint {
    /// Returns the failpoint's name on the command line.
    fn name(self) -> String {
        let value = self.to_possible_value().expect("no failpoint is hidden");
        value.get_name().to_owned()
    }
}

/// The set of enabled failpoints.
///
/// Each failpoint fires only once. It leaves a marker file, which tells the next process that the
/// failpoint has already been reached.
#[derive(Clone, Debug, Default)]
pub struct Failpoints {
    at: Vec<Failpoint>,
    memory: PathBuf,
}

impl Failpoints {
    /// Enables the failpoints in `at`. `memory` is the directory for the marker files, which must
    /// outlive the process.
    pub fn new(at: Vec<Failpoint>, memory: Option<PathBuf>) -> Self {
        Self { at, memory: memory.unwrap_or_default() }
    }

    /// Exits the process if this failpoint is enabled and has not been reached before.
    pub fn reach(&self, failpoint: Failpoint) {
        if self.is_due(failpoint) {
            error!(failpoint = failpoint.name(), "exiting at a failpoint");
            process::exit(EXIT_FAILPOINT);
        }
    }

    fn is_due(&self, failpoint: Failpoint) -> bool {
        if !self.at.contains(&failpoint) {
            return false;
        }

        match File::create_new(self.memory.join(failpoint.name())) {
            Ok(_) => true,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => false,
            Err(error) => {
                // Without the marker file, every new process would exit here again.
                error!(
                    failpoint = failpoint.name(),
                    %error,
                    "ignoring a failpoint: its file cannot be written"
                );
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failpoint_takes_effect_once_even_after_a_restart() {
        let memory = tempfile::tempdir().expect("create a directory");
        let failpoints = || {
            let at = vec![Failpoint::AfterGrow, Failpoint::AfterShrink];
            Failpoints::new(at, Some(memory.path().to_owned()))
        };
        assert!(failpoints().is_due(Failpoint::AfterGrow));
        assert!(!failpoints().is_due(Failpoint::AfterGrow), "it was reached before");
        assert!(failpoints().is_due(Failpoint::AfterShrink), "it was not reached before");
        assert!(!failpoints().is_due(Failpoint::AfterRemove), "it is switched off");
    }

    #[test]
    fn failpoint_whose_file_cannot_be_written_is_ignored() {
        let nowhere = PathBuf::from("/nowhere/at/all");
        let failpoint = Failpoints::new(vec![Failpoint::AfterGrow], Some(nowhere));
        assert!(!failpoint.is_due(Failpoint::AfterGrow));
    }

    #[test]
    fn failpoints_are_named_as_documented() {
        let documented =
            include_str!("../../docs/internals/development.md").lines().filter_map(|line| {
                let name = line.strip_prefix("| `after-")?.split('`').next()?;
                Some(format!("after-{name}"))
            });
        let names = Failpoint::value_variants().iter().map(|failpoint| failpoint.name());
        assert_eq!(names.collect::<Vec<_>>(), documented.collect::<Vec<_>>());
    }
}
