//! Fuzzes JSON documents and paths. Whatever a command receives, the document must stay valid, and
//! a command that fails must leave it unchanged.
//!
//! The first three lines are a document, a path and a value. Every command runs with them.

#![no_main]

use bytes::Bytes;
use flin_commands::{Call, Command, Standalone, Tx};
use flin_data::database::Database;
use flin_data::partitioner::Partitioner;
use flin_data::transaction::OptimisticTxn;
use flin_resp::Value;
use flin_storage::ids::FeatureLevel;
use libfuzzer_sys::fuzz_target;

#[path = "../../../crates/commands/tests/it/rows.rs"]
mod rows;

use rows::{Empty, NOW, PARTITIONS};

/// The requests, without their key. `PATH` and `VALUE` stand for the lines of the input.
const REQUESTS: [&str; 17] = [
    "json.get INDENT > NEWLINE ; PATH",
    "json.get INDENT > PATH $",
    "json.resp PATH",
    "json.type PATH",
    "json.objkeys PATH",
    "json.arrindex PATH VALUE",
    "json.arrappend PATH VALUE",
    "json.arrinsert PATH -1 VALUE",
    "json.arrpop PATH 1",
    "json.arrtrim PATH 1 -2",
    "json.nummultby PATH VALUE",
    "json.strappend PATH VALUE",
    "json.toggle PATH",
    "json.merge PATH VALUE",
    "json.set PATH VALUE",
    "json.clear PATH",
    "json.del PATH",
];

fuzz_target!(|data: &[u8]| {
    let mut lines = data.splitn(3, |byte| *byte == b'\n').map(Bytes::copy_from_slice);
    let [document, path, value] = [(); 3].map(|()| lines.next().unwrap_or_default());

    let environment = Standalone::new(NOW);
    let mut database = OptimisticTxn::new(Partitioner::new(PARTITIONS), NOW)
        .with_feature_level(FeatureLevel::NEWEST);
    let mut transaction = database.transaction(&Empty);
    let mut run = |request: &'static str, value: &Bytes| {
        let word = |word: &'static str| match word {
            "PATH" => path.clone(),
            "VALUE" => value.clone(),
            word => word.into(),
        };
        let mut words: Vec<Bytes> = request.split(' ').map(word).collect();
        words.insert(1, "key".into());

        let command = Command::find(&words[0]).expect("the command exists");
        let call = Call::new(command, Database::DEFAULT, words);
        call.run(&mut Tx::new(&mut transaction, &environment)).ok().expect("nothing interrupts it")
    };

    for request in REQUESTS {
        if run("json.set $ VALUE", &document).is_error() {
            return;
        }
        let before = run("json.get", &value);
        let reply = run(request, &value);
        let after = run("json.get", &value);
        assert!(!reply.is_error() || after == before, "{request} failed, but changed the document");

        // The text is valid and in its stored form if storing it again changes nothing.
        if let Value::Bulk(text) = &after {
            assert_eq!(run("json.set $ VALUE", text), Value::OK, "after {request}");
            assert_eq!(run("json.get", &value), after, "after {request}");
        }
    }
});
