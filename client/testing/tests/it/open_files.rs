//! Tests can use brokers under the default limit of macOS, which is 256 open files.

use std::fs::File;
use std::process::Command;

const CHILD_VARIABLE: &str = "HIGHWATER_TEST_HAS_LOW_LIMIT";

#[tokio::test]
async fn starting_a_broker_raises_the_limit() {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        let open_many =
            || (0..300).map(|_| File::open("/dev/null")).collect::<Result<Vec<_>, _>>().map(drop);
        open_many().unwrap_err();
        let _broker = highwater_testing::Broker::start().await;
        open_many().unwrap();
        return;
    }
    // The limit is process-wide, so the test runs itself in a new process.
    let output = Command::new("sh")
        .args(["-c", r#"ulimit -Sn 256 && exec "$0" starting_a_broker_raises_the_limit"#])
        .arg(std::env::current_exe().unwrap())
        .env(CHILD_VARIABLE, "1")
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}
