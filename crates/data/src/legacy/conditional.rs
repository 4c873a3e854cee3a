//! Applies [`Write::IfUnchanged`]. Nodes no longer propose this write, but old logs contain it.

use bytes::Bytes;

use crate::apply::context::ApplyContext;
use crate::operation::Write;
use crate::reply::Reply;
use flin_storage::engine::Result;

impl ApplyContext<'_> {
    /// Applies `writes` as a batch if each key in `marks` still has the given version.
    pub fn apply_if_unchanged(
        &mut self,
        marks: Vec<(Bytes, u64)>,
        writes: Vec<Write>,
    ) -> Result<Reply> {
        // Check the role first, because reading a key's version removes the key if it has expired.
        if let Some(refusal) = self.state.role.refusal() {
            return Ok(refusal.into());
        }

        for (key, mark) in marks {
            if self.mark(&key)? != mark {
                return Ok(Reply::Nil);
            }
        }
        self.apply_batch(writes)
    }
}
