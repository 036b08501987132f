//! Checks for import cycles between modules, so that each can be read and tested without its
//! callers.
//!
//! Imports between a module and its descendants are ignored, and `pub use` re-exports are followed
//! to their definitions.

use std::collections::{BTreeMap, BTreeSet};

use crate::architecture::{File, assert_no_problems, files};

/// The crates to check.
const CRATES: [&str; 9] = [
    "broker/core",
    "broker/features",
    "broker/service",
    "broker/grpc",
    "broker/kafka",
    "broker/web",
    "client",
    "storage",
    "bench",
];

/// The largest cycle allowed: a few small modules may form one unit.
const CYCLE_MAX: usize = 3;

/// The path of a module or item, relative to the crate root.
type Path = Vec<String>;

#[derive(Default)]
struct Module {
    imports: Vec<Path>,
    /// The module's re-exports, with their source paths.
    reexports: BTreeMap<String, Path>,
}

/// Expands a `use` tree into each imported path and its local name.
fn expand_use_tree(tree: &str, above: &[String], found: &mut Vec<(Path, String)>) {
    let (path, inner) = match tree.split_once('{') {
        Some((path, rest)) => (path, rest.strip_suffix('}')),
        None => (tree, None),
    };
    let (path, name) = path.split_once(" as ").unwrap_or((path, ""));
    let parts = path.split("::").map(str::trim).filter(|part| !["", "self"].contains(part));
    let mut full_path = above.to_vec();
    full_path.extend(parts.map(str::to_owned));
    let Some(inner) = inner else {
        let own = full_path.last().cloned().unwrap_or_default();
        let name = if name.is_empty() { own } else { name.to_owned() };
        return found.push((full_path, name));
    };
    let (mut depth, mut from) = (0, 0);
    for (at, letter) in inner.char_indices().chain([(inner.len(), ',')]) {
        match letter {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                let part = inner[from..at].trim();
                if !part.is_empty() {
                    expand_use_tree(part, &full_path, found);
                }
                from = at + 1;
            }
            _ => {}
        }
    }
}

/// Resolves a path used in `module` relative to the crate root. Returns `None` for other crates.
fn from_crate(module: &[String], path: Path, modules: &BTreeSet<Path>) -> Option<Path> {
    let ups = path.iter().take_while(|part| *part == "super").count();
    let below = [module, &path[..1]].concat();
    match path[0].as_str() {
        "crate" => Some(path[1..].to_vec()),
        "super" => Some([&module[..module.len().checked_sub(ups)?], &path[ups..]].concat()),
        _ => modules.contains(&below).then(|| [module, &path].concat()),
    }
}

fn module_of(path: &str) -> Path {
    let path = path.trim_end_matches(".rs").trim_end_matches("/mod");
    path.split('/').filter(|part| !["lib", "main"].contains(part)).map(str::to_owned).collect()
}

/// Parses a crate's modules. The paths in `sources` are relative to `src`.
fn modules(sources: &[(&str, &str)]) -> BTreeMap<Path, Module> {
    let known: BTreeSet<Path> = sources.iter().map(|(path, _)| module_of(path)).collect();
    let mut modules = BTreeMap::new();
    for (path, text) in sources {
        let (own, mut module) = (module_of(path), Module::default());
        let code = text.split("\n#[cfg(test)]\nmod tests").next().unwrap_or_default();
        let lines = code.lines().map(|line| line.split("//").next().unwrap_or_default());
        let code = lines.collect::<Vec<_>>().join(" ");
        for statement in code.split(';') {
            let Some(at) = statement.rfind(" use ").map(|at| at + 5) else { continue };
            let before = statement[..at - 5].trim_end();
            let is_reexport = before.ends_with("pub") || before.ends_with(')');
            let mut found = Vec::new();
            expand_use_tree(&statement[at..].replace("self::", ""), &[], &mut found);
            for (path, name) in found.into_iter().filter(|(path, _)| !path.is_empty()) {
                if let Some(path) = from_crate(&own, path, &known) {
                    // A re-export also counts as an import.
                    module.imports.push(path.clone());
                    if is_reexport {
                        module.reexports.insert(name, path);
                    }
                }
            }
        }
        modules.insert(own, module);
    }
    modules
}

/// Returns the module that defines `path`, following re-exports.
fn defining_module(path: &[String], modules: &BTreeMap<Path, Module>) -> Path {
    let mut path = path.to_vec();
    // Chains of re-exports are short.
    for _ in 0..9 {
        let deepest = (0..=path.len()).rev().find(|end| modules.contains_key(&path[..*end]));
        let end = deepest.unwrap_or_default();
        let next = path.get(end).and_then(|name| modules.get(&path[..end])?.reexports.get(name));
        match next {
            Some(next) => path = [&next[..], &path[end + 1..]].concat(),
            None => return path[..end].to_vec(),
        }
    }
    path
}

/// Reports each import cycle of more than `CYCLE_MAX` modules.
fn cycles(sources: &[(&str, &str)]) -> Vec<String> {
    let modules = modules(sources);
    let needs = |module: &Path| -> BTreeSet<Path> {
        let defining_modules =
            modules[module].imports.iter().map(|path| defining_module(path, &modules));
        defining_modules.filter(|to| !to.starts_with(module) && !module.starts_with(to)).collect()
    };
    let needs: BTreeMap<&Path, BTreeSet<Path>> =
        modules.keys().map(|module| (module, needs(module))).collect();
    let reached = |from: &Path| {
        let (mut reached, mut next) = (BTreeSet::new(), vec![from.clone()]);
        while let Some(module) = next.pop() {
            next.extend(needs[&module].iter().filter(|to| reached.insert((*to).clone())).cloned());
        }
        reached
    };
    let reached: BTreeMap<&Path, BTreeSet<Path>> =
        modules.keys().map(|module| (module, reached(module))).collect();
    let cycle = |module: &Path| -> BTreeSet<String> {
        let both = reached[module].iter().filter(|other| reached[other].contains(module));
        both.map(|other| other.join("::")).collect()
    };
    let cycles: BTreeSet<BTreeSet<String>> = modules.keys().map(cycle).collect();
    let too_large = cycles.iter().filter(|cycle| cycle.len() > CYCLE_MAX);
    too_large.map(|cycle| format!("import cycle: {cycle:?}")).collect()
}

fn sources<'a>(files: &'a [File], name: &str) -> Vec<(&'a str, &'a str)> {
    let directory = format!("{name}/src/");
    let crate_files =
        files.iter().filter_map(|file| Some((file.path.strip_prefix(&directory)?, file)));
    // Test-only code may import anything.
    let is_product =
        |path: &str| !["test", "simulation", "fuzzing"].iter().any(|word| path.contains(word));
    crate_files
        .filter(|(path, _)| is_product(path))
        .map(|(path, file)| (path, &*file.text))
        .collect()
}

#[test]
fn modules_import_in_one_direction() {
    let files = files(&[".rs"]);
    for name in CRATES {
        let sources = sources(&files, name);
        assert!(!sources.is_empty(), "{name} has no source files");
        assert_no_problems(cycles(&sources));
    }
}

#[test]
fn cycle_is_detected_through_reexports() {
    let cycle = [
        ("lib.rs", "//! A.\nmod a;\npub use b::{B, inner::C as D};\n"),
        ("a.rs", "//! A.\nuse crate::c::{C};\n"),
        ("b/mod.rs", "//! B.\nuse super::c::C;\nmod inner;\n"),
        ("b/inner.rs", "//! In B.\nuse super::B;\nuse std::fmt;\n"),
        ("c.rs", "//! C.\nuse crate::d::D;\n"),
        ("d.rs", "//! D.\n\nuse super::a::A;\n"),
    ];
    assert_eq!(cycles(&cycle).len(), 0, "the cycle of a, c and d is within the limit");
    let mut larger = cycle;
    larger[4].1 = "//! C.\nuse crate::{B, d::D};\n";
    let found = cycles(&larger);
    assert!(found.len() == 1 && found[0].contains(r#"{"a", "b", "c", "d"}"#), "{found:?}");
}
