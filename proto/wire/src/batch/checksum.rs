//! Combines the CRC-32C checksums of two byte strings into that of their concatenation.
//!
//! A CRC is a polynomial remainder over GF(2). Each appended byte multiplies the preceding value by
//! x^8, so two checksums combine with one multiplication modulo the CRC's polynomial, as in zlib's
//! `crc32_combine`.

/// The CRC-32C polynomial in reversed bit order: the highest bit is x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// x^0.
const ONE: u32 = 1 << 31;
/// x^(2^k) modulo the polynomial.
const POWERS: [u32; 32] = {
    // x^1.
    let mut powers = [1 << 30; 32];
    let mut k = 1;
    while k < powers.len() {
        powers[k] = product(powers[k - 1], powers[k - 1]);
        k += 1;
    }
    powers
};

/// Multiplies two polynomials modulo [`POLYNOMIAL`].
const fn product(a: u32, mut b: u32) -> u32 {
    let (mut product, mut bit) = (0, ONE);
    while bit != 0 {
        if a & bit != 0 {
            product ^= b;
        }
        b = if b & 1 == 0 { b >> 1 } else { (b >> 1) ^ POLYNOMIAL };
        bit >>= 1;
    }
    product
}

/// Lookup tables that shift a checksum by 2^k zero bytes. The result is the XOR of
/// `SHIFTS[k][i][nibble i]` over the checksum's eight nibbles. Calling [`product`] for each bit of
/// a length would dominate the cost of appending a small batch.
static SHIFTS: [[[u32; 16]; 8]; 32] = {
    let mut shifts = [[[0; 16]; 8]; 32];
    let mut k = 0;
    while k < shifts.len() {
        let mut part = 0;
        while part < 8 {
            let mut value: u32 = 0;
            while value < 16 {
                // A byte multiplies by x^8 = x^(2^3). The powers repeat with period 2^32 - 1.
                let power = POWERS[(k + 3) % POWERS.len()];
                shifts[k][part][value as usize] = product(value << (4 * part), power);
                value += 1;
            }
            part += 1;
        }
        k += 1;
    }
    shifts
};

/// Returns the checksum of a concatenation, given the checksums of both parts and the length of the
/// second.
pub(super) fn combine(first: u32, second: u32, second_bytes: usize) -> u32 {
    let (mut shifted, mut left) = (first, second_bytes);
    while left != 0 {
        let parts = &SHIFTS[left.trailing_zeros() as usize % SHIFTS.len()];
        left &= left - 1;
        let part = |sum, (at, table): (usize, &[u32; 16])| {
            sum ^ table[(shifted >> (4 * at)) as usize & 15]
        };
        shifted = parts.iter().enumerate().fold(0, part);
    }
    shifted ^ second
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn combined_checksum_equals_that_of_the_concatenation(
            first in proptest::collection::vec(any::<u8>(), 0..100),
            second in proptest::collection::vec(any::<u8>(), 0..3_000),
        ) {
            let whole = [&first[..], &second[..]].concat();
            let combined = combine(crc32c::crc32c(&first), crc32c::crc32c(&second), second.len());
            prop_assert_eq!(combined, crc32c::crc32c(&whole));
        }
    }

    #[test]
    fn combine_handles_long_inputs() {
        for bytes in [0, 1, 2, 255, 1 << 20, (4 << 20) - 21, (8 << 20) + 1] {
            let second: Vec<u8> = (0..bytes).map(|at: usize| at.to_le_bytes()[0]).collect();
            let whole = [b"in front", &second[..]].concat();
            let combined = combine(crc32c::crc32c(b"in front"), crc32c::crc32c(&second), bytes);
            assert_eq!(combined, crc32c::crc32c(&whole), "{bytes}");
        }
    }
}
