//! Replays the corpus of the formats' fuzz target (`tests/fuzz/`) on the stable compiler.

#[path = "../../../tests/fuzz/remote_formats.rs"]
mod remote_formats;

/// The inputs that are named after a version also pin that version's layout.
#[test]
fn corpus_and_its_single_byte_changes_pass() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fuzz/corpus/remote_formats");
    for name in ["version-1-manifest", "version-1-object"] {
        assert!(remote_formats::decode(&std::fs::read(format!("{dir}/{name}")).unwrap()), "{name}");
    }
    for entry in std::fs::read_dir(dir).unwrap() {
        let input = std::fs::read(entry.unwrap().path()).unwrap();
        for (at, byte) in input.iter().enumerate() {
            remote_formats::decode(&input[..=at]);
            for value in [0, 0x7f, 0xff, byte.wrapping_add(1), byte.wrapping_sub(1)] {
                let mut changed = input.clone();
                changed[at] = value;
                remote_formats::decode(&changed);
            }
        }
    }
}
