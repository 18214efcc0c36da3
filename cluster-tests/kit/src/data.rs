//! Test data and a place for it. This crate is optimized, so large bodies are cheap to generate here.

use tempfile::TempDir;

const SHARED_MEMORY: &str = "/dev/shm";

/// Pseudo-random bytes, the same for the same seed.
pub fn random_bytes(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    (0..length)
        .map(|_| {
            // xorshift64: enough to tell any two places of a body apart.
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 24) as u8
        })
        .collect()
}

/// A temporary folder on tmpfs, where syncs cost nothing, or on disk if tmpfs is small, as in a container.
///
/// Not for tests of the directory backend, which skips preallocation and reads differently on tmpfs.
pub fn scratch_folder() -> TempDir {
    let folder = match rustix::fs::statvfs(SHARED_MEMORY) {
        Ok(memory) if memory.f_bavail * memory.f_frsize > 2 << 30 => tempfile::tempdir_in(SHARED_MEMORY),
        _ => tempfile::tempdir(),
    };
    folder.expect("a temporary folder")
}

/// The number of cases for a costly randomized test: an eighth in `make test`, and `full` otherwise.
///
/// List the test under `sampled` in `.ci/test-tiers.toml`, so that `make test-slow` runs all cases.
pub fn cases(full: u32) -> u32 {
    match std::env::var_os("SAMPLE_TEST_CASES") {
        Some(_) => full.div_ceil(8),
        None => full,
    }
}
