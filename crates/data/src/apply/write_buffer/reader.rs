//! Reads of engine keys, with the changes of the run.

use bytes::Bytes;

use super::{WriteBuffer, load};
use crate::apply::buffered_key::BufferedKey;
use crate::apply::element_changes::{ElementChanges, MergedElements};
use crate::keys::{EngineKey, Record, element_of, element_range};
use flin_storage::engine::{Reader, Result, Visit};
use flin_storage::merge::Direction;

impl WriteBuffer<'_> {
    fn with_elements<T>(
        &self,
        key: &[u8],
        read: impl FnOnce(MergedElements<'_>) -> Result<T>,
    ) -> Result<T> {
        let changes = match self.keys.get(key) {
            Some(buffered) => &buffered.element_changes,
            None if self.flushed => &ElementChanges::new(None),
            None => &ElementChanges::new(
                load(self.reader, self.partition, key, &mut Vec::new())?.as_ref(),
            ),
        };
        read(changes.over(self.reader, self.partition, key))
    }

    fn scan_in(
        &self,
        direction: Direction,
        from: &[u8],
        to: &[u8],
        visit: Visit<'_>,
    ) -> Result<()> {
        let Some((_, EngineKey::Element(key, first))) = EngineKey::parse(from) else {
            return direction.scan(self.reader, from, to, visit);
        };
        let (_, end) = element_range(self.partition, key);
        let last = Some(element_of(to, key)).filter(|_| *to < end[..]);
        self.with_elements(key, |elements| {
            elements.visit(first, last, direction, &mut |element, value| {
                visit(&EngineKey::Element(key, element).to_bytes(self.partition), value)
            })
        })
    }
}

/// The partition with the changes of the run, for reads in transactions. Only records, elements and removals are merged: of the indexes and
/// the partition's own record it returns what the engine holds. Elements are under their user keys.
impl Reader for WriteBuffer<'_> {
    fn get(&self, engine_key: &[u8]) -> Result<Option<Bytes>> {
        match EngineKey::parse(engine_key) {
            Some((_, EngineKey::Data(key))) => match self.keys.get(key) {
                Some(BufferedKey { without_value: false, current, .. }) => {
                    Ok(current.as_ref().map(Record::encode))
                }
                None if self.flushed => Ok(None),
                _ => Ok(self.reader.get(engine_key)?.map(without_namespace)),
            },
            Some((_, EngineKey::Removal(bucket))) => self
                .ledger
                .removal(bucket)
                .map_or_else(|| self.reader.get(engine_key), |row| Ok(Some(row))),
            Some((_, EngineKey::Element(key, element))) => {
                self.with_elements(key, |elements| elements.get(element))
            }
            _ => self.reader.get(engine_key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.scan_in(Direction::Ascending, from, to, visit)
    }

    fn scan_back(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<()> {
        self.scan_in(Direction::Descending, from, to, visit)
    }
}

fn without_namespace(row: Bytes) -> Bytes {
    let placed = Record::parse(&row).filter(|record| record.namespace.is_some());
    placed.map_or(row, |record| record.without_namespace().encode())
}
