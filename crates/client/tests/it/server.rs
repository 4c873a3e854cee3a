//! A mock server that handles each request as the test specifies.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::{Bytes, BytesMut};
use flin_resp::{Limits, Protocol, RequestDecoder, Value};

/// The server's response to a request.
pub enum Action {
    Reply(Value),
    /// Closes the connection without replying.
    HangUp,
    /// Replies, closes the server's half of the connection, and waits for the client to close its
    /// half.
    ReplyAndClose(Value),
}

/// A handle to a mock server, which runs until the process exits. Clones refer to the same server.
#[derive(Clone)]
pub struct Server {
    pub address: String,
    /// The requests that the server has received, excluding the connection handshake.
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
        let handle = server.clone();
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

    /// Returns the number of received requests that start with `command`.
    pub fn count(&self, command: &str) -> usize {
        let requests = self.requests.lock().unwrap();
        requests.iter().filter(|request| request.starts_with(command)).count()
    }

    pub fn has_left(&self) -> bool {
        self.has_left.load(Ordering::SeqCst)
    }

    /// Serves requests until either side closes the connection.
    fn serve(&self, mut stream: TcpStream, answer: &Handler) -> Option<()> {
        let mut decoder = RequestDecoder::new(Limits::default());
        let mut input = BytesMut::new();
        loop {
            while let Some(request) = decoder.decode(&mut input).unwrap() {
                let action = match &request[0][..] {
                    b"CLIENT" => Action::Reply(Value::OK),
                    b"HELLO" => match answer(&request) {
                        // A null reply means that the test wants the default greeting.
                        Action::Reply(Value::Null) => Action::Reply(greeting("standalone")),
                        action => action,
                    },
                    _ => {
                        let words: Vec<_> =
                            request.iter().map(|word| String::from_utf8_lossy(word)).collect();
                        self.requests.lock().unwrap().push(words.join(" "));
                        answer(&request)
                    }
                };

                let (value, closes) = match action {
                    Action::Reply(value) => (value, false),
                    Action::ReplyAndClose(value) => (value, true),
                    Action::HangUp => return None,
                };
                let mut output = BytesMut::new();
                value.encode(Protocol::Resp3, &mut output);
                stream.write_all(&output).ok()?;
                if closes {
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

/// Returns a reply to `HELLO`.
pub fn greeting(mode: &'static str) -> Value {
    Value::Map(vec![(Value::text("mode"), Value::text(mode))])
}

/// Returns a reply to `CLUSTER SLOTS` in which the server at `address` leads all slots.
pub fn slots_reply(address: &str) -> Value {
    let (host, port) = address.rsplit_once(':').unwrap();
    let port = Value::Integer(port.parse().unwrap());
    let node = [Value::bulk(host.to_owned()), port, Value::text("id"), Value::Array(Vec::new())];
    let range = [Value::Integer(0), Value::Integer(16_383), Value::Array(node.into())];
    Value::Array(vec![Value::Array(range.into())])
}
