//! Decides which segments are in the page cache, on a thread of its own.
//!
//! **Eviction.** Old segments are rarely read. In the page cache they would push out the engine's
//! tables, and the kernel would free them by the hundreds of megabytes, which stalls some virtual
//! machines. So each new segment takes the pages of an old one.
//!
//! **Prefetching.** The entries of one group are scattered over all segments. From a cold disk, a
//! megabyte of them takes hundreds of random reads, and the Raft thread would send no heartbeat
//! meanwhile. A whole segment is one sequential read, and has the entries of all groups.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{Builder, JoinHandle};

use flin_storage::disk::DiskFile;

use super::index::{EntrySource, Index};
use super::segment::{Prefetch, Segment};

/// How many of the newest segments stay cached, for readers that are a little behind.
const CACHED_SEGMENTS: usize = 4;
/// The same when the log is opened: about what is applied again after a crash.
pub(super) const REPLAYED_SEGMENTS: usize = 10;

/// How much of the log is read before it is needed.
const AHEAD_BYTES: u64 = 64 << 20;
const QUEUED_MAX: usize = 64;
const READ_BYTES: usize = 1 << 20;

/// The thread, and its queue. Each segment is read once: if the kernel drops it again, readers wait
/// for the disk.
#[derive(Debug)]
pub(super) struct PageCache<F> {
    /// Started by the first job. `None` if that failed.
    running: OnceLock<Option<Running<F>>>,
}

#[derive(Debug)]
struct Running<F> {
    queue: SyncSender<(Job, Weak<Segment<F>>)>,
    thread: JoinHandle<()>,
}

#[derive(Clone, Copy, Debug)]
enum Job {
    Prefetch,
    Evict,
}

impl<F: DiskFile> Running<F> {
    fn start() -> Option<Self> {
        let (queue, queued) = sync_channel(QUEUED_MAX);
        let thread = Builder::new().name("log-page-cache".to_owned()).spawn(move || run(&queued));
        Some(Running { queue, thread: thread.ok()? })
    }
}

impl<F: DiskFile> PageCache<F> {
    pub fn new() -> Self {
        PageCache { running: OnceLock::new() }
    }

    /// Evicts the segment that the newest one has made old. Without a thread, or while its queue is
    /// full, that is left to the kernel.
    pub fn evict_old(&self, index: &Index<F>) {
        if let Some(old) = index.segments.values().nth_back(CACHED_SEGMENTS)
            && let Some(Running { queue, .. }) = self.running.get_or_init(Running::start)
        {
            let _ = queue.try_send((Job::Evict, Arc::downgrade(&old.segment)));
        }
    }

    /// Ends `sources` before the first one in a sealed segment that is not prefetched, and
    /// prefetches from there on.
    pub fn cut_at_cold(&self, index: &Index<F>, sources: &mut Vec<EntrySource<F>>) {
        let Some((active, _)) = index.segments.last_key_value() else { return };
        let sealed = sources.iter().enumerate().filter_map(|(at, source)| match source {
            EntrySource::Stored(_, _, it) if it.sequence < *active => Some((at, it)),
            _ => None,
        });
        let cold = sealed.clone().find(|(_, segment)| !segment.is_prefetched());
        if let Some((_, next)) = cold.or(sealed.last()) {
            let following = index.segments.range(next.sequence..*active);
            self.prefetch(following.map(|(_, usage)| &usage.segment));
        }
        sources.truncate(cold.map_or(usize::MAX, |(at, _)| at));
    }

    /// Queues the first of `segments`, and those that follow it closely.
    fn prefetch<'a>(&self, segments: impl Iterator<Item = &'a Arc<Segment<F>>>) {
        let Some(Running { queue, .. }) = self.running.get_or_init(Running::start) else {
            // Without a thread readers wait for the disk.
            for segment in segments {
                segment.advance_prefetch(Prefetch::Done);
            }
            return;
        };
        let mut bytes = 0;
        for segment in segments {
            if segment.advance_prefetch(Prefetch::Queued)
                && queue.try_send((Job::Prefetch, Arc::downgrade(segment))).is_err()
            {
                return segment.reset_prefetch();
            }
            bytes += segment.length;
            if bytes >= AHEAD_BYTES {
                return;
            }
        }
    }
}

impl<F> Drop for PageCache<F> {
    fn drop(&mut self) {
        if let Some(Running { queue, thread }) = self.running.take().flatten() {
            drop(queue);
            let _ = thread.join();
        }
    }
}

fn run<F: DiskFile>(queued: &Receiver<(Job, Weak<Segment<F>>)>) {
    for (job, segment) in queued {
        let Some(segment) = segment.upgrade() else { continue };
        match job {
            Job::Prefetch => prefetch(&segment),
            // The Raft thread counts on finding it there, or readers of values do.
            Job::Evict if segment.is_prefetched() || segment.is_kept() => {}
            Job::Evict => segment.file.evict(),
        }
    }
}

fn prefetch<F: DiskFile>(segment: &Segment<F>) {
    let mut buffer = vec![0; READ_BYTES];
    // Whoever reads the entries meets the same error, and reports it.
    let _ = (0..segment.length).step_by(READ_BYTES).try_for_each(|offset| {
        let length = (segment.length - offset).min(READ_BYTES as u64);
        segment.file.read_at(&mut buffer[..length as usize], offset)
    });
    segment.advance_prefetch(Prefetch::Done);
}
