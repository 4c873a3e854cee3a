//! Creates a run's clients. Each client has its own random number generator and shares its
//! workload's history.

use super::Run;
use crate::workload::blocking_pops::PopClient;
use crate::workload::client::Client;
use crate::workload::coordinators::Coordinators;
use crate::workload::documents::DocumentClient;
use crate::workload::field_expiry::FieldClient;
use crate::workload::flushes::FlushClient;
use crate::workload::jobs::JobClient;
use crate::workload::keys::KeyClient;
use crate::workload::pipelines::PipelineClient;
use crate::workload::queue::QueueWorker;
use crate::workload::renames::RenameClient;
use crate::workload::sorted_set::SortedSetClient;
use crate::workload::stream::StreamReader;
use crate::workload::topic::TopicMember;
use crate::workload::transactions::TransactionClient;

impl Run<'_> {
    fn client(&mut self) -> Client {
        Client {
            time: self.simulator.time.clone(),
            endpoints: self.simulator.endpoints.clone(),
            spawner: self.simulator.spawner(),
            prng: self.simulator.prng.fork(),
            partitioner: self.plan.partitioner(),
            activity: self.activity.clone(),
        }
    }

    pub(super) fn worker(&mut self) -> QueueWorker {
        let clock_error_us = self.keyspace.clock_error_max_us();
        QueueWorker { client: self.client(), history: self.queue_history.clone(), clock_error_us }
    }

    pub(super) fn job_client(&mut self) -> JobClient {
        let clock_error_us = self.keyspace.clock_error_max_us();
        JobClient { client: self.client(), history: self.job_history.clone(), clock_error_us }
    }

    pub(super) fn reader(&mut self, number: u32) -> StreamReader {
        StreamReader { client: self.client(), history: self.stream_history.clone(), number }
    }

    pub(super) fn member(&mut self, number: u32) -> TopicMember {
        TopicMember { client: self.client(), history: self.topic_history.clone(), number }
    }

    pub(super) fn sorted_set_client(&mut self) -> SortedSetClient {
        SortedSetClient { client: self.client(), history: self.sorted_set_history.clone() }
    }

    pub(super) fn field_client(&mut self) -> FieldClient {
        let clock_error_us = self.keyspace.clock_error_max_us();
        FieldClient { client: self.client(), history: self.field_history.clone(), clock_error_us }
    }

    pub(super) fn pop_client(&mut self) -> PopClient {
        PopClient { client: self.client(), history: self.pop_history.clone() }
    }

    pub(super) fn transaction_client(&mut self) -> TransactionClient {
        let history = self.transaction_history.clone();
        let coordinators =
            Coordinators::new(self.coordinators.clone(), self.plan.stalls_coordinators);
        TransactionClient::new(self.client(), history, coordinators)
    }

    pub(super) fn flush_client(&mut self) -> FlushClient {
        let [writers, flushers] =
            [(); 2].map(|()| Coordinators::new(self.coordinators.clone(), false));
        FlushClient {
            client: self.client(),
            history: self.flush_history.clone(),
            writers,
            flushers,
        }
    }

    pub(super) fn rename_client(&mut self) -> RenameClient {
        let coordinators =
            Coordinators::new(self.coordinators.clone(), self.plan.stalls_coordinators);
        RenameClient { client: self.client(), history: self.rename_history.clone(), coordinators }
    }

    pub(super) fn document_client(&mut self) -> DocumentClient {
        DocumentClient { client: self.client(), history: self.document_history.clone() }
    }

    pub(super) fn pipeline_client(&mut self) -> PipelineClient {
        PipelineClient::new(self.client(), self.pipeline_history.clone())
    }

    pub(super) fn key_client(&mut self, number: u32, pause_us: u64) -> KeyClient {
        KeyClient {
            number,
            time: self.simulator.time.clone(),
            endpoints: self.simulator.endpoints.clone(),
            spawner: self.simulator.spawner(),
            prng: self.simulator.prng.fork(),
            keyspace: self.keyspace.clone(),
            history: self.key_history.clone(),
            activity: self.activity.clone(),
            pause_us,
        }
    }
}
