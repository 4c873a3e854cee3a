//! Runs the golden scripts in `tests/scripts`. There is one script per command family.
//!
//! A line such as `> SET key "a value"` is a request in `redis-cli` syntax. Each request runs
//! twice, on two separate databases: once in a transaction, and once as the operations that its dry
//! run produces. Both runs must return the same reply. Set `UPDATE_GOLDENFILES=1` to write the
//! replies to the scripts.

use std::collections::BTreeSet;
use std::error::Error;

use bytes::BytesMut;
use flin_commands::{Call, Command, HandlerStop, Operation, Procedure, Scope, Standalone, Tx};
use flin_data::database::Database;
use flin_data::partitioner::Partitioner;
use flin_data::transaction::OptimisticTxn;
use flin_resp::{Limits, RequestDecoder, Value};
use flin_storage::ids::FeatureLevel;
use goldenscript::{Context, Runner};

use crate::rows::{Empty, NOW, PARTITIONS};

struct ScriptRunner {
    txns: [OptimisticTxn; 2],
    environments: [Standalone; 2],
}

impl ScriptRunner {
    /// Runs `work` on one of the two databases.
    fn on(
        &mut self,
        database: usize,
        work: impl FnOnce(&mut Tx) -> Result<Value, HandlerStop>,
    ) -> Value {
        let mut transaction = self.txns[database].transaction(&Empty);
        match work(&mut Tx::new(&mut transaction, &self.environments[database])) {
            Ok(reply) | Err(HandlerStop::Rollback(reply)) => reply,
            Err(_) => panic!("the request was interrupted"),
        }
    }
}

impl Runner for ScriptRunner {
    type Command = goldenscript::Command;

    fn run(&mut self, line: &goldenscript::Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut input = BytesMut::from(format!("{}\r\n", line.name).as_str());
        let arguments =
            RequestDecoder::new(Limits::default()).decode(&mut input)?.ok_or("no request")?;
        let command = Command::find(&arguments[0]).filter(|found| found.accepts(arguments.len()));
        let command = command.ok_or("no command has this name and so many arguments")?;
        let call = Call::new(command, Database::DEFAULT, arguments);

        let reply = self.on(0, |tx| call.run(tx));
        assert_eq!(self.on(1, |tx| run_by_operations(&call, tx)), reply, "{}", line.name);
        Ok(format!("{} → {}\n", line.name, shown(&reply)))
    }
}

/// Runs `call` the way a node runs a command that spans several Raft groups.
fn run_by_operations(call: &Call, tx: &mut Tx) -> Result<Value, HandlerStop> {
    let Ok(Some(Procedure::Operations(operations))) = call.procedure(&Partitioner::new(PARTITIONS))
    else {
        return call.run(tx);
    };

    let mut replies = Vec::new();
    for operation in operations {
        replies.push(match operation {
            Operation::Read(read) => tx.transaction()?.read(read)?,
            Operation::Write(write) => tx.apply(write)?,
        });
    }
    Ok(call.reply_to(&Partitioner::new(PARTITIONS), replies))
}

fn shown(value: &Value) -> String {
    let list = |values: &[Value]| values.iter().map(shown).collect::<Vec<_>>().join(", ");
    let pair = |(name, value): &(Value, Value)| format!("{}: {}", shown(name), shown(value));
    let pairs = |pairs: &[(Value, Value)]| pairs.iter().map(pair).collect::<Vec<_>>().join(", ");
    match value {
        Value::Simple(text) => text.to_string(),
        Value::Error(text) => format!("-{text}"),
        Value::Integer(number) => number.to_string(),
        Value::Double(number) => format!("{number:?}"),
        Value::Boolean(flag) => flag.to_string(),
        Value::Bulk(bytes) | Value::Verbatim(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        Value::Null => "nil".into(),
        Value::NullArray => "nil array".into(),
        Value::Array(values) | Value::Push(values) => format!("[{}]", list(values)),
        Value::Set(values) => format!("{{{}}}", list(values)),
        Value::Map(all) | Value::Named(all) => format!("{{{}}}", pairs(all)),
        Value::ByProtocol(forms) => format!("{}, in RESP3 {}", shown(&forms.0), shown(&forms.1)),
        Value::Pairs(all) => format!("[{}]", pairs(all)),
    }
}

fn run_script(name: &str) -> std::io::Result<()> {
    let txns = [(); 2].map(|()| {
        OptimisticTxn::new(Partitioner::new(PARTITIONS), NOW)
            .with_feature_level(FeatureLevel::NEWEST)
    });
    let mut runner = ScriptRunner { txns, environments: [NOW; 2].map(Standalone::new) };
    goldenscript::run(&mut runner, format!("tests/scripts/{name}"))
}

macro_rules! scripts {
    ($($name:ident)+) => {
        const SCRIPTS: &[&str] = &[$(stringify!($name)),+];

        $(#[test]
        fn $name() -> std::io::Result<()> {
            run_script(stringify!($name))
        })+
    };
}

scripts!(
    bitmaps databases generic geo hashes hyperloglog jobs json lists queues scripting sets
    sorted_sets streams strings topics
);

#[test]
fn every_key_command_is_covered_by_a_script() {
    let read = |name| std::fs::read_to_string(format!("tests/scripts/{name}")).expect("it exists");
    let text: String = SCRIPTS.iter().map(read).collect();
    let requests = text.lines().filter_map(|line| line.strip_prefix("> ")?.split(' ').next());
    let sent: BTreeSet<String> = requests.map(str::to_lowercase).collect();

    let on_keys = Command::all().iter().filter(|command| command.scope != Scope::Connection);
    let missing: Vec<_> =
        on_keys.map(|command| command.name).filter(|name| !sent.contains(*name)).collect();
    assert_eq!(missing, [""; 0]);
}
