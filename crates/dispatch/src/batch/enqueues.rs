//! Detects pipelines that enqueue a job without using a transaction.

use flin_commands::Mode;

use super::RequestBatch;
use super::joint::JointWork;
use super::request::{Content, LocatedRequest};

impl RequestBatch {
    /// Reports each `SADD` that is immediately followed by a push as joint work. Sidekiq and Resque
    /// enqueue jobs this way. If the two keys are in different Raft groups, the push has to wait
    /// for a second commit.
    ///
    /// A cluster with one group needs these reports too: its ties must already be known when it
    /// grows or is restored into a larger cluster. Other requests cost one comparison of names.
    pub(super) fn report_enqueues(&self) {
        if self.submission.mode != Mode::Proxy {
            return;
        }

        let is_any = |request: &LocatedRequest, names: &[&str]| match &request.content {
            Content::Call(call) => names.contains(&call.command.name),
            Content::Exec(_) | Content::Typed(_) => false,
        };

        for (first, second) in self.requests.iter().zip(self.requests.iter().skip(1)) {
            if is_any(first, &["sadd"]) && is_any(second, &["lpush", "rpush"]) {
                let partitions = [first, second].map(|request| request.location.partition);
                JointWork::new(partitions.into_iter().flatten().collect(), false)
                    .report(&self.submission, &[&first.content, &second.content]);
            }
        }
    }
}
