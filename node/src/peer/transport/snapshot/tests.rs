//! Tests transfers between a sender and a receiver over connections with scripted faults.

mod space;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flin_data::keys::{EngineKey, Owner, PartitionState, partition_range};
use flin_fakes::MemoryEngine;
use flin_groups::Input;
use flin_groups::metrics::RaftMetrics;
use flin_groups::snapshot::{FrameEncoder, TransferId, TransferMeter};
use flin_proto::peer::SnapshotFrame;
use flin_replica::Message;
use flin_storage::engine::{Edit, Engine, Reader, WriteBatch};
use flin_storage::ids::{GroupId, NodeId, PartitionId, ReplicaId};
use flin_storage::membership::Configuration;
use futures::{Stream, StreamExt, stream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;

use super::delivery::{Connector, Delivery, OpenError, Responses, SendError};
use super::*;
use crate::peer::transport::rate_limiter::RateLimiter;

const SENDER: NodeId = NodeId(1);
/// The payload size of a test frame, excluding its key.
const FRAME_BYTES: u64 = 256 << 10;
/// The size of a receiver's outdated data, in frames.
const OWN_FRAMES: u64 = 20;

/// A fault to inject into one connection.
#[derive(Clone, Copy)]
enum Fault {
    /// The receiver cannot be reached.
    Unreachable,
    /// The connection breaks after this many frames, including the head.
    Breaks(usize),
    /// The connection delivers this many frames and then stalls without closing.
    StandsStill(usize),
    /// Each frame is delayed by this duration.
    Trickles(Duration),
}

/// A receiver and the connections to it.
struct Network {
    engine: MemoryEngine,
    receiver: Arc<SnapshotReceiver>,
    tasks: TaskTracker,
    stop: CancellationToken,
    limits: Limits,
    /// The faults of the next connections. Connections after those work normally.
    faults: Mutex<VecDeque<Fault>>,
    opened: AtomicUsize,
    /// The free space on the receiver's disk, in frames. Each measurement uses up one frame.
    space: Arc<AtomicU64>,
    /// Whether the receiver has discarded its own data.
    has_discarded: Arc<AtomicBool>,
    /// The size that senders announce, in frames.
    announced: u64,
}

impl Network {
    /// Creates a network in which Raft decides immediately.
    fn new(limits: Limits, faults: impl IntoIterator<Item = Fault>) -> Self {
        Network::with_raft(limits, faults, |done| {
            let _ = done.send(());
        })
    }

    fn with_raft(
        limits: Limits,
        faults: impl IntoIterator<Item = Fault>,
        raft: impl Fn(oneshot::Sender<()>) + Send + Sync + 'static,
    ) -> Self {
        let engine = MemoryEngine::new();
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        let space = Arc::new(AtomicU64::new(1 << 20));
        let has_discarded = Arc::<AtomicBool>::default();

        let left = space.clone();
        let freed = space.clone();
        let discarded = has_discarded.clone();
        let installer = engine.clone();
        let send_input = move |input| {
            match input {
                Input::Staged { message: Message { group, .. }, done, .. } => {
                    let range = partition_range(group.first_partition().unwrap());
                    installer.install(&format!("group-{group}"), &[range]).unwrap();
                    raft(done);
                }
                Input::DiscardForSnapshot { done, .. } => {
                    freed.fetch_add(OWN_FRAMES, Ordering::Relaxed);
                    discarded.store(true, Ordering::Relaxed);
                    done.send(()).unwrap();
                }
                _ => unreachable!(),
            }
            true
        };
        let free_bytes = move || {
            let take = |frames: u64| frames.checked_sub(1);
            left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, take).unwrap_or(0) * FRAME_BYTES
        };

        let receiver = Arc::new(SnapshotReceiver::new(
            Arc::new(engine.clone()),
            Arc::new(send_input),
            Arc::new(free_bytes),
            limits.clone(),
            tasks.clone(),
            stop.clone(),
        ));
        let faults = Mutex::new(faults.into_iter().collect());
        let opened = AtomicUsize::new(0);
        let announced = 0;
        Network {
            engine,
            receiver,
            tasks,
            stop,
            limits,
            faults,
            space,
            has_discarded,
            announced,
            opened,
        }
    }

    /// Creates a receiver that can stage `space` frames, whose replica of the first group has
    /// outdated data.
    fn with_old_data(space: u64, announced: u64) -> Self {
        let network = Network { announced, ..Network::new(Limits::default(), []) };
        network.space.store(space, Ordering::Relaxed);
        let partition = PartitionId(0);
        let bytes = OWN_FRAMES * FRAME_BYTES;
        let owner = Owner::FirstGroup(Configuration::from_voters([(ReplicaId(2), NodeId(2))]));
        let row = Edit::of(
            EngineKey::Element(b"k", b"").to_bytes(partition),
            Some(vec![0; bytes as usize].into()),
        );
        let mut batch = WriteBatch { edits: vec![row] };
        PartitionState { keys: 1, owner, ..PartitionState::initial() }.save(partition, &mut batch);
        network.engine.write(batch).unwrap();
        network
    }

    /// Sends a group's state that consists of `frames` full frames.
    async fn send(&self, group: GroupId, id: u64, frames: usize) -> (Result<(), SendError>, Sent) {
        let metrics = RaftMetrics::unregistered();
        let meter = TransferMeter::default();
        let announced = self.announced;
        let (feed, fed) = mpsc::channel(2);
        tokio::spawn(async move {
            for frame in state(group, frames, announced) {
                if feed.send(frame).await.is_err() {
                    break;
                }
            }
        });

        let delivery = Delivery {
            connector: self,
            rate_limiter: &RateLimiter::new(|| 0),
            metrics: &metrics,
            limits: &self.limits,
            group,
            node: NodeId(2),
            meter: &meter,
        };

        let began = Instant::now();
        let outcome = delivery.run(TransferId(id), fed).await;
        let sent = Sent {
            bytes: metrics.snapshot_bytes_sent.get(),
            resumed: metrics.snapshots_resumed.get(),
            time: began.elapsed(),
        };
        (outcome, sent)
    }

    /// Returns the number of key/value pairs installed for a group, or `None` if there are none.
    fn installed(&self, group: GroupId) -> Option<usize> {
        let (from, to) = partition_range(group.first_partition().unwrap());
        let mut pairs = 0;
        let mut count = |_: &[u8], _: &[u8]| {
            pairs += 1;
            std::ops::ControlFlow::Continue(())
        };
        self.engine.scan(&from, &to, &mut count).unwrap();
        (pairs > 0).then_some(pairs)
    }
}

/// The statistics of a transfer.
struct Sent {
    bytes: u64,
    resumed: u64,
    time: Duration,
}

impl Connector for &Network {
    async fn open(&self, frames: ReceiverStream<SnapshotFrame>) -> Result<Responses, OpenError> {
        self.opened.fetch_add(1, Ordering::Relaxed);
        let fault = self.faults.lock().unwrap().pop_front();
        let broken = CancellationToken::new();
        let frames = frames.map(Ok);
        let frames = match fault {
            Some(Fault::Unreachable) => return Err(OpenError::Call(reset())),
            None => frames.boxed(),
            Some(Fault::Breaks(after)) => {
                let broken = broken.clone();
                let mut passed = 0;
                let passing = frames.take(after).inspect(move |_| {
                    passed += 1;
                    if passed == after {
                        broken.cancel();
                    }
                });
                passing.chain(stream::once(async { Err(reset()) })).boxed()
            }
            Some(Fault::StandsStill(after)) => frames.take(after).chain(stream::pending()).boxed(),
            Some(Fault::Trickles(pause)) => frames
                .then(move |frame| async move {
                    sleep(pause).await;
                    frame
                })
                .boxed(),
        };

        let answers = self.receiver.receive(SENDER, frames).await?;
        let broke = stream::once(async { Err(reset()) });
        Ok(answers.take_until(broken.cancelled_owned()).chain(broke).boxed())
    }
}

fn reset() -> Status {
    Status::unavailable("connection reset")
}

/// Returns the frames of a group's state.
fn state(
    group: GroupId,
    frames: usize,
    announced: u64,
) -> impl Iterator<Item = SnapshotFrame> + Send {
    let (from, _) = partition_range(group.first_partition().unwrap());
    let (mut framing, head) = FrameEncoder::begin(message(group), announced * FRAME_BYTES);
    let value = vec![b'x'; FRAME_BYTES as usize];
    let mut all = vec![head];
    for i in 0..frames {
        let key = [&from[..], &u32::try_from(i).unwrap().to_be_bytes()].concat();
        all.extend(framing.add(&key, &value));
    }
    all.extend(framing.end());
    all.into_iter()
}

/// Returns a stand-in for the Raft message that announces a snapshot. It contains only the parts
/// that are inspected.
fn message(group: GroupId) -> Message {
    let bytes = Bytes::from_static(&[1, 7]);
    Message { group, from: ReplicaId(1), to: ReplicaId(2), bytes }
}

#[tokio::test(start_paused = true)]
async fn transfer_resumes_from_the_received_data_after_a_broken_connection() {
    let faults = [Fault::Breaks(20), Fault::Unreachable, Fault::Breaks(12), Fault::Breaks(9)];
    let network = Network::new(Limits::default(), faults);
    let (outcome, sent) = network.send(GroupId(3), 7, 60).await;
    outcome.unwrap();
    assert_eq!(network.installed(GroupId(3)), Some(60));
    assert_eq!(sent.resumed, 4);

    // Each of the three breaks causes at most the unacknowledged frames to be resent.
    let state = 60 * FRAME_BYTES;
    let expected = state..=state + 3 * (network.limits.kept_bytes_max as u64 + FRAME_BYTES);
    assert!(expected.contains(&sent.bytes), "{} of {state}", sent.bytes);
    assert_eq!(network.opened.load(Ordering::Relaxed), 5);
}

#[tokio::test(start_paused = true)]
async fn receiver_that_forgot_the_transfer_reports_it_and_keeps_no_data() {
    let limits = Limits {
        hold_time: Duration::from_secs(1),
        reconnect_delay: Duration::from_secs(2),
        ..Limits::default()
    };
    let network = Network::new(limits, [Fault::Breaks(20)]);
    let (outcome, _) = network.send(GroupId(3), 7, 60).await;
    let Err(SendError::Refused(status)) = outcome else { panic!("{outcome:?}") };
    assert_eq!(status.code(), tonic::Code::NotFound);
    assert_eq!(network.installed(GroupId(3)), None);

    // A new transfer succeeds.
    network.send(GroupId(3), 8, 60).await.0.unwrap();
    assert_eq!(network.installed(GroupId(3)), Some(60));
}

#[tokio::test(start_paused = true)]
async fn disconnect_before_the_receiver_knows_the_transfer_fails_it_immediately() {
    let network = Network::new(Limits::default(), [Fault::Unreachable]);
    let (outcome, sent) = network.send(GroupId(3), 7, 4).await;
    assert!(matches!(outcome, Err(SendError::Open(_))), "{outcome:?}");
    assert_eq!((sent.time, sent.bytes), (Duration::ZERO, 0));
}

#[tokio::test(start_paused = true)]
async fn peer_that_stays_down_is_abandoned() {
    let away = std::iter::repeat_n(Fault::Unreachable, 1_000);
    let network = Network::new(Limits::default(), std::iter::once(Fault::Breaks(20)).chain(away));
    let (outcome, sent) = network.send(GroupId(3), 7, 60).await;
    assert!(matches!(outcome, Err(SendError::Cut { .. })), "{outcome:?}");
    let limit = network.limits.reconnect_time;
    assert!((limit / 2..=limit).contains(&sent.time), "{:?}", sent.time);
}

#[tokio::test(start_paused = true)]
async fn connections_without_progress_do_not_keep_a_transfer_alive() {
    let flapping = std::iter::repeat_n(Fault::Breaks(1), 1_000);
    let network =
        Network::new(Limits::default(), std::iter::once(Fault::Breaks(20)).chain(flapping));
    let (outcome, sent) = network.send(GroupId(3), 7, 60).await;
    assert!(matches!(outcome, Err(SendError::Cut { .. })), "{outcome:?}");
    assert!(sent.time <= network.limits.reconnect_time, "{:?}", sent.time);
}

/// Returns how long the sender tolerates a receiver that never finishes.
async fn time_until_sender_gives_up(fault: Fault) -> Duration {
    let network = Network::new(Limits::default(), [fault]);
    let (outcome, sent) = network.send(GroupId(3), 7, 200).await;
    assert!(matches!(outcome, Err(SendError::TooSlow { .. })), "{outcome:?}");
    sent.time
}

#[tokio::test(start_paused = true)]
async fn stalled_receiver_is_abandoned() {
    let limit = Limits::default().stall_time + Duration::from_secs(18);
    // If only the head was delivered, no frame is awaiting acknowledgement.
    for frames in [1, 20] {
        let time = time_until_sender_gives_up(Fault::StandsStill(frames)).await;
        assert!(time <= limit, "{time:?} after {frames} frames");
    }
}

#[tokio::test(start_paused = true)]
async fn trickling_receiver_is_abandoned_even_though_it_never_stalls() {
    // This is 10% of the minimum rate, but no single frame takes as long as the stall timeout.
    let time = time_until_sender_gives_up(Fault::Trickles(Duration::from_secs(10))).await;
    assert!(time <= Duration::from_secs(60), "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn receiver_at_the_minimum_rate_gets_everything_however_long_it_takes() {
    let network = Network::new(Limits::default(), [Fault::Trickles(Duration::from_millis(950))]);
    let (outcome, sent) = network.send(GroupId(3), 7, 200).await;
    outcome.unwrap();
    assert!(sent.time > Duration::from_secs(180), "{:?}", sent.time);
    assert_eq!(network.installed(GroupId(3)), Some(200));
}

#[tokio::test(start_paused = true)]
async fn receiver_that_never_decides_is_abandoned() {
    let undecided = Mutex::new(Vec::new());
    let keep = move |done| undecided.lock().unwrap().push(done);
    let network = Network::with_raft(Limits::default(), [], keep);
    let (outcome, sent) = network.send(GroupId(3), 7, 4).await;
    assert!(matches!(outcome, Err(SendError::Undecided { .. })), "{outcome:?}");
    assert_eq!(sent.time.as_secs(), network.limits.decision_time.as_secs());
}

#[tokio::test(start_paused = true)]
async fn sender_learns_the_decision_even_if_its_connection_breaks_while_raft_decides() {
    for decided_early in [true, false] {
        let (deciding, mut waiting) = mpsc::channel(1);
        let raft = move |done| deciding.blocking_send(done).unwrap();
        // The connection breaks after seven frames: the head, four data frames, one frame without
        // pairs, and the end.
        let limits = Limits::default();
        let longer_than_reconnecting = limits.reconnect_time * 2;
        let network = Network::with_raft(limits, [Fault::Breaks(7)], raft);
        let decide = async {
            let done: oneshot::Sender<()> = waiting.recv().await.unwrap();
            if !decided_early {
                sleep(longer_than_reconnecting).await;
            }
            done.send(()).unwrap();
        };
        let ((outcome, sent), ()) = tokio::join!(network.send(GroupId(3), 7, 4), decide);
        outcome.unwrap();
        assert_eq!((sent.resumed, network.installed(GroupId(3))), (1, Some(4)));
    }
}

#[tokio::test(start_paused = true)]
async fn newer_transfer_replaces_a_running_one() {
    let network = Network::new(Limits::default(), [Fault::StandsStill(5)]);
    let newer = async {
        while network.opened.load(Ordering::Relaxed) == 0 {
            sleep(Duration::from_millis(10)).await;
        }
        network.send(GroupId(3), 8, 30).await
    };
    let ((older, _), (newer, _)) = tokio::join!(network.send(GroupId(3), 7, 60), newer);
    newer.unwrap();
    let Err(SendError::Refused(status)) = older else { panic!("{older:?}") };
    assert_eq!(status.code(), tonic::Code::Aborted);
    assert_eq!(network.installed(GroupId(3)), Some(30));
}

/// Returns the frames of a connection that resumes a transfer.
fn resuming(
    group: GroupId,
    transfer: u64,
) -> impl Stream<Item = Result<SnapshotFrame, Status>> + Send + 'static {
    use flin_proto::peer::snapshot_frame::Frame;
    let mut head = state(group, 0, 0).next().unwrap();
    let Some(Frame::Head(fields)) = &mut head.frame else { panic!("a head") };
    fields.transfer = transfer;
    fields.resumed = true;
    stream::iter([Ok(head)]).chain(stream::pending())
}

#[tokio::test(start_paused = true)]
async fn sender_with_a_forgotten_transfer_does_not_disturb_another() {
    let network = Network::new(Limits::default(), [Fault::Trickles(Duration::from_millis(100))]);
    let stale = async {
        while network.opened.load(Ordering::Relaxed) == 0 {
            sleep(Duration::from_millis(10)).await;
        }
        sleep(Duration::from_secs(1)).await;
        let mut answers = network.receiver.receive(SENDER, resuming(GroupId(3), 6)).await.unwrap();
        answers.next().await.unwrap().unwrap_err().code()
    };
    let ((outcome, sent), stale) = tokio::join!(network.send(GroupId(3), 7, 60), stale);
    outcome.unwrap();
    assert_eq!((stale, sent.resumed), (tonic::Code::NotFound, 0));
}

#[tokio::test(start_paused = true)]
async fn unfinished_stages_without_a_connection_are_bounded() {
    let limits = Limits { held_max: 1, ..Limits::default() };
    let network = Network::new(limits, [Fault::Breaks(5); 3]);
    let sends = (1..=3).map(|group| network.send(GroupId(group), 7, 30));
    let outcomes = futures::future::join_all(sends).await;
    let delivered = outcomes.iter().filter(|(outcome, _)| outcome.is_ok()).count();
    assert_eq!(delivered, 1);

    // The other transfers succeed when restarted.
    for group in 1..=3 {
        network.send(GroupId(group), 8, 30).await.0.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn receiver_with_an_unfinished_stage_stops_on_request() {
    let network = Network::new(Limits::default(), [Fault::StandsStill(5)]);
    let sending = network.send(GroupId(3), 7, 60);
    let stop = async {
        sleep(Duration::from_secs(1)).await;
        network.tasks.close();
        network.stop.cancel();
        network.tasks.wait().await;
    };
    tokio::select! {
        _ = sending => panic!("the transfer should end on its own"),
        () = stop => {}
    }
    assert_eq!(network.installed(GroupId(3)), None);
}

#[tokio::test(start_paused = true)]
async fn transfer_that_begins_during_an_install_is_rejected() {
    let (deciding, mut waiting) = mpsc::channel(1);
    let raft = move |done| deciding.blocking_send(done).unwrap();
    let network = Network::with_raft(Limits::default(), [], raft);
    let second = async {
        let done: oneshot::Sender<()> = waiting.recv().await.unwrap();
        let (outcome, sent) = network.send(GroupId(3), 8, 4).await;
        done.send(()).unwrap();
        (outcome.unwrap_err().to_string(), sent.bytes)
    };
    let ((first, _), (why, bytes)) = tokio::join!(network.send(GroupId(3), 7, 4), second);
    first.unwrap();
    assert!(why.contains("installing") && bytes == 0, "{why}");
}
