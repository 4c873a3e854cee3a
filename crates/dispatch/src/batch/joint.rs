//! Reports joint work, which is a request that uses keys in several partitions atomically
//! (docs/internals/placement.md).

use flin_data::database::Database;
use flin_groups::routing::requests::{Requests, Topology};
use flin_proto::peer::JointRequest;
use flin_resp::Value;
use flin_storage::ids::PartitionId;

use super::request::Content;
use crate::transaction::submission::Submission;

/// The limits on the description of a request, which all nodes receive every second.
const COMMANDS_MAX: usize = 4;
const PREFIXES_MAX: usize = 3;
const PREFIX_BYTES_MAX: usize = 40;
const USER_CHARS_MAX: usize = 64;

/// The partitions that one run of a request used together. The list is either empty or has at least
/// two partitions.
#[derive(Default)]
pub(super) struct JointWork {
    partitions: Vec<PartitionId>,
    /// Whether the request ran as a bulk script, which needs all its keys in one Raft group.
    is_bulk: bool,
}

impl JointWork {
    /// Creates the joint work of a request that used `partitions`. The list may contain duplicates.
    pub(super) fn new(mut partitions: Vec<PartitionId>, is_bulk: bool) -> Self {
        partitions.sort_unstable();
        partitions.dedup();

        if partitions.len() > 1 { JointWork { partitions, is_bulk } } else { JointWork::default() }
    }

    /// Returns the partitions, or the request's `only` partition if it has done no joint work.
    pub(super) fn partitions_or<'a>(&'a self, only: &'a Option<PartitionId>) -> &'a [PartitionId] {
        if self.partitions.is_empty() { only.as_slice() } else { &self.partitions }
    }

    /// Returns whether the partitions belong to more than one Raft group.
    pub(super) fn spans_groups(&self, topology: &Topology) -> bool {
        let groups =
            |pair: &[PartitionId]| [pair[0], pair[1]].map(|partition| topology.group_of(partition));
        self.partitions.windows(2).map(groups).any(|[previous, next]| previous != next)
    }

    /// Reports the joint work that `requests` have done together to the balancer.
    pub(super) fn report(&self, submission: &Submission, requests: &[&Content]) {
        let router = &submission.services.router;
        router.count_joint_work(&self.partitions, 1, || describe(requests, submission.user_name()));
        if self.is_bulk {
            router.require_tie(&self.partitions);
        }
    }

    /// Reports the joint work of a script that timed out after fetching `keys` keys, and returns
    /// its `error`. If the script's keys span Raft groups, which may have caused the timeout, the
    /// error is extended with that explanation and a remedy.
    pub(super) fn report_timeout(
        &self,
        submission: &Submission,
        script: &Content,
        keys: usize,
        error: Value,
    ) -> Value {
        let router = &submission.services.router;
        let topology = router.topology();
        let (Value::Error(text), true) = (&error, self.spans_groups(&topology)) else {
            return error;
        };

        // The balancer compares joint work with the total number of operations. That total includes
        // these fetches, so count them here too.
        let fetches = (keys / self.partitions.len()) as u64;
        let user = submission.user_name();
        router.count_joint_work(&self.partitions, fetches, || describe(&[script], user));
        router.require_tie(&self.partitions);

        let is_automatic =
            topology.cluster.as_ref().is_some_and(|state| state.raft_groups.is_none());
        let remedy = match is_automatic {
            true => "Flin will gather them in one if it can: try again in a minute",
            false => "give them one hash tag, or use fewer Raft groups",
        };
        Value::error(format!(
            "{text}. Its keys are in several Raft groups, which is slower; {remedy}"
        ))
    }
}

/// Describes `requests` for the cluster's status, as a sample of one partition.
pub(super) fn describe(requests: &[&Content], user: &str) -> JointRequest {
    let mut database = Database::DEFAULT;
    let mut key_prefixes = Vec::new();
    for request in requests {
        request.each_key(&mut |key| {
            database = Database::of(key);
            if key_prefixes.len() < PREFIXES_MAX
                && let Some(prefix) = prefix_of(Database::name_of(key))
                && !key_prefixes.iter().any(|known| known == prefix)
            {
                key_prefixes.push(prefix.to_owned());
            }
        });
    }
    key_prefixes.sort();

    let commands: Vec<_> = requests.iter().map(|request| name_commands(request)).collect();
    JointRequest {
        commands: commands.join(" and "),
        user: user.chars().take(USER_CHARS_MAX).collect(),
        database: database.number().into(),
        key_prefixes,
        partitions: 1,
        is_ordered_work: false,
    }
}

fn name_commands(request: &Content) -> String {
    let mut names = Vec::new();
    for call in request.calls() {
        if names.len() < COMMANDS_MAX && !names.contains(&call.command.name) {
            names.push(call.command.name);
        }
    }

    let names = names.join(", ").to_uppercase();
    match request {
        Content::Call(_) => names,
        Content::Exec(_) => format!("MULTI ({names})"),
        Content::Typed(_) => "atomic gRPC batches".to_owned(),
    }
}

/// Returns the start of `name` up to its first separator, if that is a short text. The rest is left
/// out, because it usually contains an id. A leading separator, as in Django's keys, is skipped.
fn prefix_of(name: &[u8]) -> Option<&str> {
    let start = &name[..name.len().min(PREFIX_BYTES_MAX)];
    let separator = 1 + start.iter().skip(1).position(|byte| b":/".contains(byte))?;
    str::from_utf8(&start[..=separator]).ok()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_commands::{Call, Command, Exec, Step};

    use super::*;

    fn call(line: &'static str) -> Call {
        let arguments: Vec<_> = line.split(' ').map(Bytes::from).collect();
        let command = Command::find(&arguments[0]).unwrap();
        Call::new(command, Database::new(8).unwrap(), arguments)
    }

    #[test]
    fn description_has_the_commands_and_a_few_prefixes_but_no_ids() {
        let lines = ["SET job:17:data x", "SET job:18 x", "ZADD queue 1 17", "DEL c/1 b:1 a:1"];
        let steps = lines.into_iter().map(|line| Step::Call(call(line))).collect();
        let exec = Content::Exec(Exec { steps, watched: Vec::new() });

        let expected = JointRequest {
            commands: "MULTI (SET, ZADD, DEL)".into(),
            user: "shop".into(),
            database: 8,
            key_prefixes: vec!["b:".into(), "c/".into(), "job:".into()],
            partitions: 1,
            is_ordered_work: false,
        };
        assert_eq!(describe(&[&exec], "shop"), expected);
    }

    #[test]
    fn long_or_binary_prefix_is_left_out() {
        let long = format!("{}:1", "a".repeat(PREFIX_BYTES_MAX));
        for name in [long.as_bytes(), b"\xff:1", b"plain", b""] {
            assert_eq!(prefix_of(name), None);
        }
        assert_eq!(prefix_of(b":1:views"), Some(":1:"));
    }
}
