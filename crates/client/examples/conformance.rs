//! A single process of the conformance test. `xtask/src/workers/conformance.rs` specifies its
//! behaviour.

use std::error::Error;
use std::time::Duration;

use flin_client::{Client, Message, Once, Push, Queue, Topic};
use futures::StreamExt;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Result {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [role, name, process, count] = &arguments[..] else { return Err("four arguments".into()) };
    let client = Client::connect_from_env().await?;
    let queue = client.queue(format!("{name}-jobs"));
    let topic = client.topic(format!("{name}-events"));

    match role.as_str() {
        "produce" => produce(&queue, &topic, count.parse()?).await,
        "work" => {
            let worker = queue.worker().concurrency(4).lease(Duration::from_secs(8));
            Ok(worker.run(|job| work(job, process.clone())).await?)
        }
        _ => consume(&topic, process).await,
    }
}

async fn produce(queue: &Queue, topic: &Topic, count: u64) -> Result {
    for number in 0..count {
        let text = number.to_string();
        let group = (number % 10).to_string();
        let deduplication = Some(text.clone().into());
        let headers = vec![("ms".into(), "100".into())];
        queue
            .group(&group)
            .push_with(&text, Push { deduplication, headers, ..Push::default() })
            .await?;

        let once = Once { producer: "producer", sequence: number + 1 };
        topic.publish_once(once, &group, [("number", &text)]).await?;
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

async fn work(job: Message, process: String) -> Result {
    let number = parse(&job.payload)?;
    println!("start {process} {number}");
    if number % 50 == 7 && job.deliveries == 1 {
        return Err("not this time".into());
    }
    let ms = parse(&job.headers[0].1)?;
    sleep(Duration::from_millis(ms)).await;
    println!("done {process} {number}");
    Ok(())
}

async fn consume(topic: &Topic, process: &str) -> Result {
    let mut stop = signal(SignalKind::terminate())?;
    let mut readers = topic.consume("readers").await?;
    loop {
        let delivery = tokio::select! {
            _ = stop.recv() => return Ok(readers.close().await?),
            delivery = readers.next() => delivery.ok_or("the consumer has ended")??,
        };
        println!("entry {process} {}", parse(delivery.entry.get("number").ok_or("no number")?)?);
        delivery.done();
    }
}

fn parse(text: &[u8]) -> Result<u64> {
    Ok(str::from_utf8(text)?.parse()?)
}
