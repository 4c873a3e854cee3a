//! A test server that keeps every value written to a key, and can be told to misbehave.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::{Bytes, BytesMut};
use flin_resp::{Limits, Protocol, RequestDecoder, Value};

/// The server's reaction to a request.
pub enum Behavior {
    /// Execute the request.
    Normal,
    /// Return this reply without changing anything.
    Reply(Value),
    /// Close the connection without responding.
    Disconnect,
}

/// A server's data and request counters.
#[derive(Default)]
pub struct Store {
    pub values: BTreeMap<Bytes, Vec<Bytes>>,
    pub gets: u64,
    pub sets: u64,
}

pub struct Server {
    pub address: String,
    pub store: Arc<Mutex<Store>>,
}

type Rule = dyn Fn(&Store, &[Bytes]) -> Behavior + Send + Sync;

impl Server {
    /// Starts a server that executes every request.
    pub fn well_behaved() -> Server {
        Server::with(|_, _| Behavior::Normal)
    }

    /// Starts a server that reacts to each request as `rule` decides. It runs until the process
    /// exits.
    pub fn with(rule: impl Fn(&Store, &[Bytes]) -> Behavior + Send + Sync + 'static) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let store = Arc::new(Mutex::new(Store::default()));
        let shared = store.clone();
        let rule: Arc<Rule> = Arc::new(rule);

        thread::spawn(move || {
            for stream in listener.incoming() {
                let stream = stream.unwrap();
                let store = shared.clone();
                let rule = rule.clone();
                thread::spawn(move || serve(stream, &store, &*rule));
            }
        });
        Server { address, store }
    }
}

/// Serves a connection until the client closes it.
fn serve(mut stream: TcpStream, store: &Mutex<Store>, rule: &Rule) -> Option<()> {
    let mut decoder = RequestDecoder::new(Limits::default());
    let mut input = BytesMut::new();
    let mut output = BytesMut::new();
    loop {
        while let Some(request) = decoder.decode(&mut input).unwrap() {
            let mut store = store.lock().unwrap();
            let reply = match rule(&store, &request) {
                Behavior::Normal => store.execute(&request),
                Behavior::Reply(reply) => reply,
                Behavior::Disconnect => return None,
            };
            reply.encode(Protocol::Resp2, &mut output);
        }

        stream.write_all(&output.split()).ok()?;
        let mut piece = [0; 4096];
        let count = stream.read(&mut piece).ok().filter(|count| *count > 0)?;
        input.extend_from_slice(&piece[..count]);
    }
}

impl Store {
    fn execute(&mut self, request: &[Bytes]) -> Value {
        match &request[0][..] {
            b"SET" => {
                self.sets += 1;
                // Copy the value, so that it does not keep the whole input buffer alive.
                let value = Bytes::copy_from_slice(&request[2]);
                self.values.entry(request[1].clone()).or_default().push(value);
                Value::OK
            }
            b"GET" => {
                self.gets += 1;
                let last = self.values.get(&request[1]).and_then(|values| values.last());
                last.map_or(Value::Null, |value| Value::Bulk(value.clone()))
            }
            b"PING" => Value::Simple("PONG".into()),
            _ => Value::error("ERR unknown command"),
        }
    }
}
