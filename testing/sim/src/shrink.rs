//! Shrinks the plan of a failed run for as long as it keeps failing, because a short trace is
//! easier to understand.

use crate::plan::Plan;
use crate::run::{RunOutcome, run};

/// Returns the outcome of the smallest failing plan that was found. Each shrinking step costs one
/// run, and at most `runs_max` runs are made.
pub fn shrink(failed: RunOutcome, runs_max: u32) -> RunOutcome {
    let mut search = Search { best: failed, runs: runs_max };
    search.shrink_faults();
    search.shrink_operations();
    search.shrink_faults();
    search.best
}

struct Search {
    best: RunOutcome,
    runs: u32,
}

impl Search {
    /// Removes chunks from the fault list, starting with large chunks (delta debugging, Zeller
    /// 1999).
    fn shrink_faults(&mut self) {
        let mut chunk = self.best.plan.faults.len().div_ceil(2);
        while chunk > 0 {
            let mut at = 0;
            while at < self.best.plan.faults.len() {
                let mut plan = self.best.plan.clone();
                let end = (at + chunk).min(plan.faults.len());
                plan.faults.drain(at..end);
                if !self.keep_if_failing(plan) {
                    at += chunk;
                }
            }
            chunk /= 2;
        }
    }

    /// Reduces the number of operations, clients and workers.
    fn shrink_operations(&mut self) {
        while self.best.plan.operations > 50 {
            let mut plan = self.best.plan.clone();
            plan.operations /= 2;
            if !self.keep_if_failing(plan) {
                break;
            }
        }

        while self.best.plan.clients > 1 {
            let mut plan = self.best.plan.clone();
            plan.clients -= 1;
            if !self.keep_if_failing(plan) {
                break;
            }
        }

        while self.best.plan.workers > 0 {
            let mut plan = self.best.plan.clone();
            plan.workers -= 1;
            if !self.keep_if_failing(plan) {
                break;
            }
        }
    }

    /// Runs a plan and keeps it if it still fails. Returns whether it was kept.
    fn keep_if_failing(&mut self, plan: Plan) -> bool {
        if self.runs == 0 {
            return false;
        }
        self.runs -= 1;
        let outcome = run(&plan, true);
        let fails = !outcome.violations.is_empty();
        if fails {
            self.best = outcome;
        }
        fails
    }
}
