//! Text that clients choose is escaped in tables and errors, and unchanged in raw output.

use highwater_client::{Client, NewInstance, Record};

use crate::cluster::Cluster;
use crate::stderr;

const RAW: &str = "\u{1b}[35mred\nnext\u{9b}";
const ESCAPED: &str = r"\u001b[35mred\nnext\u009b";

#[track_caller]
fn assert_escaped(text: &str) {
    assert!(text.contains(ESCAPED), "{text:?}");
    assert!(!text.contains(['\u{1b}', '\u{9b}']), "{text:?}");
}

#[test]
fn control_characters_stay_text_except_in_raw_output() {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "orders"]);
    let _registration = cluster.runtime.block_on(async {
        let client = Client::connect(&cluster.server).await.unwrap();
        let producer = client.producer("orders").build();
        producer.send(Record::new(RAW).with_key(RAW)).await.unwrap().await.unwrap();
        // The registry rejects control characters, but not one that reverses the text after it.
        let instance = NewInstance::at("10.0.0.7:9000").attribute("note", "a\u{202e}b");
        client.registry().announce("pricing", instance).await.unwrap()
    });
    for format in ["table", "json"] {
        assert_escaped(&cluster.run_ok(&["consume", "orders", "-o", format]));
        for command in [&["service", "list"][..], &["service", "watch", "pricing", "-n", "1"]] {
            let text = cluster.run_ok(&[command, &["-o", format]].concat());
            assert!(text.contains(r"a\u202eb"), "{text:?}");
        }
    }
    assert_eq!(cluster.json(&["consume", "orders", "-o", "json"])["value"], RAW);
    assert_eq!(cluster.run_ok(&["consume", "orders"]), format!("{RAW}\n"));
    assert_eq!(cluster.run_ok(&["consume", "orders", "-f", "%k"]), RAW);

    assert_escaped(&stderr(&cluster.cli(&["topic", "describe", RAW])));
}
