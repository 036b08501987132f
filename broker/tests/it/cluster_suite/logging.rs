//! Filtering of the broker's log output with `RUST_LOG`.

use highwater_testing::free_address;

use super::processes::Process;

async fn logged_with(directives: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let mut process = Process::prepare(dir.path().join("data"), &free_address(), &[]);
    process.variables.push(("RUST_LOG", directives.into()));
    process.run();
    process.ready().await;
    process.terminate();
    process.wait_exit().await;
    process.log_output()
}

#[tokio::test(flavor = "multi_thread")]
async fn span_and_field_directives_affect_only_matching_lines() {
    let logged = logged_with("info,[Connection]=off").await;
    assert!(logged.contains("stopped"), "{logged}");
    let logged = logged_with("off,[{file_system}]=info").await;
    assert!(logged.contains("opening the logs") && !logged.contains("stopped"), "{logged}");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_filter_is_reported() {
    let logged = logged_with("warn,raft=nope").await;
    assert!(logged.contains("ignoring RUST_LOG") && logged.contains("stopped"), "{logged}");
}
