//! Replays the corpus of the batch codec's fuzz target (`tests/fuzz/`) on the stable compiler.

#[path = "../../../tests/fuzz/batch.rs"]
mod batch;

#[test]
fn batch_decode_corpus_passes() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fuzz/corpus/batch_decode");
    let mut inputs = 0;
    for entry in std::fs::read_dir(dir).expect("the corpus directory exists") {
        let path = entry.expect("the corpus can be read").path();
        // Print the path first, so that a panic identifies its input.
        println!("{}", path.display());
        batch::decode(&std::fs::read(path).expect("an input"));
        inputs += 1;
    }
    assert!(inputs > 0, "{dir} is empty");
    batch::decode(&[]);
}
