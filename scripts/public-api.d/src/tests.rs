//! Changes a toy crate, and checks the verdicts on real rustdoc output.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use super::*;

/// The released source, today's source, and a part of the expected report.
#[rustfmt::skip]
const BREAKING: &[[&str; 3]] = &[
    ["pub fn f() {}", "", "::f()"],
    ["pub fn f(_: u8) {}", "pub fn f(_: u16) {}", "::f(u8)"],
    ["pub const fn f() {}", "pub fn f() {}", "const fn"],
    ["pub struct S { pub a: u8 }", "pub struct S { pub a: u8, pub b: u8 }", "requires b"],
    ["pub struct S { pub a: u8 }", "pub struct S { pub a: u8, b: u8 }", "private field"],
    ["pub struct S { pub a: u8 }", "pub struct S {}", "S::a: u8"],
    ["pub struct S {}", "pub struct S { #[doc(hidden)] pub a: u8 }", "requires a"],
    ["pub struct S {}", "#[non_exhaustive] pub struct S {}", "non-exhaustive"],
    ["pub struct S;", "pub struct S {}", "exhaustive"],
    ["pub struct S(pub u8);", "pub struct S(pub u8, u8);", "S(_)"],
    ["pub enum E { A }", "pub enum E { A, B }", "requires B"],
    ["pub enum E { A }", "pub enum E { A, #[doc(hidden)] B }", "requires B"],
    ["pub enum E { A }", "#[non_exhaustive] pub enum E { A }", "non-exhaustive"],
    ["pub enum E { A }", "pub enum E { A { a: u8 } }", "E::A"],
    ["pub enum E { A = 1 }", "pub enum E { A = 2 }", "A = 1"],
    ["#[non_exhaustive] pub enum E { A {} }", "#[non_exhaustive] pub enum E { A { a: u8 } }", "requires a"],
    ["pub trait T {}", "pub trait T { fn f(&self); }", "requires f"],
    ["pub trait T {}", "pub trait T { #[doc(hidden)] fn f(&self); }", "requires f"],
    ["pub trait T {}", "pub trait T { type A; const B: u8; }", "requires A, B"],
    ["pub trait T { fn f() {} }", "pub trait T { fn f(); }", "requires f"],
    ["pub trait T {}", "pub trait T: Send {}", "pub trait"],
    ["pub trait T {}", "pub trait T { fn f<A>(&self) {} }", "dyn "],
    ["pub trait T {} impl<A> T for A {}", "pub trait T {}", "T for A"],
    ["#[derive(Clone, Copy)] pub struct S;", "#[derive(Clone)] pub struct S;", "Copy for"],
    ["pub struct S(u8);", "pub struct S(std::rc::Rc<u8>);", "Send for"],
    ["pub struct S<A>(A); impl<A> S<A> { pub fn f() {} }", "pub struct S<A>(A); impl<A: Ord> S<A> { pub fn f() {} }", "impl<A>"],
    ["pub struct A; pub use A as B;", "pub struct A;", "::B"],
    ["pub struct A; pub type B = A;", "pub struct A; pub struct B;", "pub type"],
    ["pub enum A { V }", "pub enum B { V } pub type A = B;", "re-export it"],
    ["pub struct A(pub u8);", "pub struct B(pub u8); pub type A = B;", "re-export it"],
];

/// The released source, and today's.
#[rustfmt::skip]
const COMPATIBLE: &[[&str; 2]] = &[
    ["pub fn f(a: u8) {}", "pub const fn f(b: u8) {} pub fn g() {}"],
    ["pub fn f() {}", "#[doc(hidden)] pub fn f() {}"],
    ["#[doc(hidden)] pub fn f() {}", ""],
    ["pub struct S { pub a: u8, b: u8 }", "pub struct S { pub a: u8, pub c: u8 }"],
    ["pub struct S { pub a: u8, pub b: u8 }", "pub struct S { pub b: u8, pub a: u8 }"],
    ["pub struct S(u8);", "#[non_exhaustive] pub struct S { a: u8 }"],
    ["pub struct S(std::rc::Rc<u8>);", "pub struct S(u8);"],
    ["#[non_exhaustive] pub struct S {}", "#[non_exhaustive] pub struct S { pub a: u8 }"],
    ["#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }"],
    ["pub enum E { #[non_exhaustive] A {} }", "pub enum E { #[non_exhaustive] A { a: u8 } }"],
    ["pub trait T { fn f(&self); }", "pub trait T { fn f(&self) {} fn g(&self) {} }"],
    ["#[derive(Clone)] pub struct S;", "pub struct S; impl Clone for S { fn clone(&self) -> Self { S } }"],
    ["pub struct A<T> { pub a: T } pub fn f(_: A<u8>) {}", "pub struct B<T> { pub a: T } pub type A<T> = B<T>; pub fn f(_: B<u8>) {}"],
    ["pub enum A { V }", "pub enum B { V } pub use B as A;"],
    ["pub struct A; pub type B = A;", "pub struct A; pub use A as B;"],
];

/// Documents the crate `toy` and its internal dependency `inner`, with more `flags` for rustdoc.
fn document(toy: &str, inner: &str, flags: &str) -> Api {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let name =
        format!("public-api-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
    let directory = std::env::temp_dir().join(name);
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("toy.rs"), toy).unwrap();
    fs::write(directory.join("inner.rs"), inner).unwrap();
    let run = |program: &str, arguments: &str| {
        let mut command = Command::new(program);
        command.current_dir(&directory).env("RUSTC_BOOTSTRAP", "1");
        command.args(["--edition=2024", "--crate-type=lib", "-Awarnings"]);
        assert!(command.args(arguments.split_whitespace()).status().unwrap().success());
    };
    let json = format!("-Zunstable-options --output-format=json -o . {flags}");
    run("rustc", "inner.rs --emit=metadata");
    run("rustdoc", &format!("inner.rs {json}"));
    run("rustdoc", &format!("toy.rs {json} --extern inner=libinner.rmeta"));
    let api = Api::read(&[directory.join("toy.json")], &[directory.join("inner.json")]).unwrap();
    fs::remove_dir_all(directory).unwrap();
    api
}

fn check(released: &str, toy: &str, inner: &str) -> Vec<String> {
    let record = format_record(&document(released, "", "").facts);
    problems(document(toy, inner, "--document-hidden-items"), &record, "")
}

/// Puts one column of each case into a module, so that one run of rustdoc covers all cases.
fn modules<const N: usize>(cases: &[[&str; N]], column: usize) -> String {
    let cases = cases.iter().enumerate();
    cases.map(|(n, case)| format!("pub mod case{n} {{ {} }}\n", case[column])).collect()
}

/// Checks the cases with today's source in the public crate, and again behind a facade.
fn check_cases<const N: usize>(cases: &[[&str; N]]) -> [Vec<String>; 2] {
    let (released, today) = (modules(cases, 0), modules(cases, 1));
    [check(&released, &today, ""), check(&released, "pub use inner::*;", &today)]
}

#[test]
fn breaking_changes_are_reported() {
    for problems in check_cases(BREAKING) {
        for (n, case) in BREAKING.iter().enumerate() {
            let module = format!("toy::case{n}::");
            let found: Vec<_> = problems.iter().filter(|text| text.contains(&module)).collect();
            assert!(found.iter().any(|text| text.contains(case[2])), "{case:?}: {found:?}");
        }
    }
}

#[test]
fn compatible_changes_pass() {
    assert_eq!(check_cases(COMPATIBLE).concat(), [""; 0]);
}

#[test]
fn facade_must_reexport_each_released_item() {
    let released = "pub struct A; impl A { pub fn f(&self, _: A) {} } pub fn forgotten() {}";
    let inner = format!("mod private {{ {released} }} pub use private::{{A, forgotten}};");
    let problems = check(released, "pub use inner::A;", &inner);
    assert_eq!(problems, ["pub fn toy::forgotten()\n    removed or changed"]);
}

#[test]
fn record_omits_hidden_and_internal_items() {
    let inner = "pub struct A; impl A { pub fn f() {} #[doc(hidden)] pub fn g() {} } pub fn h() {}";
    let record = format_record(&document("pub use inner::A;", inner, "").facts);
    let functions: Vec<_> = record.lines().filter(|line| line.starts_with("pub fn")).collect();
    assert_eq!(functions, ["pub fn toy::A::f()"]);
}

#[test]
fn merged_record_keeps_the_facts_of_each_release_once() {
    let first = "pub fn toy::f()\npub fn toy::g()\nimpl Copy | Send for toy::S\n";
    let facts = parse_record("pub fn toy::g()\npub fn toy::h()\nimpl Send | Sync for toy::S\n");
    assert_eq!(
        merge(first, Api { facts, ..Api::default() }),
        "pub fn toy::f()\npub fn toy::g()\npub fn toy::h()\nimpl Copy | Send | Sync for toy::S\n"
    );
}

#[test]
fn empty_record_and_unused_exceptions_are_problems() {
    assert_eq!(problems(Api::default(), "", ""), ["the record is empty"]);
    let accepted = "// A reason.\npub fn toy::f()\n\npub fn toy::g()";
    assert_eq!(
        problems(Api::default(), "pub fn toy::f()", accepted),
        ["accepted, but not a change: pub fn toy::g()"]
    );
}
