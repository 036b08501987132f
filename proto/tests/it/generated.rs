//! Checks that the generated code is up to date with the `.proto` files.

use std::path::Path;

#[test]
fn generated_code_is_up_to_date() {
    let proto = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut files = Vec::new();
    for line in include_str!("../../src/generated/checksums.txt").lines() {
        let (checksum, name) = line.split_once(' ').expect("a checksum and a name");
        let contents = std::fs::read(proto.join(name)).unwrap_or_default();
        let now = format!("{:08x}", crc32c::crc32c(&contents));
        assert_eq!(
            now, checksum,
            "{name} has changed: cargo run --manifest-path proto/generate/Cargo.toml"
        );
        files.push(name);
    }
    for package in ["v1", "internal/v1", "pubsub/v1"] {
        let package = format!("protos/highwater/{package}");
        for entry in proto.join(&package).read_dir().expect("the package is a directory") {
            let name = entry.expect("the directory is readable").file_name();
            let name = format!("{package}/{}", name.to_string_lossy());
            assert!(files.contains(&name.as_str()), "{name} is new: run proto/generate");
        }
    }
}
