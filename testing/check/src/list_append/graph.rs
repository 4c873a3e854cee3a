//! The dependency graph, whose nodes are positions in the history.

use std::collections::BTreeMap;

use super::anomaly::Dependency;
use super::transaction::Transaction;
use crate::history::Outcome;

pub(super) struct Graph {
    successors: Vec<BTreeMap<usize, Dependency>>,
}

#[derive(Clone, Copy)]
enum Visit {
    New,
    /// The node is on the current path, at the given depth.
    Open(usize),
    Done,
}

impl Graph {
    /// Builds the graph of the real-time order, omitting edges that are implied by transitivity.
    pub fn from_real_time_order(history: &[Transaction]) -> Self {
        let mut graph = Graph { successors: vec![BTreeMap::new(); history.len()] };
        let mut ended: Vec<_> = history.iter().enumerate().collect();
        ended.retain(|(_, transaction)| transaction.outcome == Outcome::Acknowledged);
        ended.sort_by_key(|(_, transaction)| transaction.to_us);

        for (to, later) in history.iter().enumerate() {
            let count = ended.partition_point(|(_, earlier)| earlier.to_us < later.from_us);
            let mut latest_start_us = 0;
            for (from, earlier) in ended[..count].iter().rev() {
                if earlier.to_us < latest_start_us {
                    break;
                }
                latest_start_us = earlier.from_us.max(latest_start_us);
                graph.add(*from, to, Dependency::RealTime);
            }
        }
        graph
    }

    pub fn add(&mut self, from: usize, to: usize, dependency: Dependency) {
        if from != to {
            self.successors[from].insert(to, dependency);
        }
    }

    /// Searches depth-first for a cycle. Returns each node of the cycle along with its edge to the
    /// next node.
    pub fn cycle(&self) -> Option<Vec<(usize, Dependency)>> {
        let mut visits = vec![Visit::New; self.successors.len()];
        for (root, successors) in self.successors.iter().enumerate() {
            visits[root] = Visit::Open(0);
            let mut path = vec![(root, successors.keys())];
            while let Some((node, successors)) = path.last_mut() {
                match successors.next().map(|next| (*next, visits[*next])) {
                    Some((next, Visit::New)) => {
                        visits[next] = Visit::Open(path.len());
                        path.push((next, self.successors[next].keys()));
                    }
                    Some((_, Visit::Open(depth))) => {
                        let nodes: Vec<_> = path.drain(depth..).map(|(node, _)| node).collect();
                        return Some(self.with_edges(&nodes));
                    }
                    Some((_, Visit::Done)) => {}
                    None => {
                        visits[*node] = Visit::Done;
                        path.pop();
                    }
                }
            }
        }
        None
    }

    fn with_edges(&self, cycle: &[usize]) -> Vec<(usize, Dependency)> {
        let pairs = cycle.iter().zip(cycle.iter().cycle().skip(1));
        pairs.map(|(from, to)| (*from, self.successors[*from][to])).collect()
    }
}
