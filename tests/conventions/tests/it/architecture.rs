//! Checks conventions that rustfmt and clippy cannot: dependencies between crates and layers, and
//! the contents of source files.
//!
//! Each rule has a test with an example that violates it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The maximum length of a source file, excluding its test module.
const FILE_LINES_MAX: usize = 800;

/// Files that may be longer, each with its reason. Keep this empty if you can.
const LONG_FILES: &[(&str, &str)] = &[];

/// The workspace crates that each crate may depend on. `client`, `cli` and the rest may use the
/// broker only in their tests.
const WORKSPACE_DEPENDENCIES: &[(&str, &[&str])] = &[
    // For other programs and for tests: no shipped program compiles its stubs.
    ("proto", &["wire"]),
    ("proto/wire", &[]),
    // A separate workspace, because it builds a protobuf compiler.
    ("proto/generate", &[]),
    ("platform", &[]),
    ("storage", &["platform"]),
    ("transport", &["platform"]),
    (
        "broker",
        &[
            "broker-grpc",
            "broker-kafka",
            "broker-web",
            "broker-service",
            "broker-features",
            "broker-core",
            "platform",
            "remote",
            "schemas",
            "storage",
            "transport",
            "wire",
        ],
    ),
    ("broker/grpc", BELOW_PROTOCOLS),
    ("broker/kafka", BELOW_PROTOCOLS),
    ("broker/web", BELOW_PROTOCOLS),
    (
        "broker/service",
        &[
            "broker-features",
            "broker-core",
            "filter",
            "platform",
            "remote",
            "schemas",
            "storage",
            "transport",
            "wire",
        ],
    ),
    ("broker/features", &["broker-core", "filter", "remote", "schemas", "storage", "wire"]),
    ("broker/core", &["filter", "platform", "remote", "schemas", "storage", "transport", "wire"]),
    ("broker/filter", &[]),
    ("broker/remote", &["transport", "wire"]),
    ("broker/schemas", &[]),
    // Replaces the third-party crate `raft-proto`.
    ("broker/raft/messages", &[]),
    // An empty package in a separate workspace (ADR 96).
    ("broker/raft/protobuf", &[]),
    ("client", &["derive", "transport", "wire"]),
    ("client/derive", &[]),
    // For users' tests: the only crate that depends on both the broker and the client.
    ("client/testing", &["broker", "client", "storage"]),
    ("cli/certificates", &[]),
    ("cli", &["certificates", "client", "filter", "platform", "remote", "schemas", "transport"]),
    ("tests/conventions", &[]),
    ("examples", &["certificates", "client"]),
    ("examples/shop", &["client"]),
    // The micro-benchmarks measure the codec and the log themselves.
    ("bench", &["client", "platform", "storage"]),
    // Their dependencies are optional, and only tests enable them.
    ("tests/dev-features", &[]),
    ("tests/dev-features/broker", &[]),
    // A separate workspace, because it needs a nightly compiler.
    ("tests/fuzz", &["remote", "schemas", "storage", "wire"]),
];

const BELOW_PROTOCOLS: &[&str] = &[
    "broker-service",
    "broker-features",
    "broker-core",
    "filter",
    "platform",
    "schemas",
    "transport",
    "wire",
];

/// Third-party crates that each workspace crate must not depend on.
const FORBIDDEN_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("storage", &["tonic", "prost", "raft", "tokio", "protobuf", "axum"]),
    ("broker/core", &["tonic", "axum"]),
    ("broker/service", &["tonic", "raft", "axum"]),
    ("broker/kafka", &["tonic", "raft", "axum"]),
    ("broker/web", &["tonic", "raft"]),
    ("broker/features", &["tonic", "raft", "axum"]),
    ("broker/schemas", &["tonic", "raft", "tokio", "axum"]),
    ("proto/wire", &["raft", "tokio", "protobuf", "axum"]),
    ("client", &["raft", "protobuf", "axum"]),
    ("cli", &["tonic", "prost", "raft", "protobuf"]),
    ("bench", &["tonic", "prost", "raft", "protobuf"]),
    ("examples/shop", &["tonic", "prost", "raft", "protobuf"]),
    ("examples", &["tonic", "prost", "raft", "protobuf"]),
];

/// A text file in the repository. `path` is relative to the root and uses slashes.
pub(crate) struct File {
    pub(crate) path: String,
    pub(crate) text: String,
}

/// The crates of the broker. Their top-level modules have distinct names.
pub(crate) const BROKER_CRATES: [&str; 7] = [
    "broker",
    "broker/grpc",
    "broker/kafka",
    "broker/web",
    "broker/service",
    "broker/features",
    "broker/core",
];

/// Returns the path of a source file of the broker, relative to its crate's `src`.
pub(crate) fn broker_path(file: &File) -> Option<&str> {
    let (folder, path) = file.path.split_once("/src/")?;
    BROKER_CRATES.contains(&folder).then_some(path)
}

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("this crate is two levels below the root")
        .to_owned()
}

/// Returns every file with one of these suffixes, skipping build output, generated code and hidden
/// directories.
pub(crate) fn files(suffixes: &[&str]) -> Vec<File> {
    let root = root();
    let mut found = Vec::new();
    let mut directories = vec![root.clone()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(&directory).expect("the repository can be read") {
            let path = entry.expect("the repository can be read").path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if path.metadata().expect("a readable path").is_dir() {
                let is_source = !["target", "generated", "node_modules"].contains(&name)
                    && path != root.join("data");
                if is_source && !name.starts_with('.') {
                    directories.push(path);
                }
            } else if suffixes.iter().any(|suffix| name.ends_with(suffix)) {
                let text = std::fs::read_to_string(&path).expect("source files are UTF-8");
                let path = path.strip_prefix(&root).expect("below the root");
                found.push(File { path: path.to_string_lossy().into_owned(), text });
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

/// Returns the numbered lines of a source file before its test module.
pub(crate) fn before_tests(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut lines = text.lines().enumerate().peekable();
    std::iter::from_fn(move || {
        let (number, line) = lines.next()?;
        let opens_tests = line == "#[cfg(test)]"
            && lines
                .peek()
                .is_some_and(|(_, next)| next.starts_with("mod ") || next.starts_with("#["));
        if opens_tests && !lines.peek().is_some_and(|(_, next)| next.ends_with(';')) {
            return None;
        }
        Some((number + 1, line))
    })
}

/// Returns a line without its comment.
pub(crate) fn code(line: &str) -> &str {
    line.split("//").next().unwrap_or_default()
}

/// Returns whether `line` contains `word` as a whole identifier.
fn has_word(line: &str, word: &str) -> bool {
    let part = |c: char| c.is_alphanumeric() || c == '_';
    line.match_indices(word).any(|(at, _)| {
        !line[..at].chars().next_back().is_some_and(part)
            && !line[at + word.len()..].chars().next().is_some_and(part)
    })
}

/// Returns whether the line refers to the crate `name`, in a path or a `use`.
fn names_crate(line: &str, name: &str) -> bool {
    let code = code(line);
    code.match_indices(&format!("{name}::")).any(|(at, _)| {
        let before = &code[..at];
        let part = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
        !before.chars().next_back().is_some_and(part)
    }) || code.trim() == format!("use {name};")
}

pub(crate) fn is_test_file(path: &str) -> bool {
    path.contains("/tests/") || path.ends_with("tests.rs") || path.contains("/benches/")
}

fn opening_comment(file: &File) -> Option<String> {
    (!file.text.starts_with("//!"))
        .then(|| format!("{}: must start with a //! comment that describes the module", file.path))
}

fn leftovers(file: &File) -> Vec<String> {
    // Split into pieces, so that this file does not violate its own rule.
    let words = [concat!("to", "do!"), concat!("db", "g!"), concat!("unimple", "mented!")];
    let mut problems = Vec::new();
    for (number, line) in file.text.lines().enumerate() {
        for word in words {
            let name = word.trim_end_matches('!');
            if code(line).contains(word) && has_word(code(line), name) {
                problems.push(format!("{}:{}: {word} left behind", file.path, number + 1));
            }
        }
    }
    problems
}

/// The files that may contain unsafe code: memory mapping, system calls, and the zero-copy gRPC
/// buffer (ADR 15).
const UNSAFE_FILES: [&str; 3] =
    ["storage/src/mapping.rs", "platform/src/unix/sys.rs", "transport/src/grpc.rs"];

fn unsafe_elsewhere(file: &File) -> Vec<String> {
    if UNSAFE_FILES.contains(&file.path.as_str()) {
        return Vec::new();
    }
    let word = concat!("un", "safe");
    let mut problems = Vec::new();
    for (number, line) in file.text.lines().enumerate() {
        let code = code(line);
        let opens = ["{", "fn", "impl", "trait", "extern"]
            .iter()
            .any(|next| code.contains(&format!("{word} {next}")) && has_word(code, word));
        if opens || code.contains(&format!("allow({word}_code")) {
            let at = number + 1;
            problems.push(format!("{}:{at}: {word} outside of {UNSAFE_FILES:?}", file.path));
        }
    }
    problems
}

fn too_long(file: &File) -> Option<String> {
    if is_test_file(&file.path) || LONG_FILES.iter().any(|(path, _)| *path == file.path) {
        return None;
    }
    let lines = before_tests(&file.text).count();
    (lines > FILE_LINES_MAX).then(|| {
        format!("{}: {lines} lines before its tests, {FILE_LINES_MAX} are allowed", file.path)
    })
}

/// Checks the rules within a layer, and which modules may use tonic, axum and the raft crate.
/// `broker_directories.rs` checks the order of layers.
fn broker_layers(file: &File) -> Vec<String> {
    let Some(path) = broker_path(file) else { return Vec::new() };
    let replica = path.starts_with("replica/");
    let metadata_group = path.starts_with("cluster/metadata");
    let mut problems = Vec::new();
    for (number, line) in before_tests(&file.text) {
        let mut forbid = |broken: bool, why: &str| {
            if broken {
                problems.push(format!("{}:{number}: {why}", file.path));
            }
        };
        let names = |name| names_crate(line, name);
        let within = |module: &str| code(line).contains(&format!("crate::{module}"));
        // The instruction benchmark is a client of the broker that it starts.
        let speaks_grpc = path.starts_with("rpc/") || path.starts_with("bin/instructions/");
        forbid(names("tonic") && !speaks_grpc, "only rpc/ may use tonic");
        let is_http = path == "http.rs" || path.starts_with("web/");
        forbid(names("axum") && !is_http, "only http.rs and web/ may use axum");
        let is_grpc = path.starts_with("rpc/") && !path.starts_with("rpc/peers/");
        let is_protocol = is_grpc || is_http || path.starts_with("kafka/");
        forbid(
            is_protocol && (within("cluster") || within("replica")),
            "protocols must go through service/",
        );
        let is_unescaped = is_http && has_word(code(line), "PreEscaped");
        forbid(is_unescaped, "use a template, which escapes user input");
        let raft = names("raft") || names("protobuf");
        forbid(
            raft && !replica && !metadata_group,
            "only replica/ and the metadata group may use raft",
        );
        let is_timeless = !(names("tokio") || within("env") || has_word(code(line), "Node"));
        forbid(
            path.starts_with("queues/machine") && !is_timeless,
            "the queues' state machine must not use a runtime, clock or node",
        );
        let engine = path.starts_with("groups/engine/");
        let outside = names("tokio") || within("env") || within("cluster") || within("replica");
        forbid(engine && outside, "the group engine must not use a runtime, clock or node");
    }
    problems
}

fn storage_imports(file: &File) -> Vec<String> {
    if !file.path.starts_with("storage/src/") {
        return Vec::new();
    }
    before_tests(&file.text)
        .filter(|(_, line)| ["tokio", "tonic", "raft"].iter().any(|name| names_crate(line, name)))
        .map(|(number, _)| {
            format!("{}:{number}: storage must not use tokio, tonic or raft", file.path)
        })
        .collect()
}

/// Returns a manifest's normal and build dependencies, except optional ones such as the drivers for
/// other brokers.
fn dependencies(manifest: &str) -> Vec<String> {
    let manifest: toml::Table = manifest.parse().expect("a manifest is TOML");
    ["dependencies", "build-dependencies"]
        .iter()
        .filter_map(|section| manifest.get(*section).and_then(toml::Value::as_table))
        .flatten()
        .filter(|(_, how)| how.get("optional").and_then(toml::Value::as_bool) != Some(true))
        .map(|(name, _)| name.clone())
        .collect()
}

fn crate_directions(name: &str, manifest: &str) -> Vec<String> {
    let table = |rows: &[(&str, &[&'static str])]| -> Option<Vec<&'static str>> {
        rows.iter().find(|(row, _)| *row == name).map(|(_, list)| list.to_vec())
    };
    let Some(allowed) = table(WORKSPACE_DEPENDENCIES) else {
        return vec![format!("{name}: unknown crate; add it to WORKSPACE_DEPENDENCIES")];
    };
    let foreign = table(FORBIDDEN_DEPENDENCIES).unwrap_or_default();
    let mut problems = Vec::new();
    for dependency in dependencies(manifest) {
        match dependency.strip_prefix("highwater-") {
            Some(ours) if !allowed.contains(&ours) => {
                problems.push(format!("{name} must not depend on {dependency}"));
            }
            None if foreign.contains(&dependency.as_str()) => {
                problems.push(format!("{name} must not depend on {dependency}"));
            }
            _ => {}
        }
    }
    problems
}

pub(crate) fn assert_no_problems(problems: Vec<String>) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}

#[test]
fn every_source_file_has_a_module_comment() {
    assert_no_problems(files(&[".rs"]).iter().filter_map(opening_comment).collect());
}

#[test]
fn no_placeholder_or_debug_macros_remain() {
    assert_no_problems(files(&[".rs"]).iter().flat_map(leftovers).collect());
}

#[test]
fn unsafe_code_is_confined_to_the_listed_files() {
    assert_no_problems(files(&[".rs"]).iter().flat_map(unsafe_elsewhere).collect());
}

#[test]
fn source_files_stay_within_the_line_limit() {
    let files = files(&[".rs"]);
    assert_no_problems(files.iter().filter_map(too_long).collect());
    for (path, _) in LONG_FILES {
        assert!(
            files.iter().any(|file| file.path == *path),
            "{path} is in LONG_FILES but does not exist"
        );
    }
}

#[test]
fn broker_layers_depend_only_on_lower_layers() {
    assert_no_problems(files(&[".rs"]).iter().flat_map(broker_layers).collect());
}

#[test]
fn storage_uses_no_runtime_or_network() {
    assert_no_problems(files(&[".rs"]).iter().flat_map(storage_imports).collect());
}

#[test]
fn crates_depend_in_one_direction() {
    let manifests: BTreeMap<String, String> = files(&["Cargo.toml"])
        .into_iter()
        .filter_map(|file| Some((file.path.strip_suffix("/Cargo.toml")?.to_owned(), file.text)))
        .collect();
    assert!(manifests.len() >= WORKSPACE_DEPENDENCIES.len(), "found only {:?}", manifests.keys());
    assert_no_problems(
        manifests.iter().flat_map(|(name, text)| crate_directions(name, text)).collect(),
    );
}

/// Each rule must be able to fail.
mod each_rule_detects_a_violation {
    use super::*;

    fn file(path: &str, text: &str) -> File {
        File { path: path.to_owned(), text: text.to_owned() }
    }

    #[test]
    fn file_without_a_module_comment() {
        assert!(opening_comment(&file("a.rs", "use std::fmt;\n")).is_some());
        assert!(opening_comment(&file("a.rs", "//! A.\n")).is_none());
    }

    #[test]
    fn leftover_placeholder_macro() {
        let text = concat!("fn a() {\n    to", "do!()\n}\n");
        assert_eq!(leftovers(&file("a.rs", text)).len(), 1);
        assert!(leftovers(&file("a.rs", "// nothing to do! here\n")).is_empty());
    }

    #[test]
    fn unsafe_block_outside_the_allowed_files() {
        let text = concat!("    un", "safe { read() }\n");
        assert_eq!(unsafe_elsewhere(&file("broker/src/a.rs", text)).len(), 1);
        assert!(unsafe_elsewhere(&file("storage/src/mapping.rs", text)).is_empty());
        let lint = concat!("#![deny(un", "safe_code)]\n");
        assert!(unsafe_elsewhere(&file("broker/src/a.rs", lint)).is_empty());
    }

    #[test]
    fn file_over_the_line_limit() {
        let body = "//! A.\n".repeat(FILE_LINES_MAX + 1);
        assert!(too_long(&file("a/src/a.rs", &body)).is_some());
        assert!(too_long(&file("a/src/a/tests.rs", &body)).is_none());
        let tests = format!("//! A.\n#[cfg(test)]\nmod tests {{\n{}}}\n", "\n".repeat(2000));
        assert!(too_long(&file("a/src/a.rs", &tests)).is_none());
    }

    #[test]
    fn layer_that_imports_a_higher_one() {
        let broken = [
            ("broker/core/src/cluster/node.rs", "use tonic::Status;"),
            ("broker/features/src/groups/engine/mod.rs", "use tokio::sync::mpsc;"),
            ("broker/features/src/groups/engine/mod.rs", "use crate::env::Clock;"),
            ("broker/grpc/src/rpc/mod.rs", "use raft::RawNode;"),
            ("broker/grpc/src/rpc/mod.rs", "let router = axum::Router::new();"),
            ("broker/grpc/src/rpc/subscribe.rs", "use crate::replica::PartitionHandle;"),
            ("broker/grpc/src/rpc/topics.rs", "use crate::cluster::Node;"),
            ("broker/service/src/service/fetch.rs", "use tonic::Status;"),
            ("broker/web/src/web/api.rs", "use crate::cluster::Node;"),
            ("broker/web/src/web/console/page.rs", "let name = PreEscaped(topic);"),
        ];
        for (path, text) in broken {
            assert_eq!(broker_layers(&file(path, text)).len(), 1, "{path}: {text}");
        }
        let fine = [
            ("broker/core/src/replica/core.rs", "use raft::RawNode;"),
            ("broker/core/src/cluster/metadata.rs", "use raft::prelude::Entry;"),
            ("broker/grpc/src/rpc/peers/dial.rs", "use crate::cluster::NodeId;"),
            ("broker/core/src/cluster/node.rs", "use highwater_wire::internal::raft::Message;"),
            ("broker/core/src/cluster/node.rs", "// tonic::Status would be wrong here"),
        ];
        for (path, text) in fine {
            assert!(broker_layers(&file(path, text)).is_empty(), "{path}: {text}");
        }
    }

    #[test]
    fn storage_that_imports_tokio() {
        assert_eq!(storage_imports(&file("storage/src/log.rs", "use tokio::fs;")).len(), 1);
        assert!(storage_imports(&file("storage/src/log.rs", "use std::fs;")).is_empty());
    }

    #[test]
    fn crate_with_a_forbidden_dependency() {
        let manifest = "[dependencies]\nhighwater-broker.workspace = true\n";
        assert_eq!(crate_directions("storage", manifest).len(), 1);
        assert_eq!(crate_directions("storage", "[dependencies]\ntokio = \"1\"\n").len(), 1);
        assert!(crate_directions("client", "[dependencies]\nhighwater-wire = \"1\"\n").is_empty());
        assert!(
            crate_directions("client", "[dev-dependencies]\nhighwater-broker = \"1\"\n").is_empty()
        );
        assert_eq!(crate_directions("utils", "").len(), 1);
    }
}
