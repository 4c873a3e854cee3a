//! Records the pipelines of each round, and checks them.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use flin_check::one_server::{self, Command, Failure, Pipeline, Response};
use flin_groups::routing::requests::RequestError;
use flin_resp::Value;

use super::requests::to_response;
use crate::availability::Availability;
use crate::ids::MachineId;
use crate::invariants::Counts;

/// The checker's budget for one round.
const STATES_MAX: usize = 30_000;

/// The workload's history. Clones share the same history.
#[derive(Clone, Default)]
pub(crate) struct PipelineHistory(Rc<RefCell<Vec<Round>>>);

struct Round {
    keys: Vec<Bytes>,
    sent: Vec<Sent>,
}

/// A pipeline that was sent to a node.
struct Sent {
    machine_id: MachineId,
    pipeline: Pipeline,
    /// Whether the node has responded. It has not if it died first.
    has_responses: bool,
    /// The first error that the node has sent.
    error: Option<RequestError>,
}

impl PipelineHistory {
    /// Checks all rounds and adds them to `counts`. Describes the first violation, if there is one.
    pub fn check(&self, availability: &Availability, counts: &mut Counts) -> Option<String> {
        let rounds = self.0.borrow();
        rounds.iter().find_map(|round| {
            round.check_order(counts).or_else(|| round.check_availability(availability, counts))
        })
    }

    pub(super) fn rounds(&self) -> usize {
        self.0.borrow().len()
    }

    /// Adds a round, and returns its number.
    pub(super) fn add_round(&self, keys: Vec<Bytes>) -> usize {
        let mut rounds = self.0.borrow_mut();
        rounds.push(Round { keys, sent: Vec::new() });
        rounds.len() - 1
    }

    pub(super) fn keys(&self, round: usize) -> Vec<Bytes> {
        self.0.borrow()[round].keys.clone()
    }

    /// Records a pipeline with an unknown outcome, and returns its position in the round.
    pub(super) fn invoke(
        &self,
        round: usize,
        machine_id: MachineId,
        now_us: u64,
        commands: Vec<Command>,
    ) -> usize {
        let calls = commands.into_iter().map(|command| (command, Response::Unknown)).collect();
        let pipeline = Pipeline { from_us: now_us, to_us: now_us, calls };

        let sent = &mut self.0.borrow_mut()[round].sent;
        sent.push(Sent { machine_id, pipeline, has_responses: false, error: None });
        sent.len() - 1
    }

    /// Records a pipeline's results, and returns whether its connection is still open.
    pub(super) fn complete(
        &self,
        round: usize,
        position: usize,
        now_us: u64,
        results: Vec<Result<Value, RequestError>>,
    ) -> bool {
        let sent = &mut self.0.borrow_mut()[round].sent[position];
        assert_eq!(results.len(), sent.pipeline.calls.len(), "each request has one result");

        for ((command, response), result) in sent.pipeline.calls.iter_mut().zip(&results) {
            *response = to_response(command, result);
        }
        sent.pipeline.to_us = now_us;
        sent.has_responses = true;
        sent.error = results.into_iter().find_map(Result::err);
        sent.pipeline.failure().is_none()
    }
}

impl Round {
    fn check_order(&self, counts: &mut Counts) -> Option<String> {
        if self.sent.is_empty() {
            return None;
        }

        counts.pipeline_rounds += 1;
        let history: Vec<_> = self.sent.iter().map(|sent| sent.pipeline.clone()).collect();
        match one_server::check(&history, STATES_MAX) {
            Ok(()) => {
                counts.ordered_pipelines += history.len() as u64;
                let stopped = self.sent.iter().filter(|sent| sent.has_writes_behind_an_error());
                counts.stopped_pipelines += stopped.count() as u64;
                None
            }
            Err(Failure::Undecided) => {
                counts.undecided_rounds += 1;
                None
            }
            Err(failure) => {
                let mut lines = vec![
                    format!("the pipelines do not fit one Redis server: {failure}"),
                    format!("keys: {:?}", self.keys),
                ];
                for (position, sent) in self.sent.iter().enumerate() {
                    lines.push(format!("pipeline {position} {}", sent.describe()));
                }
                Some(lines.join("\n"))
            }
        }
    }

    fn check_availability(
        &self,
        availability: &Availability,
        counts: &mut Counts,
    ) -> Option<String> {
        for sent in self.sent.iter().filter(|sent| sent.has_responses) {
            let pipeline = &sent.pipeline;
            let span_us = pipeline.from_us..pipeline.to_us;
            if !availability.is_promised(sent.machine_id, &span_us) {
                continue;
            }

            if pipeline.calls.iter().any(|(_, response)| *response == Response::Unknown) {
                return Some(format!(
                    "an outcome is unknown although every group had a majority: the pipeline {}",
                    sent.describe()
                ));
            }

            counts.promised_pipelines += 1;
            if sent.error.is_none() && availability.has_leader_failure(&span_us) {
                counts.failover_pipelines += 1;
            }
        }
        None
    }
}

impl Sent {
    fn has_writes_behind_an_error(&self) -> bool {
        let behind = self.pipeline.behind_failure();
        self.has_responses && behind.iter().any(|(command, _)| !command.is_read())
    }

    fn describe(&self) -> String {
        let ending = match &self.error {
            Some(error) => format!("\n  the first error: {error}"),
            None if !self.has_responses => "\n  the node never responded".to_owned(),
            None => String::new(),
        };
        format!("on machine {} {}{ending}", self.machine_id.0, self.pipeline)
    }
}
