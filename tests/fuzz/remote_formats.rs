//! The properties of tiered storage's manifests and objects, for any input.

use bytes::Bytes;
use highwater_remote::format::{ListedObject, Manifest, Object, ObjectBuilder, ObjectIndex};

/// Decodes `data` as a manifest and as an object, with their checksums corrected. Returns whether
/// either was valid.
///
/// For an object, the first four bytes stand for its entry in the manifest: its first offset, its
/// number of offsets, and the position of its index.
pub(crate) fn decode(data: &[u8]) -> bool {
    manifest(data).is_some() | object(data).is_some()
}

fn manifest(data: &[u8]) -> Option<()> {
    let checksum = crc32fast::hash(data).to_be_bytes();
    let manifest = Manifest::decode(&[data, &checksum[..]].concat()).ok()?;
    let encoded = manifest.encode().expect("a decoded manifest is valid");
    assert_eq!(Manifest::decode(&encoded).as_ref(), Ok(&manifest));
    for object in &manifest.objects {
        assert_eq!(manifest.objects_from(object.end_offset - 1).first(), Some(object));
        assert!(object.bytes <= manifest.bytes());
    }
    Some(())
}

fn object(data: &[u8]) -> Option<()> {
    let (&[base_offset, offsets, high, low], bytes) = data.split_first_chunk::<4>()?;
    let batch_bytes = u16::from_be_bytes([high, low]);
    let listed = ListedObject {
        base_offset: base_offset.into(),
        end_offset: u64::from(base_offset) + u64::from(offsets),
        bytes: bytes.len() as u64,
        batch_bytes: batch_bytes.into(),
        index_checksum: crc32fast::hash(bytes.get(usize::from(batch_bytes)..)?),
        ..ListedObject::default()
    };
    let index = &bytes[usize::from(batch_bytes)..];
    let index = ObjectIndex::decode(&listed, index).ok()?;
    let (bytes, mut builder) = (Bytes::copy_from_slice(bytes), ObjectBuilder::default());
    let mut batches = Vec::new();
    for block in &index.blocks {
        batches.extend(block.batches(block.slice(&bytes, 0).expect("a block is in range")).ok()?);
    }
    for batch in &batches {
        let epoch = index.epoch_at(batch.offsets().start);
        assert_eq!(builder.push(&batch.bytes, epoch, 0), Ok(true));
    }
    index.aborted.iter().for_each(|aborted| builder.add_aborted(*aborted));
    let (rebuilt, bytes) = builder.finish(listed.name)?;
    assert_eq!((rebuilt.base_offset, rebuilt.end_offset), (listed.base_offset, listed.end_offset));
    let object = Object::decode(&rebuilt, &bytes).expect("a built object is valid");
    assert_eq!(object.batches, batches);
    assert!(object.into_committed().iter().all(|batch| !batch.header.is_control()));
    Some(())
}
