//! Compiles `proto/*.proto` with a compiler written in Rust, so that the build does not need
//! `protoc`.

use std::path::PathBuf;
use std::{env, error, fs};

use prost::Message;

const FILES: [&str; 8] = [
    "keys.proto",
    "queues.proto",
    "streams.proto",
    "admin.proto",
    "catalog.proto",
    "users.proto",
    "backup.proto",
    "peer.proto",
];

/// The messages that the console or the `flin` CLI output as JSON.
const JSON_MESSAGES: [&str; 17] = [
    ".flin.admin.v1.Cluster",
    ".flin.admin.v1.Member",
    ".flin.admin.v1.Defect",
    ".flin.admin.v1.Rebalance",
    ".flin.admin.v1.RebalanceSettings",
    ".flin.admin.v1.Transfer",
    ".flin.admin.v1.Partition",
    ".flin.admin.v1.RaftGroup",
    ".flin.admin.v1.Handover",
    ".flin.admin.v1.TieCause",
    ".flin.admin.v1.Backlog",
    ".flin.admin.v1.QueueBacklog",
    ".flin.admin.v1.GroupBacklog",
    ".flin.admin.v1.ResetTimeResponse",
    ".flin.v1.Lengths",
    ".flin.v1.StreamSettings",
    ".flin.v1.TopicGroup.Member",
];

/// The JSON message whose fields are only optional so that requests can omit them.
const SETTINGS: &str = ".flin.v1.StreamSettings";

fn main() -> Result<(), Box<dyn error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;

    let mut builder = tonic_prost_build::configure().bytes(".");
    for message in JSON_MESSAGES {
        let attributes = "#[derive(serde::Serialize)] #[serde(rename_all = \"camelCase\")]";
        builder = builder.message_attribute(message, attributes);
    }
    let attribute = "#[serde(serialize_with = \"crate::or_default\")]";
    builder = builder.field_attribute(SETTINGS, attribute);

    builder.compile_fds(descriptors)?;
    Ok(())
}
