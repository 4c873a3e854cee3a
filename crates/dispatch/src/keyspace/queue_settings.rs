//! The allowed values of a queue's settings, for errors that name them.

use flin_commands::errors::out_of_range;
use flin_data::operation::QueueSetting;
use flin_groups::routing::requests::RequestError;

use super::OperationError;

/// Refuses a value that its setting does not allow, and names both. The state machine's refusal is only a number, which cannot.
pub(super) fn check(settings: &[(QueueSetting, u64)]) -> Result<(), OperationError> {
    for (setting, value) in settings {
        let (unit, allowed) = setting.unit_and_range();
        if !allowed.contains(value) {
            let error = RequestError::Refused(out_of_range(setting.as_str(), unit, &allowed));
            return Err(OperationError::Failed { error, is_write: true });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use flin_data::operation::{QueueWrite, Write};
    use tonic::{Code, Status};

    use super::*;

    #[test]
    fn grpc_status_names_the_setting_and_its_range() {
        assert!(check(&[(QueueSetting::Shards, 32)]).is_ok());
        let settings = [(QueueSetting::MaxLength, 5), (QueueSetting::Shards, 33)];
        let status = Status::from(check(&settings).unwrap_err());
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(status.message(), "shards must be a number from 1 to 32");
    }

    #[test]
    fn ranges_of_settings_are_those_that_a_queue_accepts() {
        for setting in QueueSetting::ALL {
            let (_, allowed) = setting.unit_and_range();
            let (least, most) = (*allowed.start(), *allowed.end());
            for value in [least.saturating_sub(1), least, most, most.saturating_add(1)] {
                let write = QueueWrite::Configure { settings: vec![(setting, value)] };
                let write = Write::Queue { key: Bytes::from_static(b"jobs"), write };
                assert_eq!(write.check().is_ok(), allowed.contains(&value), "{setting:?} {value}");
            }
        }
    }
}
