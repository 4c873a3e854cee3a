//! Controls which segments are in the page cache, using a dedicated thread.
//!
//! **Eviction.** Old segments are rarely read. If they stayed in the page cache, they would push
//! out the engine's tables, and the kernel would eventually free them hundreds of megabytes at a
//! time, which stalls some virtual machines. So whenever a new segment is created, an old segment
//! is evicted to free up pages for it.
//!
//! **Prefetching.** A group's entries are scattered across all segments. On a cold disk, reading a
//! megabyte of them takes hundreds of random reads, during which the Raft thread would send no
//! heartbeats. Reading a whole segment takes one sequential read and fetches the entries of all
//! groups.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{Builder, JoinHandle};

use flin_storage::disk::DiskFile;

use super::index::{EntrySource, Index};
use super::segment::{Prefetch, Segment};

/// The number of recent segments that stay cached for readers that are slightly behind.
const CACHED_SEGMENTS: usize = 4;
/// The number of recent segments that stay cached when the log is opened. This is roughly the
/// amount of log that is reapplied after a crash.
pub(super) const REPLAYED_SEGMENTS: usize = 10;

/// The number of log bytes to prefetch ahead of a reader.
const READ_AHEAD_BYTES: u64 = 64 << 20;
const QUEUED_MAX: usize = 64;
const READ_BYTES: usize = 1 << 20;

/// The background thread and its job queue. Each segment is prefetched only once, so if the kernel
/// drops it from the cache afterward, readers have to wait for the disk.
#[derive(Debug)]
pub(super) struct PageCache<F> {
    /// The thread, which is started for the first job. The value is `None` if the thread could not
    /// be started.
    running: OnceLock<Option<PageCacheThread<F>>>,
}

#[derive(Debug)]
struct PageCacheThread<F> {
    queue: SyncSender<(PageCacheTask, Weak<Segment<F>>)>,
    thread: JoinHandle<()>,
}

#[derive(Clone, Copy, Debug)]
enum PageCacheTask {
    Prefetch,
    Evict,
}

impl<F: DiskFile> PageCacheThread<F> {
    fn start() -> Option<Self> {
        let (queue, queued) = sync_channel(QUEUED_MAX);
        let thread = Builder::new().name("log-page-cache".to_owned()).spawn(move || run(&queued));
        Some(PageCacheThread { queue, thread: thread.ok()? })
    }
}

impl<F: DiskFile> PageCache<F> {
    pub fn new() -> Self {
        PageCache { running: OnceLock::new() }
    }

    /// Evicts the segment that has just ceased to be one of the most recent segments. If there is
    /// no thread or its queue is full, eviction is left to the kernel.
    pub fn evict_old(&self, index: &Index<F>) {
        if let Some(old) = index.segments.values().nth_back(CACHED_SEGMENTS)
            && let Some(PageCacheThread { queue, .. }) =
                self.running.get_or_init(PageCacheThread::start)
        {
            let _ = queue.try_send((PageCacheTask::Evict, Arc::downgrade(&old.segment)));
        }
    }

    /// Truncates `sources` at the first entry in a sealed segment that has not been prefetched, and
    /// starts prefetching from that segment.
    pub fn truncate_at_cold_segment(&self, index: &Index<F>, sources: &mut Vec<EntrySource<F>>) {
        let Some((active, _)) = index.segments.last_key_value() else { return };
        let sealed = sources.iter().enumerate().filter_map(|(at, source)| match source {
            EntrySource::Stored(_, _, segment) if segment.sequence < *active => Some((at, segment)),
            _ => None,
        });

        // If every segment is already prefetched, keep reading ahead from the last one.
        let cold = sealed.clone().find(|(_, segment)| !segment.is_prefetched());
        if let Some((_, next)) = cold.or(sealed.last()) {
            let following = index.segments.range(next.sequence..*active);
            self.prefetch(following.map(|(_, usage)| &usage.segment));
        }

        sources.truncate(cold.map_or(usize::MAX, |(at, _)| at));
    }

    /// Queues `segments` for prefetching, in order, until they cover `READ_AHEAD_BYTES`.
    fn prefetch<'a>(&self, segments: impl Iterator<Item = &'a Arc<Segment<F>>>) {
        let Some(PageCacheThread { queue, .. }) = self.running.get_or_init(PageCacheThread::start)
        else {
            // Without a thread, let readers go ahead and wait for the disk themselves.
            for segment in segments {
                segment.advance_prefetch(Prefetch::Done);
            }
            return;
        };

        let mut bytes = 0;
        for segment in segments {
            if segment.advance_prefetch(Prefetch::Queued)
                && queue.try_send((PageCacheTask::Prefetch, Arc::downgrade(segment))).is_err()
            {
                return segment.reset_prefetch();
            }
            bytes += segment.length;
            if bytes >= READ_AHEAD_BYTES {
                return;
            }
        }
    }
}

impl<F> Drop for PageCache<F> {
    fn drop(&mut self) {
        if let Some(PageCacheThread { queue, thread }) = self.running.take().flatten() {
            drop(queue);
            let _ = thread.join();
        }
    }
}

fn run<F: DiskFile>(queued: &Receiver<(PageCacheTask, Weak<Segment<F>>)>) {
    for (job, segment) in queued {
        let Some(segment) = segment.upgrade() else { continue };
        match job {
            PageCacheTask::Prefetch => prefetch(&segment),
            // The Raft thread expects a prefetched segment to stay cached, and readers of values
            // expect the same of a kept segment.
            PageCacheTask::Evict if segment.is_prefetched() || segment.is_kept() => {}
            PageCacheTask::Evict => segment.file.evict(),
        }
    }
}

fn prefetch<F: DiskFile>(segment: &Segment<F>) {
    let mut buffer = vec![0; READ_BYTES];
    // Ignore errors here. The reader of the entries will hit the same error and report it.
    let _ = (0..segment.length).step_by(READ_BYTES).try_for_each(|offset| {
        let length = (segment.length - offset).min(READ_BYTES as u64);
        segment.file.read_at(&mut buffer[..length as usize], offset)
    });
    segment.advance_prefetch(Prefetch::Done);
}
