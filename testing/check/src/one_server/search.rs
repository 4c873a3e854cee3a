//! The depth-first search for an order of all commands. A state consists of the server's data and
//! the progress of each pipeline, and no state is visited twice.

use std::collections::BTreeSet;

use super::model::{Command, Reply, Server};
use super::{Failure, Pipeline, Response};

/// The commands of a pipeline that must or may run.
pub(super) struct Sequence<'a> {
    from_us: u64,
    to_us: u64,
    /// The commands that must run.
    answered: Vec<(&'a Command, &'a Reply)>,
    /// The writes of which a prefix may run afterwards.
    uncertain: Vec<&'a Command>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    /// The number of commands that each sequence has run.
    progress: Vec<usize>,
    server: Server,
}

impl<'a> Sequence<'a> {
    pub fn new(pipeline: &'a Pipeline) -> Self {
        let mut answered = Vec::new();
        for (command, response) in &pipeline.calls {
            if let Response::Reply(reply) = response {
                answered.push((command, reply));
            }
        }

        let mut uncertain = Vec::new();
        if let Some(failure) = pipeline.failure()
            && pipeline.calls[failure].1 == Response::Unknown
        {
            let commands = pipeline.calls[failure..].iter().map(|(command, _)| command);
            uncertain.extend(commands.filter(|command| !command.is_read()));
        }

        Sequence { from_us: pipeline.from_us, to_us: pipeline.to_us, answered, uncertain }
    }
}

pub(super) fn search(sequences: &[Sequence<'_>], states_max: usize) -> Result<(), Failure> {
    let replies = sequences.iter().map(|sequence| sequence.answered.len()).sum();
    let mut explained = 0;
    let mut visited = BTreeSet::new();
    let mut stack = vec![State { progress: vec![0; sequences.len()], server: Server::default() }];

    while let Some(mut state) = stack.pop() {
        state.run_matching_reads(sequences);
        explained = explained.max(state.explained(sequences));
        if explained == replies {
            return Ok(());
        }

        if visited.contains(&state) {
            continue;
        }
        if visited.len() >= states_max {
            return Err(Failure::Undecided);
        }

        stack.extend(state.successors(sequences));
        visited.insert(state);
    }

    Err(Failure::NoOrder { explained, replies })
}

impl State {
    /// Returns the number of answered commands that have run.
    fn explained(&self, sequences: &[Sequence<'_>]) -> usize {
        let pairs = sequences.iter().zip(&self.progress);
        pairs.map(|(sequence, done)| sequence.answered.len().min(*done)).sum()
    }

    /// Returns the earliest time at which a command was answered that has not run yet. A pipeline
    /// that was sent later has to wait for that command.
    fn horizon_us(&self, sequences: &[Sequence<'_>]) -> u64 {
        let pairs = sequences.iter().zip(&self.progress);
        let unfinished = pairs.filter(|(sequence, done)| **done < sequence.answered.len());
        unfinished.map(|(sequence, _)| sequence.to_us).min().unwrap_or(u64::MAX)
    }

    /// Runs every read that may run now and gives its reply. Postponing such a read cannot help,
    /// because it changes nothing, so the search does not have to branch.
    fn run_matching_reads(&mut self, sequences: &[Sequence<'_>]) {
        loop {
            let horizon_us = self.horizon_us(sequences);
            for (sequence, done) in sequences.iter().zip(&mut self.progress) {
                while sequence.from_us <= horizon_us
                    && let Some((command, reply)) = sequence.answered.get(*done)
                    && command.is_read()
                    && self.server.run(command) == **reply
                {
                    *done += 1;
                }
            }

            if self.horizon_us(sequences) == horizon_us {
                return;
            }
        }
    }

    /// Returns the states after each write that may run next. The most promising state is the last
    /// one, in which an answered write of the earliest pipeline has run.
    fn successors(&self, sequences: &[Sequence<'_>]) -> Vec<State> {
        let horizon_us = self.horizon_us(sequences);
        let mut after_uncertain = Vec::new();
        let mut after_answered = Vec::new();

        for (position, sequence) in sequences.iter().enumerate().rev() {
            if sequence.from_us > horizon_us {
                continue;
            }

            let done = self.progress[position];
            if let Some((command, reply)) = sequence.answered.get(done) {
                if command.is_read() {
                    continue;
                }
                let (next, actual) = self.after(position, command);
                if actual == **reply {
                    after_answered.push(next);
                }
            } else if let Some(command) = sequence.uncertain.get(done - sequence.answered.len()) {
                after_uncertain.push(self.after(position, command).0);
            }
        }

        after_uncertain.extend(after_answered);
        after_uncertain
    }

    /// Returns the state after the sequence at `position` has run `command`, and the reply.
    fn after(&self, position: usize, command: &Command) -> (State, Reply) {
        let mut next = self.clone();
        next.progress[position] += 1;
        let reply = next.server.run(command);
        (next, reply)
    }
}
