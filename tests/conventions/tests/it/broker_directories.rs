//! Checks that every directory of the broker is assigned to a layer, and imports only from the
//! directories allowed for it.

use std::collections::BTreeSet;

use crate::architecture::{
    File, assert_no_problems, before_tests, broker_path, code, files, is_test_file,
};

/// Each directory of the broker, and the other directories that it may import from. A file such
/// as `config.rs` belongs to the directory of the same name.
const DIRECTORIES: &[(&str, &str)] = &[
    // Programs, which see only the library's public interface.
    ("bin", ""),
    // Protocols. Only `rpc/peers` may use `cluster`, which `architecture.rs` checks.
    ("rpc", "service groups cluster access budget config error metrics net traces"),
    ("kafka", "service mirrors groups access config error net"),
    ("web", "service access budget config error findings metrics net"),
    // The layers below them, from the top down.
    (
        "service",
        "mirrors queues schedules schemas tiering transactions groups cluster replica access budget config error findings metrics net traces",
    ),
    ("mirrors", "cluster replica budget error findings metrics"),
    ("queues", "relay coordinator cluster replica time budget error metrics"),
    ("schedules", "relay coordinator cluster replica error metrics"),
    ("schemas", "coordinator cluster replica error metrics"),
    ("transactions", "groups coordinator cluster replica access error metrics"),
    ("groups", "coordinator cluster replica error metrics"),
    ("tiering", "cluster replica error metrics"),
    ("relay", "cluster replica error metrics"),
    ("coordinator", "cluster replica error"),
    ("cluster", "replica access budget error findings metrics time"),
    ("replica", "budget error findings metrics time"),
    // Shared by several layers.
    ("access", "error findings"),
    ("budget", "error metrics"),
    ("config", "cluster groups transactions error metrics net"),
    ("error", ""),
    ("findings", ""),
    ("metrics", "findings"),
    ("net", "access cluster config error findings metrics"),
    ("time", "metrics"),
    ("traces", "net"),
];

fn allowed_imports(directory: &str) -> Option<Vec<&'static str>> {
    let (_, allowed) = DIRECTORIES.iter().find(|(name, _)| *name == directory)?;
    Some(allowed.split_whitespace().collect())
}

fn violations(file: &File) -> Vec<String> {
    let Some(path) = broker_path(file) else { return Vec::new() };
    let directory = path.split(['/', '.']).next().unwrap_or_default();
    let allowed = match allowed_imports(directory) {
        Some(allowed) => allowed,
        None if path.contains('/') => {
            return vec![format!("{}: add {directory}/ to DIRECTORIES", file.path)];
        }
        None => return Vec::new(),
    };
    // Tests and simulations assemble parts of several layers.
    if is_test_file(path) || path.contains("/simulation") {
        return Vec::new();
    }
    let mut problems = Vec::new();
    for (number, line) in before_tests(&file.text) {
        for rest in code(line).split("crate::").skip(1) {
            let module = rest.split(|c: char| !c.is_alphanumeric() && c != '_').next();
            let other = module.filter(|name| *name != directory && allowed_imports(name).is_some());
            if let Some(other) = other.filter(|other| !allowed.contains(other)) {
                problems.push(format!("{}:{number}: {directory} must not use {other}", file.path));
            }
        }
    }
    problems
}

#[test]
fn every_directory_is_listed_and_has_only_allowed_imports() {
    let files = files(&[".rs"]);
    assert_no_problems(files.iter().flat_map(violations).collect());
    let existing: BTreeSet<&str> =
        files.iter().filter_map(|file| Some(broker_path(file)?.split_once('/')?.0)).collect();
    assert_eq!(existing, DIRECTORIES.iter().map(|(name, _)| *name).collect());
}

#[test]
fn unknown_directories_and_upward_imports_are_reported() {
    let count = |path: &str, text: &str| {
        violations(&File { path: format!("broker/service/src/{path}"), text: text.to_owned() })
            .len()
    };
    assert_eq!(count("unlisted/mod.rs", ""), 1);
    assert_eq!(count("net/tls.rs", "use crate::service::Service;"), 1);
    assert_eq!(count("metrics.rs", "use crate::web::Web;"), 1);
    assert_eq!(count("net/tls.rs", "use crate::config::Config;"), 0);
}
