//! Decides whether an initial member with an empty disk may take the id in the bootstrap file.
//!
//! The bootstrap file cannot tell a first start from a lost disk. Silence cannot either, because
//! the nodes that know the cluster may be down. The node therefore waits until every other initial
//! member has answered that the cluster is not formed. Forming needs all of them anyway. The
//! answers stay true, because the cluster cannot be formed without this node.

use std::time::Duration;

use flin_groups::clock::Clock;
use flin_meta::GenesisMember;
use flin_proto::peer::{JoinRequest, JoinResponse};
use flin_storage::ids::GroupId;
use futures::future::join_all;

use crate::network::{Network, PROBE_TIMEOUT};

/// The delay between two rounds of probes. It starts short because the members of a new cluster
/// usually start together, and grows by a quarter after each round.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// How long to wait for a quorum proof, which takes up to three election timeouts.
const PROOF_TIMEOUT: Duration = Duration::from_secs(20);

/// What the other nodes' answers show.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Formed,
    NotFormed,
    /// These initial members have not answered, for the given reasons.
    Silent(Vec<String>),
    /// The founding has begun, and only the meta group's leader knows whether it has finished.
    NeedsProof,
}

/// Waits until it is known whether the cluster is formed, and returns the answer.
///
/// `name` is this node's name, and `others` are the other initial members. `on_wait` is called with
/// the reason after each round of probes that has not settled the question.
pub async fn is_formed(
    network: &impl Network,
    clock: &dyn Clock,
    name: &str,
    others: &[GenesisMember],
    mut on_wait: impl FnMut(String),
) -> bool {
    let mut probe = JoinRequest { probe: true, name: name.to_owned(), ..JoinRequest::default() };
    let mut pause = PAUSE_MIN;
    loop {
        match ask_all(network, others, &probe).await {
            Verdict::Formed => return true,
            Verdict::NotFormed => return false,
            Verdict::Silent(members) => on_wait(format!(
                "the node has an empty disk, and needs an answer from every initial member: {}",
                members.join("; ")
            )),
            Verdict::NeedsProof => {
                probe.wants_proof = true;
                on_wait(
                    "the node has an empty disk, and a majority of the other nodes must confirm \
                     that the cluster is not formed. If it never was, you can also empty the data \
                     directories of all nodes"
                        .into(),
                );
            }
        }

        clock.sleep(pause).await;
        pause = (pause + pause / 4).min(PAUSE_MAX);
    }
}

/// Sends `probe` to the other initial members and to all other seeds.
async fn ask_all(network: &impl Network, others: &[GenesisMember], probe: &JoinRequest) -> Verdict {
    let mut addresses: Vec<_> = others.iter().map(|member| member.peer_address.clone()).collect();
    for seed in network.seeds().await.addresses {
        if !addresses.contains(&seed) {
            addresses.push(seed);
        }
    }

    let timeout = if probe.wants_proof { PROOF_TIMEOUT } else { PROBE_TIMEOUT };
    let answers = addresses.iter().map(|address| network.ask(address, probe.clone(), timeout));
    let answers = join_all(answers).await;
    if answers.iter().flatten().any(|answer| answer.formed) {
        return Verdict::Formed;
    }

    let mut silent = Vec::new();
    for (member, answer) in others.iter().zip(&answers) {
        if let Err(reason) = answer {
            silent.push(format!("{} at {}: {reason}", member.name, member.peer_address));
        }
    }
    if !silent.is_empty() {
        return Verdict::Silent(silent);
    }

    // A member's state may be out of date. The lost disk may even have been the only one that knew
    // that the formation was committed.
    let has_begun = answers.iter().flatten().any(|answer| answer.state.is_some());
    if has_begun && !answers.iter().flatten().any(has_current_state) {
        return Verdict::NeedsProof;
    }
    Verdict::NotFormed
}

/// Returns whether an answer comes from the meta group's leader, after it has applied every
/// committed change.
fn has_current_state(answer: &JoinResponse) -> bool {
    answer.proof.as_ref().is_some_and(|proof| proof.groups.contains(&u32::from(GroupId::META.0)))
}

#[cfg(test)]
mod tests {
    use flin_proto::peer::QuorumProof;

    use super::*;
    use crate::test_network::{TestNetwork, genesis_at, run_ready_future};

    /// Returns the verdict of `n3`.
    fn verdict(network: &TestNetwork) -> Verdict {
        let others = genesis_at(&["n1:1", "n2:1"]).members;
        run_ready_future(ask_all(network, &others, &JoinRequest::default()))
    }

    #[test]
    fn silence_does_not_show_that_the_cluster_is_new() {
        let mut network = TestNetwork::with_three_members();
        network.empty.insert("n1:1");
        network.down.insert("n2:1");
        assert_eq!(verdict(&network), Verdict::Silent(vec!["n2 at n2:1: it is down".into()]));
    }

    #[test]
    fn one_member_that_knows_the_cluster_is_enough() {
        let mut network = TestNetwork::with_three_members();
        network.down.insert("n1:1");
        assert_eq!(verdict(&network), Verdict::Formed);
    }

    #[test]
    fn cluster_is_new_if_no_member_has_a_state() {
        let mut network = TestNetwork::with_three_members();
        network.empty.extend(["n1:1", "n2:1"]);
        assert_eq!(verdict(&network), Verdict::NotFormed);
    }

    #[test]
    fn state_that_is_not_formed_counts_only_if_the_meta_leader_confirms_it() {
        let mut network = TestNetwork::with_three_members();
        network.state.formed = false;
        network.proofs.insert("n1:1", QuorumProof { groups: vec![1] });
        assert_eq!(verdict(&network), Verdict::NeedsProof);

        network.proofs.insert("n2:1", QuorumProof { groups: vec![GroupId::META.0.into()] });
        assert_eq!(verdict(&network), Verdict::NotFormed);
    }
}
