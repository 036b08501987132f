//! Sets `HIGHWATER_COMMIT`, `HIGHWATER_BUILD` (version and commit) and `cfg(optimized)` for the
//! shipped programs.
//!
//! `cli/build.rs` and `bench/build.rs` are symbolic links to this file. `cargo package` replaces a
//! link with a copy.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=HIGHWATER_COMMIT");
    let commit = match env::var("HIGHWATER_COMMIT") {
        Ok(commit) if !commit.is_empty() => commit,
        // Otherwise every commit would rebuild the integration tests.
        _ if env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some() => "dev".to_owned(),
        _ => checked_out_commit().unwrap_or_else(|| "unknown".to_owned()),
    };
    println!("cargo::rustc-env=HIGHWATER_COMMIT={commit}");
    println!("cargo::rustc-env=HIGHWATER_BUILD={} ({commit})", env!("CARGO_PKG_VERSION"));
    println!("cargo::rustc-check-cfg=cfg(optimized)");
    if env::var("OPT_LEVEL").is_ok_and(|level| level != "0" && level != "1") {
        println!("cargo::rustc-cfg=optimized");
    }
}

fn checked_out_commit() -> Option<String> {
    for name in ["HEAD", "logs/HEAD"] {
        let path = rev_parse(&["--git-path", name])?;
        // Cargo would rerun the script in every build for a file that does not exist.
        if Path::new(&path).try_exists().unwrap_or(true) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    Some(rev_parse(&["HEAD"])?.chars().take(8).collect())
}

fn rev_parse(arguments: &[&str]) -> Option<String> {
    // Only the workspace's own repository counts, not one into which the sources were copied.
    let package = env::current_dir().ok()?;
    let workspace = package
        .ancestors()
        .find(|folder| folder.join("Cargo.lock").try_exists().unwrap_or(true))?;
    let mut git = Command::new("git");
    git.arg("--git-dir").arg(workspace.join(".git"));
    let output = git.arg("rev-parse").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
