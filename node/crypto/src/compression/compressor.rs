//! Compresses frames, and estimates whether that is worth trying.

use std::fmt;

/// The probe samples this many evenly spaced slices of a frame.
const SLICES: usize = 4;

/// Whether a sample of at most 32 KiB shrinks by 3 %. Cheap enough for an async thread.
pub fn may_shrink(content: &[u8]) -> bool {
    let slice_len = (content.len() / 32).clamp(512, 8 << 10);
    let mut sample = Vec::with_capacity(SLICES * slice_len);
    for section in content.chunks(content.len().div_ceil(SLICES).max(1)) {
        sample.extend_from_slice(&section[..section.len().min(slice_len)]);
    }
    zstd::bulk::compress(&sample, 1).is_ok_and(|compressed| compressed.len() * 100 <= sample.len() * 97)
}

/// Compresses the frames of one body.
pub struct Compressor {
    level: i32,
    context: Option<zstd::bulk::Compressor<'static>>,
}

impl Compressor {
    /// A compressor at a zstd level. It allocates nothing before its first frame.
    pub const fn new(level: i32) -> Self {
        Self { level, context: None }
    }

    /// The memory for a frame of `content_len` client bytes: input, output and zstd's tables.
    pub const fn memory_for(&self, content_len: u64) -> u64 {
        let factor = if self.level <= 3 { 8 } else { 32 };
        factor * content_len + (256 << 10)
    }

    /// The zstd frame for `content`. `None` if it saves under 10 % or zstd fails: the content is then its own frame.
    pub fn compress(&mut self, content: &[u8]) -> Option<Vec<u8>> {
        if self.context.is_none() {
            self.context = zstd::bulk::Compressor::new(self.level).ok();
        }
        let mut frame = self.context.as_mut()?.compress(content).ok()?;
        frame.shrink_to_fit();
        (frame.len() * 10 <= content.len() * 9).then_some(frame)
    }
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compressor")
            .field("level", &self.level)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunk::xxh3_128;
    use crate::compression::FRAME_LEN;

    fn noise(len: usize) -> Vec<u8> {
        (0..u32::MAX)
            .flat_map(|block| xxh3_128(&[&block.to_be_bytes()]))
            .take(len)
            .collect()
    }

    #[test]
    fn noise_is_not_compressed() {
        for len in [0, 1, 5000, FRAME_LEN as usize] {
            assert!(!may_shrink(&noise(len)), "{len}");
            assert_eq!(Compressor::new(3).compress(&noise(len)), None, "{len}");
        }
    }

    #[test]
    fn a_frame_must_save_a_tenth() {
        for (random, shrinks) in [(8500, true), (9500, false)] {
            let mut content = noise(random);
            content.resize(10_000, 0);
            assert_eq!(Compressor::new(3).compress(&content).is_some(), shrinks);
        }
    }

    #[test]
    fn logs_shrink_almost_as_in_one_frame() {
        let mut logs = Vec::new();
        for (time, random) in noise(160_000).chunks(8).enumerate() {
            let id = hex::encode(random);
            let user = random[0];
            let line = format!(r#"{{"time":{time},"level":"info","path":"/users/{user}","id":"{id}"}}"#);
            logs.extend_from_slice(line.as_bytes());
        }
        let mut compressor = Compressor::new(3);
        let mut framed = 0;
        for content in logs.chunks(FRAME_LEN as usize) {
            assert!(may_shrink(content));
            framed += compressor.compress(content).unwrap().len();
        }
        let whole = zstd::bulk::compress(&logs, 3).unwrap().len();
        assert!(framed * 100 <= whole * 115, "{framed} against {whole}");
    }
}
