//! Generates the messages in `proto/wire/src/generated/` and the stubs in `proto/src/generated/` from
//! `proto/protos/`. Run it with `cargo run --manifest-path proto/generate/Cargo.toml`.
//!
//! With `--check` it writes nothing, and fails if the committed files are out of date. It compiles
//! with protox, so protoc is not needed.

mod stubs;

use std::path::Path;
use std::process::ExitCode;

use prost::Message;

use crate::stubs::Stubs;

/// The header of each generated Rust file.
const HEADER: &str = "\
// Generated from `proto/protos/` by `proto/generate`: change those files, then run that program.
";

/// The directories of the packages, below `proto/protos/`.
const PACKAGES: [&str; 3] = ["highwater/v1", "highwater/internal/v1", "highwater/pubsub/v1"];

/// The package of the messages between nodes.
const INTERNAL_PACKAGE: &str = "highwater.internal.v1";

/// The directories of the generated files of `highwater-wire` and `highwater-proto`, below `proto/`.
const WIRE_CRATE: &str = "wire/src/generated";
const PROTO_CRATE: &str = "src/generated";

/// The package whose messages and enums may all gain fields and values.
const NON_EXHAUSTIVE_PACKAGE: &str = ".highwater.pubsub.v1";

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    let is_check = match std::env::args().nth(1).as_deref() {
        None => false,
        Some("--check") => true,
        Some(other) => {
            eprintln!("unknown option '{other}'; the only option is --check");
            return ExitCode::from(2);
        }
    };
    match run(is_check) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether the committed files are up to date after the run.
fn run(is_check: bool) -> Outcome<bool> {
    // Read at run time, so that a binary built in another checkout does not write there.
    let manifest_dir = std::env::var("CARGO_MANIFEST_DIR")?;
    let proto =
        Path::new(&manifest_dir).parent().ok_or("CARGO_MANIFEST_DIR must be proto/generate")?;
    let mut is_current = true;
    for (name, contents) in generate(&proto.join("protos"))? {
        let path = proto.join(&name);
        if std::fs::read(&path).is_ok_and(|existing| existing == contents) {
            continue;
        }
        if is_check {
            eprintln!("{} is out of date: run proto/generate", path.display());
            is_current = false;
        } else {
            std::fs::write(&path, contents)?;
            println!("wrote {}", path.display());
        }
    }
    Ok(is_current)
}

/// Returns the path below `proto/` and the contents of each generated file.
fn generate(protos: &Path) -> Outcome<Vec<(String, Vec<u8>)>> {
    let mut sources = Vec::new();
    for package in PACKAGES {
        for entry in std::fs::read_dir(protos.join(package))? {
            sources.push(format!("{package}/{}", entry?.file_name().to_string_lossy()));
        }
    }
    sources.retain(|source| source.ends_with(".proto"));
    sources.sort();
    let descriptors = protox::compile(&sources, [protos])?;
    // For gRPC reflection: only the public API and its imports.
    let mut public = descriptors.clone();
    public.file.retain(|file| file.package() != INTERNAL_PACKAGE);
    let mut files = vec![
        // The full protocol, which tests/it/wire.rs checks for compatibility between versions.
        (format!("{PROTO_CRATE}/descriptors.bin"), descriptors.encode_to_vec()),
        (format!("{WIRE_CRATE}/public_descriptors.bin"), public.encode_to_vec()),
    ];
    let out = std::env::temp_dir().join(format!("highwater-proto-{}", std::process::id()));
    std::fs::create_dir_all(&out)?;
    let stubs = Stubs::default();
    let mut config = prost_build::Config::new();
    config.bytes(["."]).btree_map(["."]).out_dir(&out).service_generator(Box::new(stubs.clone()));
    config.type_attribute(NON_EXHAUSTIVE_PACKAGE, "#[non_exhaustive]");
    // Few batches have these, and all of them are moved on the replication path.
    config.boxed(".highwater.internal.v1.PeerBatch.status");
    config.boxed(".highwater.internal.v1.PeerBatch.run");
    config.boxed(".highwater.internal.v1.PeerBatch.piece");
    config.compile_fds(descriptors)?;
    for directory in PACKAGES {
        let package = directory.replace('/', ".");
        let messages = std::fs::read_to_string(out.join(format!("{package}.rs")))?;
        for (folder, code) in [(WIRE_CRATE, messages), (PROTO_CRATE, stubs.take(&package))] {
            files
                .push((format!("{folder}/{package}.rs"), format!("{HEADER}\n{code}").into_bytes()));
        }
    }
    std::fs::remove_dir_all(&out)?;
    let checksums = checksums(protos, &sources, &files)?;
    files.push((format!("{PROTO_CRATE}/checksums.txt"), checksums.into_bytes()));
    Ok(files)
}

/// Returns a checksum line for each input and output file. `proto/tests/it/generated.rs` uses them
/// to detect stale code without running the generator.
fn checksums(
    protos: &Path,
    sources: &[String],
    generated: &[(String, Vec<u8>)],
) -> Outcome<String> {
    let mut lines = String::new();
    for source in sources {
        let contents = std::fs::read(protos.join(source))?;
        lines.push_str(&format!("{:08x} protos/{source}\n", crc32c::crc32c(&contents)));
    }
    for (name, contents) in generated {
        lines.push_str(&format!("{:08x} {name}\n", crc32c::crc32c(contents)));
    }
    Ok(lines)
}
