//! Fuzz target for the hard-state journal: two arbitrary files, with valid and invalid checksums.

use std::path::Path;
use std::sync::Arc;

use super::{
    FILE_NAMES, HEADER_BYTES, HardState, HardStateJournal, RecordKind, encode_header, encode_record,
};
use crate::disk::{Disk, SimDisk};
use crate::fuzzing::Input;

/// Checks that opening either fails, or yields a journal that accepts a write and returns the same
/// states when reopened.
pub fn hard_state(data: &[u8]) {
    let mut input = Input::new(data);
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
    let dir = Path::new("node");
    disk.create_dir_all(dir).expect("a directory");
    for name in FILE_NAMES {
        let bytes = file(&mut input);
        let file = disk.create(&dir.join(name), 0).expect("a file");
        file.write_at(0, &[&bytes]).expect("a write");
    }
    let Ok((mut journal, mut states)) = HardStateJournal::open(Arc::clone(&disk), dir) else {
        return;
    };
    let put = HardState { term: 9, vote: 1, commit: 4 };
    journal.put(&[(3, put)]).expect("a put");
    states.insert(3, put);
    drop(journal);
    let (_, again) = HardStateJournal::open(disk, dir).expect("reopening succeeds");
    assert_eq!(again, states);
}

fn file(input: &mut Input<'_>) -> Vec<u8> {
    let layout = input.byte();
    let generation = input.number();
    let mut bytes = match layout & 3 {
        0 => return input.bytes(usize::from(layout)).to_vec(),
        1 => vec![0; 24],
        _ => encode_header(generation).to_vec(),
    };
    debug_assert_eq!(bytes.len() as u64, HEADER_BYTES);
    let mut sequence = input.number();
    // An interrupted compaction leaves a blank header and at most the snapshot.
    let records = if layout & 3 == 1 { (layout >> 4).min(1) } else { layout >> 4 };
    for at in 0..records {
        let flags = input.byte();
        let kind = match flags & 7 {
            0 => RecordKind::Snapshot,
            1 => RecordKind::Remove,
            _ if at == 0 => RecordKind::Snapshot,
            _ => RecordKind::Put,
        };
        let states: Vec<(u64, HardState)> = (0..flags >> 6)
            .map(|_| {
                let (group, term, vote) = (input.number(), input.number(), input.number());
                (group, HardState { term, vote, commit: input.number() })
            })
            .collect();
        let durable = if flags & 8 == 0 { 0 } else { input.number() };
        let mut record = encode_record(kind, &states, generation, sequence, durable);
        if flags & 48 == 48 {
            let byte = usize::from(input.byte()) % record.len();
            record[byte] ^= input.byte();
        }
        bytes.extend_from_slice(&record);
        sequence = if flags & 48 == 32 { input.number() } else { sequence.wrapping_add(1) };
    }
    bytes
}
