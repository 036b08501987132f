//! Checks that only `platform/` depends on a particular operating system. A cross-compiler cannot
//! find a path that exists only on Linux.

use crate::architecture::{File, assert_no_problems, before_tests, code, files, is_test_file};

const MARKERS: [&str; 5] = ["target_os", "os::linux", "\"/proc", "\"/sys/", "\"/dev/shm"];

fn system_specific_lines(file: &File) -> Vec<String> {
    if file.path.starts_with("platform/") || is_test_file(&file.path) {
        return Vec::new();
    }
    before_tests(&file.text)
        .filter(|(_, line)| MARKERS.iter().any(|marker| code(line).contains(marker)))
        .map(|(number, _)| format!("{}:{number}: move this to platform/", file.path))
        .collect()
}

#[test]
fn system_specific_code_is_confined_to_the_platform_crate() {
    assert_no_problems(files(&[".rs"]).iter().flat_map(system_specific_lines).collect());
}

#[test]
fn linux_path_in_another_crate_is_reported() {
    let file = File { path: "cli/src/a.rs".into(), text: "read(\"/proc/stat\");\n".into() };
    assert_eq!(system_specific_lines(&file), ["cli/src/a.rs:1: move this to platform/"]);
}
