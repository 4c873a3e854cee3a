//! Keeps the requests that a connection has decoded but has to submit in a later pipeline.

use std::collections::VecDeque;

use bytes::Bytes;
use flin_dispatch::pipeline::Pipeline;

/// A request that is waiting for its pipeline.
pub(super) struct Request {
    pub(super) arguments: Vec<Bytes>,
    /// Whether the request has already been in a pipeline, behind an attempt that was declined.
    pub(super) is_repeated: bool,
}

impl Request {
    /// Creates a request that has just been decoded.
    pub(super) fn new(arguments: Vec<Bytes>) -> Self {
        Request { arguments, is_repeated: false }
    }
}

/// The requests that precede a connection's undecoded input.
#[derive(Default)]
pub(super) struct Postponed {
    requests: VecDeque<Request>,
    /// Copies of the current pipeline's requests from its [first attempt](Pipeline::first_attempt)
    /// on.
    attempted: Vec<Vec<Bytes>>,
}

impl Postponed {
    pub(super) fn first(&self) -> Option<&Request> {
        self.requests.front()
    }

    pub(super) fn pop(&mut self) -> Option<Request> {
        self.requests.pop_front()
    }

    /// Makes `request` the first one of the next pipeline.
    pub(super) fn put_back(&mut self, request: Request) {
        self.requests.push_front(request);
    }

    /// Keeps a copy of a request that is an attempt or follows one.
    pub(super) fn keep_attempted(&mut self, arguments: Vec<Bytes>) {
        self.attempted.push(arguments);
    }

    /// Puts back the requests that `pipeline` has not run because an attempt was declined.
    pub(super) fn put_back_declined(&mut self, pipeline: &Pipeline) {
        let mut attempted = std::mem::take(&mut self.attempted);
        let Some((first, declined)) = pipeline.first_attempt().zip(pipeline.declined()) else {
            return;
        };

        for arguments in attempted.drain(declined - first..).rev() {
            self.put_back(Request { arguments, is_repeated: true });
        }
    }
}
