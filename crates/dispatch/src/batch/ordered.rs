//! Reports ordered work, which would get slower if its partitions were in different Raft groups,
//! although it is not joint work (docs/internals/placement.md).

use flin_proto::peer::JointRequest;

use super::RequestBatch;
use super::joint::describe;
use super::request::Content;
use crate::transaction::submission::Order;

/// One in this many requests is counted, on behalf of the others.
const REQUESTS_PER_SAMPLE: usize = 16;

impl RequestBatch {
    /// Reports the requests of a pipeline that keeps its order across partitions, and reads such as
    /// `MGET` that use several partitions.
    pub(super) fn report_ordered_work(&self) {
        // The arrival time serves as a random offset, so that short pipelines are sampled too.
        let offset = self.submission.received_us as usize % REQUESTS_PER_SAMPLE;
        if self.submission.order != Order::Total || offset >= self.requests.len() {
            return;
        }

        let mut partitions = self.requests.iter().filter_map(|request| request.location.partition);
        let first = partitions.next();
        let has_several_runs = partitions.any(|partition| Some(partition) != first);

        for request in self.requests.iter().skip(offset).step_by(REQUESTS_PER_SAMPLE) {
            let Some(partition) = request.location.partition else { continue };
            let is_wide_read = request.only_reads
                && request.location.spans_partitions
                && matches!(request.content, Content::Call(_));
            if !is_wide_read && !has_several_runs {
                continue;
            }

            // The balancer compares this work with all operations, among which a read counts once
            // in each of its partitions.
            let operations = match is_wide_read {
                true => self.count_partitions(&request.content),
                false => 1,
            };

            let router = &self.submission.services.router;
            router.count_ordered_work(partition, (operations * REQUESTS_PER_SAMPLE) as u64, || {
                let mut sample = describe(&[&request.content], self.submission.user_name());
                if !is_wide_read {
                    sample.commands.insert_str(0, "pipelines with ");
                }
                JointRequest { is_ordered_work: true, ..sample }
            });
        }
    }

    fn count_partitions(&self, content: &Content) -> usize {
        let mut partitions = Vec::new();
        content.each_key(&mut |key| partitions.push(self.topology.partitioner.partition_of(key)));
        partitions.sort_unstable();
        partitions.dedup();
        partitions.len()
    }
}
