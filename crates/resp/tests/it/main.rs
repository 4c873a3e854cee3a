//! Property tests of the codec, which must hold for any input, however it is split.

mod codec;
