//! SHA-256 for large inputs, using the state of `sha2` and the speed of AWS-LC.
//!
//! `sha2` can serialize its state, which an upload needs between requests, but it is slow on CPUs
//! without SHA instructions. AWS-LC is fast on all CPUs and is already linked for TLS, but its safe
//! API cannot save the state. This crate is not a separate hasher: `sha2` still initializes,
//! finalizes and serializes the state. Remove the crate once `sha2` is fast on those CPUs.
//!
//! It contains one unsafe call into C. The only other one is in `node/malloc`.

use aws_lc_sys::SHA256_TransformBlocks;
use sha2::digest::common::hazmat::SerializableState;
use sha2::{Digest, Sha256};

const BLOCK_BYTES: usize = 64;

/// Below this input size, converting the state to and from AWS-LC costs more than it saves.
const ACCELERATED_BYTES_MIN: usize = 1024;

/// Hashes `content`, with the same result as [`Digest::update`].
pub fn update(hasher: &mut Sha256, content: &[u8]) {
    if content.len() < ACCELERATED_BYTES_MIN {
        return hasher.update(content);
    }
    // The serialized state of `sha2` consists of eight words, the number of processed blocks, the
    // length of the partial block, and that block. All numbers are little-endian.
    let buffered = usize::from(hasher.serialize()[40]);
    let (head, rest) = content.split_at((BLOCK_BYTES - buffered) % BLOCK_BYTES);
    hasher.update(head);
    let (blocks, tail) = rest.as_chunks::<BLOCK_BYTES>();

    let mut saved = hasher.serialize();
    let (words, _) = saved[..32].as_chunks_mut::<4>();
    let mut state = [0; 8];
    for (number, word) in state.iter_mut().zip(words.iter()) {
        *number = u32::from_le_bytes(*word);
    }
    compress(&mut state, blocks);
    for (number, word) in state.iter().zip(words) {
        *word = number.to_le_bytes();
    }
    let (counts, _) = saved[32..40].as_chunks_mut::<8>();
    for count in counts {
        *count = (u64::from_le_bytes(*count) + blocks.len() as u64).to_le_bytes();
    }
    match Sha256::deserialize(&saved) {
        Ok(advanced) => *hasher = advanced,
        // Deserialization fails only if the partial block is too long, and there is none here.
        Err(_) => hasher.update(blocks.as_flattened()),
    }
    hasher.update(tail);
}

/// Runs the compression function over whole blocks, updating the eight-word state.
#[allow(
    unsafe_code,
    reason = "AWS-LC has no safe interface that takes a saved state"
)]
fn compress(state: &mut [u32; 8], blocks: &[[u8; BLOCK_BYTES]]) {
    // SAFETY: The function reads `blocks.len()` blocks of 64 bytes, reads and writes eight words of
    // state, and retains neither pointer.
    unsafe {
        SHA256_TransformBlocks(state.as_mut_ptr(), blocks.as_ptr().cast(), blocks.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers every offset within a block, and the lengths around which the code path changes.
    #[test]
    fn matches_sha2_at_every_offset_and_length() {
        let content: Vec<u8> = (0..8192u32).map(|n| (n * n / 7 % 251) as u8).collect();
        for buffered in 0..=2 * BLOCK_BYTES {
            for length in [
                0,
                1,
                ACCELERATED_BYTES_MIN - 1,
                ACCELERATED_BYTES_MIN,
                ACCELERATED_BYTES_MIN + 1,
                4095,
                8000,
            ] {
                let (first, second) = content[..buffered + length].split_at(buffered);
                let mut hasher = Sha256::new();
                hasher.update(first);
                update(&mut hasher, second);
                let mut expected = Sha256::new();
                expected.update(first);
                expected.update(second);
                assert_eq!(
                    hasher.serialize(),
                    expected.serialize(),
                    "{buffered} and then {length} bytes"
                );
                assert_eq!(hasher.finalize(), expected.finalize());
            }
        }
    }

    /// The expected hash is independent of `sha2`: `yes a | tr -d '\n' | head -c 1000000 |
    /// sha256sum`.
    #[test]
    fn hashes_a_million_times_a() {
        let mut hasher = Sha256::new();
        for chunk in [b'a'; 1_000_000].chunks(77_777) {
            update(&mut hasher, chunk);
        }
        let hex: String = hasher
            .finalize()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        assert_eq!(
            hex,
            "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0"
        );
    }
}
