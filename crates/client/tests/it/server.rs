//! A server that does with each request what a test wants.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::{Bytes, BytesMut};
use flin_resp::{Limits, Protocol, RequestDecoder, Value};

/// What a server does with a request.
pub enum Action {
    Reply(Value),
    /// Closes the connection without an answer.
    HangUp,
    /// Answers, closes its half of the connection, and waits until the client has closed the other.
    ReplyAndClose(Value),
}

/// Clones are the same server, which runs until the process ends.
#[derive(Clone)]
pub struct Server {
    pub address: String,
    /// What it was asked, but for what clients say to begin with.
    requests: Arc<Mutex<Vec<String>>>,
    has_left: Arc<AtomicBool>,
}

type Handler = dyn Fn(&[Bytes]) -> Action + Send + Sync;

impl Server {
    pub fn start(answer: impl Fn(&[Bytes]) -> Action + Send + Sync + 'static) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server {
            address: listener.local_addr().unwrap().to_string(),
            requests: Arc::default(),
            has_left: Arc::default(),
        };
        let answer: Arc<Handler> = Arc::new(answer);
        let handle: _ = server.clone();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let stream = stream.unwrap();
                let answer = answer.clone();
                let handle = handle.clone();
                thread::spawn(move || handle.serve(stream, &*answer));
            }
        });
        server
    }

    /// How often it was asked this.
    pub fn count(&self, command: &str) -> usize {
        let requests = self.requests.lock().unwrap();
        requests.iter().filter(|request| request.starts_with(command)).count()
    }

    pub fn has_left(&self) -> bool {
        self.has_left.load(Ordering::SeqCst)
    }

    /// Answers until one side has had enough.
    fn serve(&self, mut stream: TcpStream, answer: &Handler) -> Option<()> {
        let mut decoder = RequestDecoder::new(Limits::default());
        let mut input = BytesMut::new();
        loop {
            while let Some(request) = decoder.decode(&mut input).unwrap() {
                let turn = match &request[0][..] {
                    b"CLIENT" => Action::Reply(Value::OK),
                    b"HELLO" => match answer(&request) {
                        // A test that has nothing to say about it.
                        Action::Reply(Value::Null) => Action::Reply(greeting("standalone")),
                        turn => turn,
                    },
                    _ => {
                        let words: Vec<_> =
                            request.iter().map(|word| String::from_utf8_lossy(word)).collect();
                        self.requests.lock().unwrap().push(words.join(" "));
                        answer(&request)
                    }
                };
                let (value, leaves) = match turn {
                    Action::Reply(value) => (value, false),
                    Action::ReplyAndClose(value) => (value, true),
                    Action::HangUp => return None,
                };
                let mut output = BytesMut::new();
                value.encode(Protocol::Resp3, &mut output);
                stream.write_all(&output).ok()?;
                if leaves {
                    stream.shutdown(Shutdown::Write).unwrap();
                    let _ = stream.read_to_end(&mut Vec::new());
                    self.has_left.store(true, Ordering::SeqCst);
                    return None;
                }
            }
            let mut piece = [0; 4096];
            let count = stream.read(&mut piece).ok().filter(|count| *count > 0)?;
            input.extend_from_slice(&piece[..count]);
        }
    }
}

/// What `HELLO` is answered.
pub fn greeting(mode: &'static str) -> Value {
    Value::Map(vec![(Value::text("mode"), Value::text(mode))])
}

/// What `CLUSTER SLOTS` is answered if this server leads all keys.
pub fn led_by(address: &str) -> Value {
    let (host, port) = address.rsplit_once(':').unwrap();
    let port = Value::Integer(port.parse().unwrap());
    let node = [Value::bulk(host.to_owned()), port, Value::text("id"), Value::Array(Vec::new())];
    let range = [Value::Integer(0), Value::Integer(16_383), Value::Array(node.into())];
    Value::Array(vec![Value::Array(range.into())])
}
