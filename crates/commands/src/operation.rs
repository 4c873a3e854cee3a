//! One operation of a command.

use flin_data::operation::{Read, Refusal, Write};

/// One operation on one partition.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation {
    Write(Write),
    Read(Read),
}

impl Operation {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Operation::Write(write) => write.check(),
            Operation::Read(read) => read.check(),
        }
    }
}
