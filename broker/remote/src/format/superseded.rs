//! The list of a partition's garbage that awaits deletion: the header, the fields of [`Superseded`]
//! in order, and a checksum of all that precedes it.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};

use super::codec::{check_header, get_list, put_header, put_list, verify};
use super::{FormatError, Name, require};

const MAGIC: u32 = u32::from_be_bytes(*b"HWTS");

/// Manifests and objects that were garbage at some time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Superseded {
    /// The Unix time, in milliseconds.
    pub time_ms: i64,
    /// The writer's number of hand-overs. Another owner may have used the garbage since.
    pub handovers: u64,
    /// Their names.
    pub names: BTreeSet<Name>,
}

impl Superseded {
    /// Returns the key in a partition's `directory`.
    pub fn key(directory: &str) -> String {
        format!("{directory}/superseded")
    }

    /// Encodes the list.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put_header(&mut out, MAGIC);
        out.put_i64(self.time_ms);
        out.put_u64(self.handovers);
        put_list(&mut out, self.names.iter(), |name, out| {
            out.put_u64(name.generation);
            out.put_u64(name.random);
        });
        out.put_u32(crc32fast::hash(&out));
        out.into()
    }

    /// Verifies and decodes a list.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let (mut body, checksum) = bytes.split_last_chunk().ok_or(FormatError::Checksum)?;
        verify(body, u32::from_be_bytes(*checksum))?;
        let input = &mut body;
        check_header(input, MAGIC)?;
        let (time_ms, handovers) = (input.try_get_i64()?, input.try_get_u64()?);
        let names = get_list(input, |input| {
            Ok(Name { generation: input.try_get_u64()?, random: input.try_get_u64()? })
        })?;
        require(input.is_empty(), "bytes follow the last field")?;
        Ok(Self { time_ms, handovers, names: names.into_iter().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_survives_encoding_and_damage_is_detected() {
        let names = [1, 2].map(|generation| Name { generation, random: 9 }).into();
        let list = Superseded { time_ms: 5, handovers: 1, names };
        let bytes = list.encode();
        assert_eq!(Superseded::decode(&bytes), Ok(list));
        for at in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1;
            assert!(Superseded::decode(&flipped).is_err());
            assert!(Superseded::decode(&bytes[..at]).is_err());
        }
        assert_eq!(Name::parse(&Superseded::key("c/t/0")), None, "a sweep would consider the key");
    }
}
