//! The gRPC service that other nodes call.

use std::sync::Arc;

use flin_dispatch::Services;
use flin_groups::Input;
use flin_groups::agreed_clock::AgreedClock;
use flin_groups::clock::Clock as _;
use flin_membership::answer::{Refusal, Responder};
use flin_membership::network::encode_state;
use flin_proto::peer::peer_server::Peer;
use flin_proto::peer::{
    BrokerBatch, BrokerResponses, ClusterState as WireState, DiagnoseRequest, Diagnostics,
    ForceRecoverRequest, ForceRecoverResponse, ForwardBatch, ForwardResults, JoinRequest,
    JoinResponse, PrepareFeatureLevelRequest, PrepareFeatureLevelResponse, RaftBatch, RaftEnd,
    SnapshotFrame, SurveyRequest, SurveyResponse, WatchClusterRequest,
};
use flin_storage::feature_level::FeatureLevel;
use flin_storage::ids::NodeId;
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio_stream::wrappers::WatchStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use super::inbox::Inbox;
use super::link::{Purpose, Token};
use super::peers::Peers;
use super::snapshot::{self, SnapshotReceiver};
use super::{forward_server, raft, raft_link};
use crate::answer::GrpcResult;
use crate::api::resp::{self, Stats};
use crate::peer::cluster::UpgradeCoordinator;
use crate::peer::recovery::RecoveryCoordinator;

/// The service on the peer port. It ends its streams when the node stops, because a graceful
/// shutdown would otherwise wait for them.
pub(crate) struct PeerService {
    pub(crate) peers: Arc<Peers>,
    pub(crate) services: Arc<Services>,
    pub(crate) inbox: Inbox,
    pub(crate) stats: Arc<Stats>,
    pub(crate) responder: Responder,
    pub(crate) snapshots: Arc<SnapshotReceiver>,
    pub(crate) clock: Arc<AgreedClock>,
    pub(crate) recovery: Arc<RecoveryCoordinator>,
    pub(crate) upgrade: Arc<UpgradeCoordinator>,
    /// Present if this process has founded a cluster alone. The token is cancelled when a call
    /// shows that the cluster already existed.
    pub(crate) founded_again: Option<CancellationToken>,
}

type RpcStream<T> = BoxStream<'static, Result<T, Status>>;

#[tonic::async_trait]
impl Peer for PeerService {
    type ForwardStream = RpcStream<ForwardResults>;
    type InstallSnapshotStream = snapshot::ResponseStream;
    type WatchClusterStream = RpcStream<WireState>;

    async fn raft(&self, request: Request<Streaming<RaftBatch>>) -> GrpcResult<RaftEnd> {
        self.check_founded_once(request.metadata())?;
        let from = self.peers.credentials.check(request.metadata())?;
        let address = request.metadata().get(raft::ADDRESS).cloned();
        let address = address.as_ref().and_then(|address| address.to_str().ok());
        let mut token = Token::from_metadata(request.metadata());

        let mut stream = request.into_inner();
        let mut _link_receiver = None;
        loop {
            tokio::select! {
                () = self.peers.stop.cancelled() => {
                    return Err(Status::unavailable("the node is stopping"));
                }
                batch = stream.message() => match batch? {
                    Some(batch) => self.take(from, address, batch)?,
                    None => return Ok(Response::new(RaftEnd {})),
                }
            }

            // Admit the link only after the first report, which must precede all messages.
            let links = &self.peers.links;
            if let Some(runtime) = links.raft_runtime.get()
                && let Some(token) = token.take()
            {
                let receive =
                    raft_link::receive(links.expect(Purpose::Raft, token), self.inbox.clone());
                _link_receiver = Some(AbortOnDropHandle::new(runtime.spawn(receive)));
            }
        }
    }

    async fn forward(
        &self,
        request: Request<Streaming<ForwardBatch>>,
    ) -> GrpcResult<Self::ForwardStream> {
        self.peers.credentials.check(request.metadata())?;
        Ok(forward_server::start(&self.peers, &self.services, request.into_inner()))
    }

    async fn publish(&self, request: Request<BrokerBatch>) -> GrpcResult<BrokerResponses> {
        let from = self.peers.credentials.check(request.metadata())?;
        Ok(Response::new(self.peers.broker.receive(from, request.get_ref())))
    }

    async fn diagnose(&self, request: Request<DiagnoseRequest>) -> GrpcResult<Diagnostics> {
        self.peers.credentials.check(request.metadata())?;
        Ok(Response::new(resp::diagnose(&self.stats, request.get_ref(), self.clock.monotonic_ms())))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotFrame>>,
    ) -> GrpcResult<Self::InstallSnapshotStream> {
        let from = self.peers.credentials.check(request.metadata())?;
        let answers = self.snapshots.receive(from, request.into_inner()).await?;
        Ok(Response::new(answers))
    }

    async fn watch_cluster(
        &self,
        request: Request<WatchClusterRequest>,
    ) -> GrpcResult<Self::WatchClusterStream> {
        self.peers.credentials.check(request.metadata())?;
        let states = WatchStream::new(self.peers.cluster_view.cluster())
            .filter_map(async |state| state.map(|state| Ok(encode_state(&state))));
        let stopped = self.peers.stop.clone().cancelled_owned();
        Ok(Response::new(Box::pin(states.take_until(stopped))))
    }

    async fn join(&self, request: Request<JoinRequest>) -> GrpcResult<JoinResponse> {
        self.peers.credentials.check_unjoined(request.metadata())?;
        let addresses = request.get_ref().wants_addresses.then(|| self.peers.addresses());
        match self.responder.answer(request.into_inner()).await {
            Ok(answer) => Ok(Response::new(JoinResponse { addresses, ..answer })),
            Err(Refusal::Rejected(reason)) => Err(Status::failed_precondition(reason)),
            Err(Refusal::Unavailable(reason)) => Err(Status::unavailable(reason)),
        }
    }

    async fn survey(&self, request: Request<SurveyRequest>) -> GrpcResult<SurveyResponse> {
        self.peers.credentials.check(request.metadata())?;
        Ok(Response::new(self.recovery.answer_survey().await?))
    }

    async fn go_on_alone(
        &self,
        request: Request<ForceRecoverRequest>,
    ) -> GrpcResult<ForceRecoverResponse> {
        self.peers.credentials.check(request.metadata())?;
        self.recovery.store_order(&request.get_ref().order).await?;
        Ok(Response::new(ForceRecoverResponse {}))
    }

    async fn prepare_feature_level(
        &self,
        request: Request<PrepareFeatureLevelRequest>,
    ) -> GrpcResult<PrepareFeatureLevelResponse> {
        self.peers.credentials.check(request.metadata())?;
        self.upgrade.prepare(FeatureLevel(request.get_ref().level)).await?;
        Ok(Response::new(PrepareFeatureLevelResponse {}))
    }
}

impl PeerService {
    /// Rejects a member that calls a sole founder before its cluster is formed. Only a formed
    /// cluster admits members, so the founder must have lost its disk.
    fn check_founded_once(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let Some(founded_again) = &self.founded_again else { return Ok(()) };
        self.peers.credentials.check_ids(metadata)?;

        let state = self.peers.cluster_view.topology().cluster.clone();
        if state.is_some_and(|state| state.formed) && !founded_again.is_cancelled() {
            return Ok(());
        }

        founded_again.cancel();
        Err(Status::unavailable("the node has lost its disk"))
    }

    /// Delivers a batch from the process at `address`, unless that process may be a copy of `from`.
    fn take(&self, from: NodeId, address: Option<&str>, batch: RaftBatch) -> Result<(), Status> {
        // Every stream starts with a report. Later reports repeat the check, which ends the stream
        // of a process that has been displaced.
        if let Some(address) = address
            && batch.report.is_some()
        {
            let now_ms = self.clock.monotonic_ms();
            self.peers.locate(from, address, now_ms)?;
        }

        if let Some(report) = &batch.report
            && report.node_id == from.0
        {
            self.clock.observe(from, report.clock_ms);
            self.peers.cluster_view.apply_report(report, self.clock.monotonic_ms());
            self.peers.groups.send(Input::Leaving { node: from, leaving: report.leaving });
        }
        self.inbox.take(batch.messages);
        Ok(())
    }
}
