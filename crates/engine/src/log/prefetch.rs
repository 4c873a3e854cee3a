//! Reads old segments into the page cache, on a thread of its own.
//!
//! The entries of one group are scattered over all segments. From a cold disk, a megabyte of them takes hundreds of
//! random reads, and the Raft thread would send no heartbeat meanwhile. A whole segment is one sequential read, and has
//! the entries of all groups.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{Builder, JoinHandle};

use super::segment::{Prefetch, Segment};
use crate::disk::DiskFile;

/// How much of the log is read before it is needed.
const AHEAD_BYTES: u64 = 64 << 20;
const QUEUED_MAX: usize = 64;
const READ_BYTES: usize = 1 << 20;

/// The thread, and its queue. Each segment is read once: if the page cache drops it again, readers wait for the disk.
#[derive(Debug)]
pub(super) struct Prefetcher<F> {
    /// Started by the first request, which a log without followers never makes. `None` if that failed.
    running: OnceLock<Option<Running<F>>>,
}

#[derive(Debug)]
struct Running<F> {
    queue: SyncSender<Weak<Segment<F>>>,
    thread: JoinHandle<()>,
}

impl<F: DiskFile> Running<F> {
    fn start() -> Option<Self> {
        let (queue, queued) = sync_channel(QUEUED_MAX);
        let thread = Builder::new().name("log-prefetch".to_owned()).spawn(move || run(&queued));
        Some(Running { queue, thread: thread.ok()? })
    }
}

impl<F: DiskFile> Prefetcher<F> {
    pub fn new() -> Self {
        Prefetcher { running: OnceLock::new() }
    }

    /// Queues the first of `segments`, and those that follow it closely.
    pub fn request<'a>(&self, segments: impl Iterator<Item = &'a Arc<Segment<F>>>) {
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
                && queue.try_send(Arc::downgrade(segment)).is_err()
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

impl<F> Drop for Prefetcher<F> {
    fn drop(&mut self) {
        if let Some(Running { queue, thread }) = self.running.take().flatten() {
            drop(queue);
            let _ = thread.join();
        }
    }
}

fn run<F: DiskFile>(queued: &Receiver<Weak<Segment<F>>>) {
    for segment in queued.iter().filter_map(|segment| segment.upgrade()) {
        let mut buffer = vec![0; READ_BYTES];
        // Whoever reads the entries meets the same error, and reports it.
        let _ = (0..segment.length).step_by(READ_BYTES).try_for_each(|offset| {
            let length = (segment.length - offset).min(READ_BYTES as u64);
            segment.file.read_at(&mut buffer[..length as usize], offset)
        });
        segment.advance_prefetch(Prefetch::Done);
    }
}
