//! Splits a pipeline into rounds, so that the ordering that applications rely on holds across Raft
//! groups.
//!
//! The request batches of one round run concurrently, and each round starts when the previous round
//! has finished. A request is assigned to the earliest round that these rules allow:
//!
//! - Requests for the same Raft group keep their order.
//! - A script may use any key, so it runs after all earlier requests and before all later ones.
//!   However, a script whose declared keys share a hash tag or key family is treated like a plain
//!   write.
//! - A push runs after all earlier writes, so that a worker that receives a job's id also finds the
//!   job. A push does not wait for other pushes, because a pipeline that feeds several queues would
//!   then need one round per request. For the same reason, it does not wait for an `LTRIM` or
//!   `EXPIRE` on a key that the pipeline has pushed to.
//! - An `EVALSHA` runs after any earlier `EVAL`, because the `EVAL` may store the script.
//!
//! For example, if the jobs are in group A and their queue is in group B, a pipeline of the form
//! `HSET, LPUSH, HSET, LPUSH` takes two rounds regardless of its length.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use flin_data::partitioner::Partitioner;
use flin_storage::ids::GroupId;
use flin_storage::mutant::{Bug, is_active};

use super::request::{Content, LocatedRequest};

/// Assigns the requests of a pipeline to rounds, one request at a time.
#[derive(Default)]
pub(super) struct Rounds {
    requests: LastRounds,
    barriers: LastRounds,
    /// The writes that a push has to wait for.
    writes: LastRounds,
    evals: LastRounds,
    pushed_keys: BTreeSet<Bytes>,
}

/// For each Raft group, the round of the latest request of a particular kind.
#[derive(Default)]
struct LastRounds(BTreeMap<Option<GroupId>, usize>);

impl LastRounds {
    /// Returns the earliest round in which a request for `group` runs after all the recorded
    /// requests. It can share a round with requests for the same group, because a batch runs in
    /// order.
    fn first_after(&self, group: Option<GroupId>) -> usize {
        let after =
            |(other, round): (&Option<GroupId>, &usize)| round + usize::from(*other != group);
        self.0.iter().map(after).max().unwrap_or(0)
    }
}

impl Rounds {
    /// Assigns the next request to a round, and returns that round's zero-based index.
    pub(super) fn assign(&mut self, request: &LocatedRequest, partitioner: &Partitioner) -> usize {
        let content = &request.content;
        let group = request.location.group;
        let calls = |names: &[&str]| content.calls().any(|call| names.contains(&call.command.name));
        let has_script = content.has_script();
        let is_barrier = has_script
            && !keys_share_tag_or_family(content, partitioner)
            && !is_active(Bug::SkipScriptBarrier);
        let is_push = content.calls().any(|call| call.command.is_push);

        // Find the earliest round that satisfies every rule that applies to the request.
        let mut round = self.requests.0.get(&group).copied().unwrap_or(0);
        for (applies, earlier) in [
            (true, &self.barriers),
            (is_barrier, &self.requests),
            (is_push, &self.writes),
            (has_script && calls(&["evalsha", "evalsha_ro"]), &self.evals),
        ] {
            if applies {
                round = round.max(earlier.first_after(group));
            }
        }

        // Later pushes wait for this request if it writes a key that the pipeline has not pushed
        // to.
        let mut is_awaited = false;
        if is_push {
            content.each_key(&mut |key| _ = self.pushed_keys.insert(key.clone()));
        } else if !request.only_reads {
            content.each_key(&mut |key| is_awaited |= !self.pushed_keys.contains(key));
        }

        // Record the round for the requests that follow.
        for (applies, last) in [
            (true, &mut self.requests),
            (is_barrier, &mut self.barriers),
            (is_awaited, &mut self.writes),
            (has_script && calls(&["eval", "eval_ro"]), &mut self.evals),
        ] {
            if applies {
                last.0.insert(group, round);
            }
        }
        round
    }
}

/// Returns whether all declared keys have the same hash tag or key family.
fn keys_share_tag_or_family(content: &Content, partitioner: &Partitioner) -> bool {
    let keys = content.keys();
    let mut parts = keys.iter().map(|key| partitioner.colocation_key(key));
    parts.next().flatten().is_some_and(|first| parts.all(|part| part == Some(first)))
}

#[cfg(test)]
mod tests {
    use flin_commands::{Call, Command};
    use flin_data::database::Database;
    use flin_data::partitioner::KeyFamilies;
    use flin_groups::routing::requests::Topology;
    use flin_resp::Protocol;
    use flin_storage::ids::NodeId;

    use super::*;

    /// Returns the round of each request in `pipeline`. Each request is prefixed with a letter that
    /// names its Raft group.
    fn rounds(pipeline: &str) -> Vec<usize> {
        let partitioner = Partitioner::new(1).with_families(KeyFamilies::default_for_new_cluster());
        let mut rounds = Rounds::default();

        let assign = |line: &str| {
            let (group, words) = line.split_once(' ').unwrap();
            let topology = Topology {
                node: NodeId(1),
                cluster: None,
                partitioner: partitioner.clone(),
                groups: vec![GroupId(group.as_bytes()[0].into())],
                leaders: Vec::new(),
                serving: Ok(()),
            };
            let arguments: Vec<_> =
                words.split(' ').map(|word| Bytes::from(word.to_owned())).collect();
            let command = Command::find(&arguments[0]).unwrap();
            let content = Content::Call(Call::new(command, Database::DEFAULT, arguments));
            let request = LocatedRequest::new(0, content, Protocol::Resp2, false, &topology);
            rounds.assign(&request, &partitioner)
        };
        pipeline.split("; ").map(assign).collect()
    }

    #[test]
    fn plain_requests_of_all_groups_share_one_round() {
        assert_eq!(rounds("A set a 1; B get b; C del c; A get a"), [0; 4]);
    }

    #[test]
    fn script_is_a_barrier_for_other_groups_only() {
        assert_eq!(rounds("B get b; A evalsha s 1 a; A set a 1; B set b 1"), [0, 1, 1, 2]);
        assert_eq!(rounds("A set a 1; A fcall f 1 a; A eval s 1 a; B get b"), [0, 0, 0, 1]);
    }

    #[test]
    fn script_within_one_tag_or_family_is_not_a_barrier() {
        let pipeline = "A evalsha s 2 {a}1 {a}2; B evalsha s 2 bull:b:1 bull:b:2; C set c 1";
        assert_eq!(rounds(pipeline), [0; 3]);
        assert_eq!(rounds("A evalsha s 2 {a}1 {b}2; C set c 1"), [0, 1]);
    }

    #[test]
    fn evalsha_waits_for_an_eval_of_another_group() {
        let pipeline = "A eval s 1 {a}; B eval s 1 {b}; C evalsha s 1 {c}; D evalsha s 1 {d}";
        assert_eq!(rounds(pipeline), [0, 0, 1, 1]);
    }

    #[test]
    fn jobs_for_one_queue_take_two_rounds() {
        for push in
            ["lpush q 1", "q.push q 1", "q.add q payload 1", "xadd q * a 1", "t.publish q k a 1"]
        {
            let pipeline =
                format!("A hset j1 a 1; Q {push}; Q hset j2 a 1; Q {push}; B set j3 1; Q {push}");
            assert_eq!(rounds(&pipeline), [0, 1, 1, 1, 0, 1], "{push}");
        }
    }

    #[test]
    fn push_does_not_wait_for_reads_or_for_trim_and_expire_of_other_lists() {
        let pipeline =
            "C get c; A lpush a 1; A ltrim a 0 9; B lpush b 1; B expire b 9; A rpush a 2";
        assert_eq!(rounds(pipeline), [0; 6]);
    }
}
