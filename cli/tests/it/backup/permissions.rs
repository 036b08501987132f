//! Backups with authorization on.

use crate::cluster::Cluster;
use crate::{cli, stderr, stdout};

#[test]
fn backup_warns_or_fails_without_permissions_except_on_the_admin_socket() {
    let cluster = Cluster::start();
    let path = |name: &str| cluster.dir.path().join(name).to_str().unwrap().to_owned();
    let socket = format!("unix:{}", path("data/admin.sock"));
    let as_admin = |arguments: &[&str]| {
        let output = cli(cluster.dir.path(), &[&["--server", &socket], arguments].concat());
        assert!(output.status.success(), "{arguments:?}: {}", stderr(&output));
        output
    };
    cluster.run_ok(&["topic", "create", "orders"]);
    cluster.publish("orders", "a\nb\n");
    cluster.run_ok(&["consume", "orders", "-g", "billing", "-o", "start", "-n", "1"]);
    for (user, permission) in [
        ("ada", "admin cluster"),
        ("reader", "consume topic orders"),
        ("outsider", "consume topic other"),
        ("owner", "admin topic copy"),
    ] {
        as_admin(&["user", "add", user, "--may", permission]);
        std::fs::write(path(user), stdout(&as_admin(&["user", "key", "add", user]))).unwrap();
    }
    as_admin(&["auth", "on"]);
    let as_user = |user: &str, arguments: &[&str]| {
        cluster.cli(&[&["--api-key-file", &path(user)], arguments].concat())
    };

    let (whole, partial) = (path("whole"), path("partial"));
    assert_eq!(as_user("outsider", &["backup", "create", &partial]).status.code(), Some(4));
    let limited = as_user("reader", &["backup", "create", &partial, "--require-full=false"]);
    assert!(limited.status.success(), "{}", stderr(&limited));
    for warning in ["may lack topics", "may lack committed offsets"] {
        assert!(stderr(&limited).contains(warning), "{}", stderr(&limited));
    }
    let create = ["backup", "create", &whole];
    for complete in [as_user("ada", &create), as_admin(&create)] {
        assert!(complete.status.success() && !stderr(&complete).contains("may lack"));
    }

    let restore = ["backup", "restore", &whole, "--as", "copy"];
    let denied = as_user("owner", &restore);
    assert_eq!(denied.status.code(), Some(4), "{}", stderr(&denied));
    assert!(stderr(&denied).contains("consume group billing"), "{}", stderr(&denied));
    as_admin(&restore);
    assert!(stdout(&as_admin(&["group", "describe", "billing"])).contains("copy"));
}
