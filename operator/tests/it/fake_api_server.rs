//! An in-memory API server with the features that the operator uses. It stores objects by path,
//! tracks resource versions, treats server-side apply as a merge and treats status updates as a
//! compare-and-set.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use http::{Method, Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use serde_json::{Map, Value, json};

/// The fake API server. Clones share the same state.
#[derive(Clone, Default)]
pub struct FakeApiServer(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Value>,
    last_version: u64,
    reads: Vec<String>,
    writes: Vec<String>,
    events: Vec<String>,
    notes: Vec<String>,
    fault: Option<Fault>,
    forbidden: Vec<&'static str>,
    admission: Option<(&'static str, &'static str)>,
}

/// An injected write failure.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    /// The number of writes that succeed before the failure.
    pub after_writes: usize,
    /// Whether the write takes effect, so that only the response is lost.
    pub takes_effect: bool,
}

impl FakeApiServer {
    pub fn client(&self) -> Client {
        let api = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let api = api.clone();
            async move {
                let (head, body) = request.into_parts();
                let bytes = body.collect_bytes().await.expect("the body is in memory");
                let uri = head.uri;
                let respond = api.respond(&head.method, uri.path(), uri.query(), &bytes);
                Ok::<_, std::convert::Infallible>(respond)
            }
        });
        Client::new(service, "default")
    }

    /// Stores an object without counting it as a write.
    pub fn put(&self, path: &str, mut object: Value) {
        let mut state = self.0.lock().expect("no test panics while holding the lock");
        let name = path.rsplit('/').next().expect("a path has parts");
        object["metadata"]["name"] = json!(name);
        object["metadata"]["namespace"] = json!("flin");
        state.store(path, object);
    }

    pub fn get(&self, path: &str) -> Option<Value> {
        self.0.lock().expect("no test panics while holding the lock").objects.get(path).cloned()
    }

    /// Returns all objects in a collection.
    pub fn all(&self, collection: &str) -> Vec<Value> {
        let state = self.0.lock().expect("no test panics while holding the lock");
        let below = state.objects.range(format!("{collection}/")..format!("{collection}0"));
        below.map(|(_, object)| object.clone()).collect()
    }

    pub fn remove(&self, path: &str) {
        self.0.lock().expect("no test panics while holding the lock").objects.remove(path);
    }

    pub fn change(&self, path: &str, change: impl FnOnce(&mut Value)) {
        let mut object = self.get(path).expect("it is there");
        change(&mut object);
        self.0.lock().expect("no test panics while holding the lock").store(path, object);
    }

    /// Returns the reads since the last call, in the form `secrets/demo-auth`.
    pub fn reads(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().expect("no test panics while holding the lock").reads)
    }

    /// Returns the writes since the last call, in the form `PATCH statefulsets/demo`. Events are
    /// not included.
    pub fn writes(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().expect("no test panics while holding the lock").writes)
    }

    /// Returns the reasons of the events since the last call, including repeats.
    pub fn events(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().expect("no test panics while holding the lock").events)
    }

    /// Returns the events since the last call, in the form
    /// `Normal ScaleUpStarted: from 3 to 5 nodes`.
    pub fn event_lines(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().expect("no test panics while holding the lock").notes)
    }

    pub fn fail(&self, fault: Option<Fault>) {
        let mut state = self.0.lock().expect("no test panics while holding the lock");
        state.writes.clear();
        state.fault = fault;
    }

    /// Makes the server deny these requests from now on, for example `GET nodes` or
    /// `LIST flinusers`.
    pub fn forbid(&self, requests: &[&'static str]) {
        self.0.lock().expect("no test panics while holding the lock").forbidden = requests.to_vec();
    }

    /// Makes admission reject every write whose path or body contains the given text, with the
    /// given message. A deletion is rejected only if the text begins with `DELETE`.
    pub fn refuse(&self, text_and_words: Option<(&'static str, &'static str)>) {
        self.0.lock().expect("no test panics while holding the lock").admission = text_and_words;
    }

    fn respond(
        &self,
        method: &Method,
        path: &str,
        query: Option<&str>,
        body: &[u8],
    ) -> Response<Body> {
        let mut state = self.0.lock().expect("no test panics while holding the lock");
        let kind = path.rsplit('/').nth(1).unwrap_or_default();
        let list = format!("LIST {}", path.rsplit('/').next().unwrap_or_default());
        if state.forbidden.contains(&format!("{method} {kind}").as_str())
            || state.forbidden.contains(&list.as_str())
        {
            return failure(StatusCode::FORBIDDEN, "Forbidden");
        }

        let request = format!("{method} {path} {}", String::from_utf8_lossy(body));
        let is_checked = |text: &str| match *method {
            Method::POST | Method::PATCH => !path.contains("/events"),
            _ => text.starts_with("DELETE"),
        };
        if let Some((_, words)) =
            state.admission.filter(|(text, _)| is_checked(text) && request.contains(text))
        {
            return rejection_response(words);
        }

        if query.is_some_and(|query| query.contains("dryRun=All")) {
            return found(parsed(body));
        }

        let is_event = path.contains("/events");
        let mut answer_is_lost = false;
        let tail: Vec<_> = path.split('/').skip_while(|part| *part != "flin").skip(1).collect();
        if *method == Method::GET {
            state.reads.push(tail.join("/"));
        } else if !is_event {
            let writes = state.writes.len();
            if let Some(fault) = state.fault.take_if(|fault| fault.after_writes == writes) {
                if !fault.takes_effect {
                    return failure(StatusCode::INTERNAL_SERVER_ERROR, "InternalError");
                }
                answer_is_lost = true;
            }
            let line = format!("{method} {}", tail.join("/"));
            state.writes.push(line);
        }

        let respond = match *method {
            Method::GET => state.read(path, query),
            _ if is_event => state.record_event(&parsed(body)),
            Method::POST => state.create(path, parsed(body)),
            Method::PATCH => state.apply(path, parsed(body)),
            Method::DELETE => state.delete(path, parsed(body)),
            Method::PUT => state.replace(path, parsed(body)),
            _ => failure(StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed"),
        };
        if answer_is_lost {
            return failure(StatusCode::INTERNAL_SERVER_ERROR, "InternalError");
        }
        respond
    }
}

impl State {
    fn store(&mut self, path: &str, mut object: Value) -> Value {
        self.last_version += 1;
        let version = self.last_version;
        let metadata = &mut object["metadata"];
        metadata["resourceVersion"] = json!(version.to_string());
        if metadata["uid"].is_null() {
            metadata["uid"] = json!(format!("uid-{version}"));
        }
        self.objects.insert(path.to_owned(), object.clone());
        object
    }

    fn read(&self, path: &str, query: Option<&str>) -> Response<Body> {
        if let Some(object) = self.objects.get(path) {
            return found(object.clone());
        }

        let lists = [
            ("flinusers", "FlinUserList"),
            ("pods", "PodList"),
            ("events", "EventList"),
            ("services", "ServiceList"),
            ("flinbackups", "FlinBackupList"),
            ("persistentvolumeclaims", "PersistentVolumeClaimList"),
        ];
        let Some((_, kind)) = lists.iter().find(|(all, _)| path.ends_with(all)) else {
            return failure(StatusCode::NOT_FOUND, "NotFound");
        };

        let cluster = query.and_then(|query| query.split("cluster%3D").nth(1));
        let task = query.and_then(|query| query.split("backup-task%3D").nth(1));
        let involved = query.and_then(|query| query.split("involvedObject.uid%3D").nth(1));
        let items: Vec<_> = self
            .objects
            .range(format!("{path}/")..format!("{path}0"))
            .map(|(_, object)| object.clone())
            .filter(|object| {
                cluster
                    .is_none_or(|wanted| object["metadata"]["labels"]["flin.io/cluster"] == wanted)
            })
            .filter(|object| {
                task.is_none_or(|wanted| {
                    object["metadata"]["labels"]["flin.io/backup-task"] == wanted
                })
            })
            .filter(|object| involved.is_none_or(|uid| object["involvedObject"]["uid"] == uid))
            .collect();
        found(json!({"kind": kind, "metadata": {"resourceVersion": "1"}, "items": items}))
    }

    fn record_event(&mut self, event: &Value) -> Response<Body> {
        let reason = event["reason"].as_str().unwrap_or("(again)").to_owned();
        let type_ = event["type"].as_str();
        let note = event["note"].as_str();
        let type_ = type_.unwrap_or_default();
        let note = note.unwrap_or_default();
        self.notes.push(format!("{type_} {reason}: {note}"));
        self.events.push(match event["related"]["name"].as_str() {
            Some(node) => format!("{reason} {node}"),
            None => reason,
        });
        created(json!({"metadata": {"name": "event", "namespace": "flin"}}))
    }

    fn create(&mut self, collection: &str, object: Value) -> Response<Body> {
        let name = object["metadata"]["name"].as_str().expect("objects have names");
        let path = format!("{collection}/{name}");
        if self.objects.contains_key(&path) {
            return failure(StatusCode::CONFLICT, "AlreadyExists");
        }
        created(self.store(&path, object))
    }

    /// Merges the object, and normalizes some fields as a real server would.
    fn apply(&mut self, path: &str, wanted: Value) -> Response<Body> {
        let mut object = self.objects.get(path).cloned().unwrap_or_else(|| json!({"status": {}}));
        let version = &wanted["metadata"]["resourceVersion"];
        if !version.is_null() && *version != object["metadata"]["resourceVersion"] {
            return failure(StatusCode::CONFLICT, "Conflict");
        }

        // A Service's selector is atomic, so server-side apply replaces it as a whole.
        if wanted["kind"] == "Service" {
            object["spec"]["selector"] = json!({});
        }
        merge(&mut object, wanted);

        let metadata = &object["metadata"];
        if !metadata["deletionTimestamp"].is_null() && metadata["finalizers"] == json!([]) {
            self.objects.remove(path);
            return found(object);
        }

        if path.contains("/statefulsets/") {
            object["spec"]["revisionHistoryLimit"] = json!(10);
            let requests = "/spec/template/spec/containers/0/resources/requests/cpu";
            if let Some(cpu) = object.pointer_mut(requests).filter(|cpu| **cpu == "1000m") {
                *cpu = json!("1");
            }
        }

        if self.objects.get(path) == Some(&object) {
            return found(object);
        }
        found(self.store(path, object))
    }

    /// Deletes the object immediately if its UID matches the precondition.
    fn delete(&mut self, path: &str, options: Value) -> Response<Body> {
        let Some(object) = self.objects.get(path) else {
            return failure(StatusCode::NOT_FOUND, "NotFound");
        };
        if options["preconditions"]["uid"] != object["metadata"]["uid"] {
            return failure(StatusCode::CONFLICT, "Conflict");
        }
        found(self.objects.remove(path).expect("it was just seen"))
    }

    fn replace(&mut self, path: &str, wanted: Value) -> Response<Body> {
        let owner = path.strip_suffix("/status");
        let path = owner.unwrap_or(path);
        let Some(mut object) = self.objects.get(path).cloned() else {
            return failure(StatusCode::NOT_FOUND, "NotFound");
        };
        if object["metadata"]["resourceVersion"] != wanted["metadata"]["resourceVersion"] {
            return failure(StatusCode::CONFLICT, "Conflict");
        }
        match owner {
            Some(_) => object["status"] = wanted["status"].clone(),
            None => object = wanted,
        }
        found(self.store(path, object))
    }
}

fn parsed(body: &[u8]) -> Value {
    serde_json::from_slice(body).expect("the operator sends JSON")
}

fn merge(into: &mut Value, from: Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                if value.is_null() {
                    into.remove(&key);
                } else {
                    merge(into.entry(key).or_insert(Value::Object(Map::new())), value);
                }
            }
        }
        (into, from) => *into = from,
    }
}

fn found(object: Value) -> Response<Body> {
    respond(StatusCode::OK, object)
}

fn created(object: Value) -> Response<Body> {
    respond(StatusCode::CREATED, object)
}

fn failure(code: StatusCode, reason: &str) -> Response<Body> {
    let status = json!({
        "apiVersion": "v1", "kind": "Status", "metadata": {}, "status": "Failure",
        "message": reason, "reason": reason, "code": code.as_u16(),
    });
    respond(code, status)
}

fn rejection_response(words: &str) -> Response<Body> {
    let status = json!({"status": "Failure", "message": words, "reason": "Forbidden", "code": 403});
    respond(StatusCode::FORBIDDEN, status)
}

fn respond(code: StatusCode, json: Value) -> Response<Body> {
    let body = Body::from(json.to_string().into_bytes());
    Response::builder().status(code).body(body).expect("the response is well formed")
}
