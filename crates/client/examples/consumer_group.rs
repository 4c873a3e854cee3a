//! A member of a consumer group, which shares a topic's entries with the other members. Run several
//! instances concurrently to see this.

use flin_client::{Client, Error, Result, Retention};
use futures::StreamExt;

#[tokio::main]
async fn main() -> Result<()> {
    run(Client::connect_from_env().await?).await
}

/// Stops after processing the orders that it published. A real consumer would keep running.
pub async fn run(client: Client) -> Result<()> {
    let orders = client.topic("example/orders");
    orders.create(4, Retention::default()).await?;
    let order = |number| (format!("customer-{}", number % 5), [("number", format!("{number}"))]);
    orders.publish_all((1..=20).map(order)).await?;

    let mut billing = orders.consume("billing").await?;
    let mut left = 20;
    while left > 0
        && let Some(order) = billing.next().await
    {
        match order {
            Ok(order) => {
                println!("order {:?} of {:?}", order.entry.get("number"), order.stream);
                order.done();
                left -= 1;
            }
            // The shard's new owner reprocesses the entries that were not committed.
            Err(error @ Error::ShardLost { .. }) => println!("{error}"),
            Err(error) => return Err(error),
        }
    }
    billing.close().await
}
