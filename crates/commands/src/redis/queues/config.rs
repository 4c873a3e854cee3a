//! Implements `Q.CONFIG`.

use flin_data::operation::{
    Cron, QueueConfiguration, QueueRead, QueueSetting, QueueSettings, QueueWrite, Reply,
    ScheduleChange,
};
use flin_resp::Value;
use flin_storage::ids::FeatureLevel;

use crate::arguments::{parse_in_range, setting_position};
use crate::errors::SYNTAX;
use crate::procedure::QueueAction;
use crate::reply::to_resp;
use crate::shards::in_transaction::on_queue;
use crate::{Args, Result, Tx};

const SCHEDULE: &str = "schedule";
const SCHEDULE_PAYLOAD: &str = "schedule-payload";

pub(super) fn q_config(tx: &mut Tx, args: &mut Args) -> Result {
    let key = args.parse()?;
    if args.rest().is_empty() {
        let configuration = on_queue(tx, key, QueueAction::Read(QueueRead::Configuration))?;
        return Ok(describe(configuration.parse()?));
    }

    let (pairs, []) = args.rest().as_chunks::<2>() else { return Ok(SYNTAX) };
    let names =
        [&QueueSetting::ALL.map(QueueSetting::as_str)[..], &[SCHEDULE, SCHEDULE_PAYLOAD]].concat();
    let mut settings = Vec::new();
    let mut schedule: Option<Box<ScheduleChange>> = None;
    for [name, value] in pairs {
        let position = setting_position(name, &names)?;
        match names[position] {
            SCHEDULE => schedule.get_or_insert_default().cron = Some(parse_cron(value)?),
            SCHEDULE_PAYLOAD => schedule.get_or_insert_default().payload = Some(value.clone()),
            name => {
                let setting = QueueSetting::ALL[position];
                let (unit, allowed) = setting.unit_and_range();
                settings.push((setting, parse_in_range(name, unit, value, allowed)?));
            }
        }
    }

    on_queue(tx, key, QueueAction::Write(QueueWrite::Configure { settings, schedule })).map(to_resp)
}

fn parse_cron(text: &[u8]) -> Result<Cron, Value> {
    String::from_utf8_lossy(text).parse().map_err(|error| Value::error(format!("ERR {error}")))
}

/// Lists a queue's settings. The settings of feature level 5 are only listed if they are in use,
/// as the manual says, because programs may expect exactly nine numbers.
fn describe(configuration: QueueConfiguration) -> Value {
    let QueueConfiguration { settings, schedule, schedule_payload } = configuration;
    let defaults = QueueSettings::default();

    let numbers = settings.all().into_iter().filter(|(setting, value)| {
        setting.required_level() < FeatureLevel::FIFTH || *value != defaults.get(*setting)
    });
    let numbers = numbers.map(|(setting, value)| (setting.as_str(), Reply::of(value)));
    let texts = [(SCHEDULE, schedule), (SCHEDULE_PAYLOAD, schedule_payload)].into_iter();
    let texts =
        texts.filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name, Reply::of(text)));

    Value::map(numbers.chain(texts).map(|(name, value)| (name, to_resp(value))))
}
