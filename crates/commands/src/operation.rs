//! One operation of a command.

use flin_data::operation::{Read, Refusal, Write};
use flin_groups::routing::requests::Operations;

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

impl From<Operation> for Operations {
    fn from(operation: Operation) -> Self {
        match operation {
            Operation::Read(read) => Operations::Reads(vec![read]),
            Operation::Write(write) => Operations::Writes(vec![write]),
        }
    }
}
