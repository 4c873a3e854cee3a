//! Accesses a cluster through the gRPC port of any of its nodes.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flin_data::operation::{Reply, Write};
use flin_data::partitioner::KeyFamilies;
use flin_proto::admin::backup_client::BackupClient;
use flin_proto::admin::users_client::UsersClient;
use flin_proto::admin::{
    self, AdoptKeyFamiliesRequest, AdoptTiesRequest, DeleteUserRequest, GetPositionsRequest,
    HoldLogRequest, ListUsersRequest, LogPosition, PutUserRequest, ReadLogRequest,
    ReadSnapshotRequest, ReadUsersRequest, RestoreRequest, StoredUser,
};
use flin_storage::ids::{FeatureLevel, PartitionId};
use flin_storage::mutex::lock;
use tokio::runtime::Handle;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use crate::cluster::{Layout, Positions, Source, StandbyTarget, Target, parse_cluster_id};
use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::format::payload::{DEFAULT_USER, Position, User};

/// How long a call is retried. This is long enough for an election or a node restart.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The timeout for one attempt. The channel's own timeout is not enough, because it only applies
/// until the response headers arrive.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum response size, which has to fit the largest log entry.
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// How a node describes the permissions of a user that may do everything.
const ALL_PERMISSIONS: &str = "~* &* +@all";

type Connection<I> = InterceptedService<Channel, I>;
type GrpcResult<T> = std::result::Result<T, Status>;

/// A cluster that serves as a backup source or restore target. Its methods block, so they must not
/// be called on the threads of an async runtime.
pub struct GrpcCluster<I> {
    channel: Mutex<Connection<I>>,
    runtime: Handle,
}

impl<I: Interceptor + Clone> GrpcCluster<I> {
    /// Creates a client for the cluster behind `channel`.
    pub fn new(channel: InterceptedService<Channel, I>, runtime: Handle) -> Self {
        GrpcCluster { channel: Mutex::new(channel), runtime }
    }

    /// Sends all subsequent calls over a different channel.
    pub fn set_channel(&self, channel: InterceptedService<Channel, I>) {
        *lock(&self.channel) = channel;
    }

    fn send(&self, write: Write, partition: Option<u32>) -> Result<Vec<Reply>> {
        let write = Write::encode_all(&[write]);
        let request = RestoreRequest { write, partition, checks_key_families: true };
        let response = self
            .call(RETRY_TIMEOUT, async |channel| client(channel).restore(request.clone()).await)?;
        Reply::decode_all(response.replies).map_err(|error| Error::Unavailable(error.to_string()))
    }

    fn list_users(&self) -> Result<Vec<admin::User>> {
        let response = self.call(RETRY_TIMEOUT, async |channel| {
            UsersClient::new(channel).list_users(ListUsersRequest {}).await
        })?;
        Ok(response.users)
    }

    /// Replaces `user`, or applies its rules to the existing user if `update` is true.
    fn send_user(&self, user: &User, update: bool) -> Result<()> {
        let request = PutUserRequest {
            name: user.name.clone(),
            rules: user.rules.clone(),
            update,
            from_backup: true,
            ..PutUserRequest::default()
        };
        match self.call(RETRY_TIMEOUT, async |channel| {
            UsersClient::new(channel).put_user(request.clone()).await
        }) {
            Ok(_) => Ok(()),
            Err(status) if status.code() == Code::FailedPrecondition => {
                Err(Error::Refused(status.message().into()))
            }
            Err(status) => Err(status.into()),
        }
    }

    fn call<T>(
        &self,
        retry_time: Duration,
        call: impl AsyncFn(Connection<I>) -> GrpcResult<Response<T>>,
    ) -> GrpcResult<T> {
        let deadline = Instant::now() + retry_time;
        loop {
            let channel = lock(&self.channel).clone();
            let result = self
                .runtime
                .block_on(async { tokio::time::timeout(CALL_TIMEOUT, call(channel)).await });
            match result
                .unwrap_or_else(|_| Err(Status::deadline_exceeded("the node is not responding")))
            {
                Err(status) if is_transient(&status) && Instant::now() < deadline => {
                    std::thread::sleep(RETRY_DELAY)
                }
                result => return result.map(Response::into_inner),
            }
        }
    }
}

impl<I: Interceptor + Clone + Send> Source for GrpcCluster<I> {
    fn positions(&self) -> Result<Positions> {
        let response = self.call(RETRY_TIMEOUT, async |channel| {
            client(channel).get_positions(GetPositionsRequest {}).await
        })?;
        // Validate the cluster id, because it becomes part of paths in the store.
        parse_cluster_id(&response.cluster_id)?;

        let key_families = KeyFamilies::new(&response.key_families).map_err(|error| {
            Error::Refused(format!("use a newer version of this tool: {error}"))
        })?;
        Ok(Positions {
            layout: Layout {
                key_families,
                may_adopt_key_families: response.may_adopt_key_families,
                tied_partitions: response.tied_partitions,
            },
            cluster_id: response.cluster_id,
            feature_level: FeatureLevel(response.feature_level),
            time_ms: response.time_ms,
            revision: response.revision,
            ends: response
                .positions
                .iter()
                .map(|&LogPosition { index, term, time_ms, fingerprint }| Position {
                    index,
                    term,
                    time_ms,
                    fingerprint,
                })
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
            // Retrying a call that has a cursor could skip a page.
            let retry_time = if request.cursor.is_some() { Duration::ZERO } else { RETRY_TIMEOUT };
            let response = self
                .call(retry_time, async |channel| client(channel).read_snapshot(request).await)?;
            if response.cursor.is_none() {
                return Ok(());
            }
            request.cursor = response.cursor;
            take(response.page)?;
        }
    }

    fn log(
        &self,
        partition: PartitionId,
        Position { index, term, time_ms, fingerprint }: Position,
        until: u64,
    ) -> Result<(Vec<Bytes>, u64)> {
        let request = ReadLogRequest {
            partition: partition.0.into(),
            after: Some(LogPosition { index, term, time_ms, fingerprint }),
            until,
        };
        match self.call(RETRY_TIMEOUT, async |channel| client(channel).read_log(request).await) {
            Ok(response) => Ok((response.commands, response.term)),
            Err(status) if status.code() == Code::OutOfRange => {
                Err(Error::Gap(partition, status.message().to_owned()))
            }
            Err(status) => Err(status.into()),
        }
    }

    fn hold_log(&self, backup_id: &str, revision: u64, duration: Duration) -> bool {
        let seconds = duration.as_secs().try_into().unwrap_or(u32::MAX);
        let request = HoldLogRequest { backup_id: backup_id.to_owned(), revision, seconds };
        let hold = async |channel| client(channel).hold_log(request.clone()).await;
        self.call(Duration::ZERO, hold).is_ok_and(|response| response.is_awaited)
    }

    fn users(&self) -> Result<Option<Vec<User>>> {
        let user = |StoredUser { name, rules, managed_by }| User { name, rules, managed_by };
        let response = self.call(RETRY_TIMEOUT, async |channel| {
            client(channel).read_users(ReadUsersRequest {}).await
        })?;
        Ok(Some(response.users.into_iter().map(user).collect()))
    }
}

impl<I: Interceptor + Clone + Send> Target for GrpcCluster<I> {
    fn restore(&self, write: Write) -> Result<Vec<Reply>> {
        self.send(write, None)
    }

    fn adopt_ties(&self, backup: &Manifest) -> Result<()> {
        let request = AdoptTiesRequest {
            partitions: backup.partitions() as u32,
            key_families: backup.key_families.patterns(),
            tied_partitions: backup.tied_partitions.clone(),
        };
        let adopt = async |channel| client(channel).adopt_ties(request.clone()).await;
        Ok(self.call(RETRY_TIMEOUT, adopt).map(drop)?)
    }

    fn user_names(&self) -> Result<Vec<String>> {
        Ok(self.list_users()?.into_iter().map(|user| user.name).collect())
    }

    fn put_user(&self, user: &User) -> Result<()> {
        self.send_user(user, false)
    }

    fn is_default_user_unrestricted(&self) -> Result<bool> {
        let default = self.list_users()?.into_iter().find(|user| user.name == DEFAULT_USER);
        Ok(default.is_some_and(|user| {
            let rules = user.rules.trim_start_matches("nopass ").trim_start_matches("unordered ");
            user.enabled && rules == ALL_PERMISSIONS
        }))
    }

    fn update_user(&self, user: &User) -> Result<()> {
        // Clear the `unordered` flag only if it is set, because nodes of 0.5.0 reject the rule.
        let mut user = user.clone();
        let current = self.list_users()?.into_iter().find(|other| other.name == user.name);
        if current.is_some_and(|user| user.rules.split(' ').any(|rule| rule == "unordered")) {
            user.rules.insert(0, "ordered".to_owned());
        }

        self.send_user(&user, true)
    }
}

impl<I: Interceptor + Clone + Send> StandbyTarget for GrpcCluster<I> {
    fn restore_in(&self, partition: PartitionId, write: Write) -> Result<Reply> {
        let reply = self.send(write, Some(partition.0.into()))?.pop();
        reply.ok_or_else(|| Error::Unavailable(format!("partition {partition} has not replied")))
    }

    fn adopt_key_families(&self, families: &KeyFamilies) -> Result<()> {
        let request = AdoptKeyFamiliesRequest { key_families: families.patterns() };
        let adopt = async |channel| client(channel).adopt_key_families(request.clone()).await;
        Ok(self.call(RETRY_TIMEOUT, adopt).map(drop)?)
    }

    fn delete_user(&self, name: &str) -> Result<()> {
        let request =
            DeleteUserRequest { name: name.into(), managed_by: String::new(), from_backup: true };
        let delete = async |channel| UsersClient::new(channel).delete_user(request.clone()).await;
        Ok(self.call(RETRY_TIMEOUT, delete).map(drop)?)
    }
}

fn client<I: Interceptor>(channel: Connection<I>) -> BackupClient<Connection<I>> {
    BackupClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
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
            Code::Unimplemented => Error::Refused(
                "a node is too old for this program: upgrade it to 0.5.0 or later".into(),
            ),
            Code::Unauthenticated => Error::Denied(format!(
                "the cluster rejected the password: {}\nstart again with the current one; a \
                 changed password can take a minute to reach all nodes",
                status.message()
            )),
            Code::PermissionDenied => Error::Denied(format!(
                "the cluster rejected the user: {}\nstart again with --user set to a user who has \
                 the role `admin`",
                status.message()
            )),
            Code::InvalidArgument => Error::Refused(status.message().into()),
            _ => {
                Error::Unavailable(format!("the cluster cannot do this now: {}", status.message()))
            }
        }
    }
}
