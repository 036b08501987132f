//! Checks that the reusable crates have the manifest entries and files needed to publish them.

use std::process::Command;

use crate::architecture::root;

/// The members of the workspace that are never published.
const PRIVATE: [&str; 7] = [
    "bench",
    "broker/raft/messages",
    "tests/conventions",
    "tests/dev-features",
    "tests/dev-features/broker",
    "examples",
    "examples/shop",
];

fn manifest(name: &str) -> toml::Table {
    let path = root().join(name).join("Cargo.toml");
    std::fs::read_to_string(path).expect("a manifest").parse().expect("a manifest is TOML")
}

/// Returns the directories of the crates that other projects may depend on or install.
fn packages() -> Vec<String> {
    let workspace = manifest("");
    let members = workspace["workspace"]["members"].as_array().expect("a list of members");
    members
        .iter()
        .map(|member| member.as_str().expect("a path").to_owned())
        .filter(|member| !PRIVATE.contains(&member.as_str()))
        .collect()
}

/// `scripts/dist/check crates` also resolves and builds the packages, which needs the registry.
#[test]
fn every_crate_can_be_packaged() {
    let target = tempfile::tempdir().expect("a temporary directory");
    let output = Command::new(env!("CARGO"))
        .args(["package", "--workspace", "--allow-dirty", "--no-metadata"])
        .args(["--offline", "--exclude-lockfile", "--no-verify", "--target-dir"])
        .arg(target.path())
        .current_dir(root())
        .output()
        .expect("cargo can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// `cargo package` resolves a dependency within the workspace only if it may be published.
#[test]
fn only_private_crates_restrict_publishing() {
    for name in packages() {
        assert_eq!(manifest(&name)["package"].get("publish"), None, "{name}");
    }
    for name in PRIVATE {
        assert_eq!(manifest(name)["package"]["publish"].as_bool(), Some(false), "{name}");
    }
}

#[test]
fn internal_dev_dependencies_are_path_only() {
    for name in packages() {
        let manifest = manifest(&name);
        let tests = manifest.get("dev-dependencies").and_then(toml::Value::as_table);
        for (dependency, how) in tests.into_iter().flatten() {
            // A dev-dependency with a version must be published first, and some of them depend on
            // this package.
            let is_by_path = how.get("path").is_some() && how.get("version").is_none();
            assert!(is_by_path || !dependency.starts_with("highwater-"), "{name}: {dependency}");
        }
    }
}

#[test]
fn every_package_includes_its_licence_and_a_readme() {
    let licence = std::fs::read_to_string(root().join("LICENSE")).expect("a licence");
    for name in packages() {
        let packaged = std::fs::read_to_string(root().join(&name).join("LICENSE"));
        assert_eq!(packaged.ok().as_ref(), Some(&licence), "{name}");
        let package = &manifest(&name)["package"];
        assert_eq!(package["readme"]["workspace"].as_bool(), Some(true), "{name}");
    }
    let shared = &manifest("")["workspace"]["package"];
    assert!(root().join(shared["readme"].as_str().expect("a path")).metadata().unwrap().is_file());
    assert!(shared.get("repository").is_none(), "the project has no repository URL");
}
