//! Failpoints: places between two steps at which the operator exits, so that a test can check that
//! a new one continues from there. They are off unless `--failpoint` names them.

use std::fs::File;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::process;

use clap::ValueEnum;
use tracing::error;

/// The exit code at a failpoint.
const EXIT_FAILPOINT: i32 = 86;

/// A place between two steps. They are listed in the order in which a cluster reaches them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Failpoint {
    /// The bootstrap was recorded, and no object was created.
    AfterBirth,
    /// The Secret with the passwords was created.
    AfterSecret,
    /// The StatefulSet was created, and the status was not updated.
    AfterCreate,
    /// The status says that the cluster is formed, and the nodes were not told.
    AfterFormed,
    /// The nodes were told that their cluster is formed.
    AfterConfirm,
    /// The StatefulSet was scaled up.
    AfterGrow,
    /// The status says that nodes are drained, and the nodes were not told.
    AfterDrainRecord,
    /// The nodes were told which of them are drained.
    AfterDrainIntent,
    /// The status says that members are removed, and they still are members.
    AfterRemoveRecord,
    /// A member was removed, and its pod still exists.
    AfterRemove,
    /// The StatefulSet was scaled down.
    AfterShrink,
    /// The status says that the replication factor changes, and the nodes were not told.
    AfterFactorRecord,
    /// The nodes were told the new replication factor.
    AfterFactor,
    /// The nodes were told how to move replicas; during a rollout, not to replace a node that
    /// restarts.
    AfterPace,
    /// The pod template was changed, and the status was not updated.
    AfterTemplate,
    /// The status says which node is restarted next, and the node was not told.
    AfterTurnRecord,
    /// A node was told to hand its leaderships over, and its pod still exists.
    AfterStepdown,
    /// A pod was deleted, and the status was not updated.
    AfterDeletePod,
    /// The restart of a node was cancelled and the node may lead again, and the status was not
    /// updated.
    AfterRelease,
}

impl Failpoint {
    /// Its name on the command line.
    fn name(self) -> String {
        let value = self.to_possible_value().expect("no failpoint is hidden");
        value.get_name().to_owned()
    }
}

/// The failpoints that are switched on.
///
/// Each takes effect once: it leaves a file, by which the next process knows that it was reached
/// before.
#[derive(Clone, Debug, Default)]
pub struct Failpoints {
    at: Vec<Failpoint>,
    memory: PathBuf,
}

impl Failpoints {
    /// Switches these failpoints on; `memory` is a directory that outlives the process.
    pub fn new(at: Vec<Failpoint>, memory: Option<PathBuf>) -> Self {
        Self { at, memory: memory.unwrap_or_default() }
    }

    /// Exits if this failpoint is switched on and was not reached before.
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
                // Exiting without the file would repeat for ever.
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
