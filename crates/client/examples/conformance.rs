//! One process in the conformance tests, as specified in `xtask/src/workers/program.rs`.

use std::collections::HashMap;
use std::error::Error;
use std::future::pending;
use std::path::Path;
use std::time::{Duration, SystemTime};

use flin_client::{
    Cancellation, Client, Delivery, Message, NewMessage, Once, Outcome, Queue, Retention, Topic,
};
use futures::StreamExt;
use futures::future::try_join_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;
use tokio::time::sleep;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of concurrent producers in the `publish` role.
const PRODUCERS: u64 = 200;

/// Prints an event.
macro_rules! note {
    ($($words:tt)*) => {
        println!(
            "{} {} {}",
            SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis(),
            std::env::args().nth(3).unwrap_or_default(),
            format_args!($($words)*)
        )
    };
}

struct Options(HashMap<String, String>);

impl Options {
    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.text(name).parse().ok()
    }

    fn duration(&self, name: &str) -> Option<Duration> {
        self.number(name).map(Duration::from_millis)
    }
}

// Blocking jobs must be able to occupy every thread, regardless of the number of cores.
#[tokio::main(worker_threads = 2)]
async fn main() -> Result {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();

    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [role, name, _, options @ ..] = &arguments[..] else { return Err("no role".into()) };
    let options = options.iter().filter_map(|option| option.split_once('='));
    let options = Options(options.map(|(name, value)| (name.into(), value.into())).collect());

    let mut client = Client::connect_from_env().await?;
    if let Some(timeout) = options.duration("call_timeout_ms") {
        client = client.with_timeout(timeout);
    }
    let queue = client.queue(name);
    let topic = client.topic(format!("{name}-events"));

    match role.as_str() {
        "work" => work(&queue, &options).await,
        "consume" => consume(&topic).await,
        "produce" => produce(&queue, &topic, &options).await,
        "publish" => publish(&topic, options.number("count").unwrap_or(0)).await,
        "compact" => compact(&topic).await,
        "manage" => manage(&queue).await,
        _ => Err(format!("unknown role {role}").into()),
    }
}

async fn work(queue: &Queue, options: &Options) -> Result {
    let mut worker = queue.worker();
    if let Some(jobs) = options.number("concurrency") {
        worker = worker.concurrency(jobs.try_into()?);
    }
    if let Some(lease) = options.duration("lease_ms") {
        worker = worker.lease(lease);
    }
    if let Some(timeout) = options.duration("timeout_ms") {
        worker = worker.timeout(timeout);
    }
    if let Some(timeout) = options.duration("shutdown_timeout_ms") {
        worker = worker.shutdown_timeout(timeout);
    }

    match options.text("signals") {
        "off" => Ok(worker.run_until(pending(), run).await?),
        _ => Ok(worker.run(run).await?),
    }
}

async fn run(job: Message) -> Result {
    let label = str::from_utf8(&job.payload)?;
    let instruction = str::from_utf8(&job.headers[0].1)?;
    let (action, argument) = instruction.split_once(' ').ok_or("no action")?;
    note!("start {label} {}", job.id);

    match action {
        "sleep" => sleep(Duration::from_millis(argument.parse()?)).await,
        "block" => std::thread::sleep(Duration::from_millis(argument.parse()?)),
        "fail" if job.deliveries <= argument.parse()? => return Err("not this time".into()),
        "postpone" if job.deliveries <= argument.parse()? => {
            return Err(job.retry_after(Duration::from_millis(200)).into());
        }
        "reject" => return Err(job.permanent(argument).into()),
        "need" if !Path::new(argument).exists() => return Err("the file is missing".into()),
        "wait" => wait(&job, argument).await,
        _ => {}
    }

    note!("done {label} {}", job.id);
    Ok(())
}

async fn wait(job: &Message, gate: &str) {
    let _observer = LossObserver(job);
    tokio::select! {
        () = until_exists(gate) => return,
        () = job.stopping() => note!("stopping"),
    }
    until_exists(gate).await;
}

/// Reports why the worker has dropped a job.
struct LossObserver<'a>(&'a Message);

impl Drop for LossObserver<'_> {
    fn drop(&mut self) {
        match self.0.cancellation() {
            Some(Cancellation::TimedOut) => note!("lost timeout"),
            Some(Cancellation::LeaseLost) => note!("lost lease"),
            Some(Cancellation::Shutdown) => note!("lost shutdown"),
            _ => {}
        }
    }
}

async fn consume(topic: &Topic) -> Result {
    let mut stop = signal(SignalKind::terminate())?;
    let mut readers = topic.consume("readers").await?;
    let mut waiting = JoinSet::new();

    loop {
        let delivery = tokio::select! {
            _ = stop.recv() => return Ok(readers.drain().await?),
            delivery = readers.next() => delivery.ok_or("the consumer has ended")?,
        };
        match delivery {
            Ok(delivery) => read(delivery, &mut waiting)?,
            Err(error @ flin_client::Error::ShardLost { .. }) => eprintln!("{error}"),
            Err(error) => return Err(error.into()),
        }
    }
}

fn read(delivery: Delivery, waiting: &mut JoinSet<()>) -> Result {
    let key = str::from_utf8(delivery.key.as_deref().unwrap_or(b"-"))?;
    if delivery.is_deleted() {
        note!("deleted {key}");
    } else {
        note!("entry {key} {}", str::from_utf8(delivery.entry.get("number").ok_or("no number")?)?);
    }

    let Some(gate) = delivery.entry.get("wait") else {
        delivery.done();
        return Ok(());
    };
    let gate = str::from_utf8(gate)?.to_owned();
    waiting.spawn(async move {
        until_exists(&gate).await;
        delivery.done();
    });
    Ok(())
}

async fn produce(queue: &Queue, topic: &Topic, options: &Options) -> Result {
    let count = options.number("count").unwrap_or(0);
    let mut number = 0;
    while number < count || !Path::new(options.text("until")).exists() {
        let text = number.to_string();
        let group = (number % 10).to_string();
        let action = if number % 97 == 7 { "fail 1" } else { "sleep 20" };
        queue.add(NewMessage::new(&text).group(&group).header("do", action)).await?;

        let once = Once { producer: "producer", sequence: number + 1 };
        topic.publish_once(once, &group, [("number", &text)]).await?;
        sleep(options.duration("pause_ms").unwrap_or_default()).await;
        number += 1;
    }
    note!("produced {number}");
    Ok(())
}

/// `Topic::publish` reports a lost reply instead of retrying, so this role uses `publish_once`.
async fn publish(topic: &Topic, count: u64) -> Result {
    let producers = (0..PRODUCERS).map(|index| async move {
        let producer = format!("producer-{index}");
        for number in (index..count).step_by(PRODUCERS as usize) {
            let once = Once { producer: &producer, sequence: number / PRODUCERS + 1 };
            topic.publish_once(once, "", [("number", number.to_string())]).await?;
        }
        flin_client::Result::Ok(())
    });
    try_join_all(producers).await?;
    Ok(())
}

async fn compact(topic: &Topic) -> Result {
    topic.create(1, Retention { compact: true, ..Retention::default() }).await?;
    topic.publish_all([("gold", [("number", "70")]), ("silver", [("number", "1")])]).await?;
    topic.publish("gold", [("number", "71")]).await?;
    topic.delete_key("silver").await?;
    Ok(())
}

async fn manage(queue: &Queue) -> Result {
    let add = async |message| -> Result {
        let outcome = format!("{:?}", queue.add(message).await?.outcome);
        note!("add {}", outcome.to_lowercase());
        Ok(())
    };

    add(NewMessage::new("first").unique("ada")).await?;
    add(NewMessage::new("second").unique("ada")).await?;
    add(NewMessage::new("third").replace("ada").delay(Duration::from_secs(3600))).await?;
    if let Some(found) = queue.find("ada").await? {
        let state = format!("{:?}", found.state).to_lowercase();
        note!("find {state} {}", str::from_utf8(&found.payload)?);
    }
    for _ in 0..2 {
        let cancelled = queue.cancel("ada").await?;
        note!("cancel {}", u8::from(cancelled));
    }
    if queue.find("ada").await?.is_none() {
        note!("find nothing");
    }

    let fourth = queue.add(NewMessage::new("fourth").id("eve")).await?;
    let removed = queue.remove(fourth.id).await?;
    note!("remove {}", u8::from(removed));
    add(NewMessage::new("fifth").id("eve")).await?;

    let message = |number: u64| NewMessage::new("many").id((number % 1200).to_string());
    let results = queue.push_many((0..1500).map(message)).await?;
    let added = results.iter().filter(|result| result.outcome == Outcome::Added).count();
    note!("many {} {added}", results.len());
    queue.pause().await?;
    let lengths = queue.lengths().await?;
    note!("ready {}", lengths.ready);
    Ok(())
}

async fn until_exists(gate: &str) {
    while !Path::new(gate).exists() {
        sleep(POLL_INTERVAL).await;
    }
}
