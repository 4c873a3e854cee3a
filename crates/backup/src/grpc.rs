//! A cluster behind the gRPC port of any of its nodes.

use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::operation::{Reply, Write};
use flin_proto::admin::backup_client::BackupClient;
use flin_proto::admin::{
    GetPositionsRequest, LogPosition, ReadLogRequest, ReadSnapshotRequest, RestoreRequest,
};
use flin_storage::ids::{ClusterId, FeatureLevel, PartitionId};
use tokio::runtime::Handle;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::cluster::{Positions, Source, Target};
use crate::error::{Error, Result};
use crate::format::payload::Position;

/// How long a call is repeated: long enough for an election, or the restart of a node.
const RETRY_TIME: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The largest entry of a log.
const RESPONSE_BYTES_MAX: usize = 256 << 20;

type Client<I> = BackupClient<InterceptedService<Channel, I>>;
type Answer<T> = std::result::Result<T, Status>;

/// A cluster as source and target. Its methods must not be called on the threads of an asynchronous runtime.
pub struct GrpcCluster<I> {
    client: Client<I>,
    runtime: Handle,
}

impl<I: Interceptor + Clone> GrpcCluster<I> {
    /// The cluster at `channel`, which has to limit the time of each call.
    pub fn new(channel: InterceptedService<Channel, I>, runtime: Handle) -> Self {
        GrpcCluster {
            client: BackupClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX),
            runtime,
        }
    }

    fn call<T>(
        &self,
        retry_time: Duration,
        call: impl AsyncFn(Client<I>) -> Answer<Response<T>>,
    ) -> Answer<T> {
        let deadline = Instant::now() + retry_time;
        loop {
            match self.runtime.block_on(call(self.client.clone())) {
                Err(status) if is_transient(&status) && Instant::now() < deadline => {
                    std::thread::sleep(RETRY_PAUSE)
                }
                answer => return answer.map(Response::into_inner),
            }
        }
    }
}

impl<I: Interceptor + Clone + Sync> Source for GrpcCluster<I> {
    fn positions(&self) -> Result<Positions> {
        let answer = self.call(RETRY_TIME, async |mut client| {
            client.get_positions(GetPositionsRequest {}).await
        })?;
        // It becomes a part of paths.
        answer
            .cluster_id
            .parse::<ClusterId>()
            .map_err(|error| Error::Refused(error.to_string()))?;
        Ok(Positions {
            cluster_id: answer.cluster_id,
            feature_level: FeatureLevel(answer.feature_level),
            time_ms: answer.time_ms,
            ends: answer
                .positions
                .iter()
                .map(|&LogPosition { index, term }| Position { index, term })
                .collect(),
        })
    }

    fn snapshot(
        &self,
        partition: PartitionId,
        take: &mut dyn FnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        let mut request = ReadSnapshotRequest { partition: partition.0.into(), cursor: None };
        loop {
            // Repeating a call with a cursor could skip a page.
            let retry_time = if request.cursor.is_some() { Duration::ZERO } else { RETRY_TIME };
            let answer =
                self.call(retry_time, async |mut client| client.read_snapshot(request).await)?;
            if answer.cursor.is_none() {
                return Ok(());
            }
            request.cursor = answer.cursor;
            take(answer.page)?;
        }
    }

    fn log(
        &self,
        partition: PartitionId,
        Position { index, term }: Position,
        until: u64,
    ) -> Result<(Vec<Bytes>, u64)> {
        let request = ReadLogRequest {
            partition: partition.0.into(),
            after: Some(LogPosition { index, term }),
            until,
        };
        match self.call(RETRY_TIME, async |mut client| client.read_log(request).await) {
            Ok(answer) => Ok((answer.commands, answer.term)),
            Err(status) if status.code() == Code::OutOfRange => Err(Error::Gap(partition)),
            Err(status) => Err(status.into()),
        }
    }
}

impl<I: Interceptor + Clone + Sync> Target for GrpcCluster<I> {
    fn restore(&self, write: Write) -> Result<Vec<Reply>> {
        let request = RestoreRequest { write: Write::encode_all(&[write]) };
        let answer =
            self.call(RETRY_TIME, async |mut client| client.restore(request.clone()).await)?;
        Reply::decode_all(answer.replies).map_err(|error| Error::Unavailable(error.to_string()))
    }
}

fn is_transient(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Internal
    )
}

impl From<Status> for Error {
    fn from(status: Status) -> Error {
        match status.code() {
            Code::Unimplemented => {
                Error::Refused("backups need version 0.2.0 or later on all nodes".into())
            }
            Code::InvalidArgument => Error::Refused(status.message().into()),
            _ => {
                Error::Unavailable(format!("the cluster cannot do this now: {}", status.message()))
            }
        }
    }
}
