//! The operations as plain commands on one RESP connection.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use flin_bench::client::Message;
use redis::{Value, cmd};

use super::workload::{Operation, Workload};
use crate::loopback::store::Store;

pub(super) fn time(
    store: &Store,
    workload: &Workload,
    operation: Operation,
    name: &str,
) -> Result<Duration> {
    let connection = &mut store.connect()?;
    let batch = workload.batch;
    let keys = workload.keys(name);
    let value = workload.value();
    let queue = format!("{name}-queue");
    let topic = format!("{name}-topic");
    cmd("T.CREATE").arg(&topic).arg(1).exec(connection)?;
    let mut position = "0".to_owned();

    let began = Instant::now();
    for keys in keys.chunks(batch) {
        match operation {
            Operation::Set if batch == 1 => cmd("SET").arg(keys).arg(&value).exec(connection)?,
            Operation::Set => {
                let pairs: Vec<_> = keys.iter().map(|key| (key, &value)).collect();
                cmd("MSET").arg(pairs).exec(connection)?;
            }
            Operation::Get => {
                let command = if batch == 1 { "GET" } else { "MGET" };
                let reply: Value = cmd(command).arg(keys).query(connection)?;
                let values = reply.into_sequence().unwrap_or_else(|single| vec![single]);
                ensure!(values.len() == batch && !values.contains(&Value::Nil), "a key is missing");
            }
            Operation::Push => {
                cmd("Q.PUSH")
                    .arg(&queue)
                    .arg("VALUES")
                    .arg(vec![&value; batch])
                    .exec(connection)?;
            }
            Operation::Work => {
                let reply = cmd("Q.TAKE").arg(&queue).arg("COUNT").arg(batch).query(connection)?;
                let messages = Message::all(&reply).map_err(anyhow::Error::msg)?;
                let receipts: Vec<_> = messages.iter().map(|message| &message.note).collect();
                cmd("Q.ACK").arg(&queue).arg(receipts).exec(connection)?;
            }
            Operation::Publish => {
                let entries = vec![("ENTRY", "key", 1, "value", &value); batch];
                cmd("T.MPUBLISH").arg(&topic).arg(entries).exec(connection)?;
            }
            Operation::Read => {
                let mut fetch = cmd("T.FETCH");
                fetch.arg(format!("{topic}[0]")).arg(&position).arg("COUNT").arg(batch);
                let mut entries: Vec<(String, Value, Value)> = fetch.query(connection)?;
                ensure!(entries.len() == batch, "an entry is missing");
                position = entries.swap_remove(batch - 1).0;
            }
        }
    }
    Ok(began.elapsed())
}
