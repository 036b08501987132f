//! `cluster health --wait` right after a node has died.

use crate::{cli, stdout};

#[test]
fn wait_fails_while_a_node_is_down_and_succeeds_when_it_returns() {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let cluster = runtime.block_on(highwater_testing::Cluster::start(3));
    runtime.block_on(cluster.create_topic("orders", 1));
    let servers = cluster.servers();
    let wait = |timeout| {
        let arguments = ["--server", &servers, "--timeout", timeout, "cluster", "health", "--wait"];
        cli(dir.path(), &arguments)
    };
    assert_eq!(stdout(&wait("60s")), "healthy\n");

    runtime.block_on(cluster.kill(2));
    std::thread::scope(|scope| {
        let long_wait = scope.spawn(|| wait("60s"));
        let short_wait = wait("3s");
        let printed = stdout(&short_wait);
        assert_eq!(short_wait.status.code(), Some(10), "{printed}");
        assert!(printed.contains("node 3") && !printed.contains("listen.advertise"), "{printed}");
        assert!(!long_wait.is_finished(), "the command gave up, or reported a healthy cluster");
        runtime.block_on(cluster.start_node(2));
        assert_eq!(stdout(&long_wait.join().expect("the command exits")), "healthy\n");
    });
    runtime.block_on(cluster.stop());
}
