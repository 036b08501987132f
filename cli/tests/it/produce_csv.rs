//! `produce --input csv`: dialects, types, schemas and errors.

use std::process::Output;

use crate::backup::assert_exit;
use crate::cluster::Cluster;
use crate::schemas::register;
use crate::{stderr, stdout};

fn start() -> Cluster {
    let cluster = Cluster::start();
    cluster.run_ok(&["topic", "create", "rows", "-p", "1"]);
    cluster
}

fn produce(cluster: &Cluster, options: &str, file: impl AsRef<[u8]>) -> Output {
    let command = format!("produce rows --input csv {options}");
    cluster.produce(&Vec::from_iter(command.split_whitespace()), file.as_ref())
}

/// Publishes a file of two rows, and returns their keys and values.
fn published(cluster: &Cluster, options: &str, file: impl AsRef<[u8]>) -> Vec<String> {
    assert_exit(&produce(cluster, options, file), 0, "published 2 events");
    let printed = cluster.run_ok(&["consume", "rows", "-o", "-2", "--decode", "-f", "%k %v\\n"]);
    printed.lines().map(|line| line.trim().to_owned()).collect()
}

#[test]
fn every_dialect_gives_the_same_events() {
    let cluster = &start();
    let file = |separator: &str, line_end: &str| {
        let text = "id_a note$007_\"a,;\n\"\"é\"\"\"$_$$12345678901234567890123_ 1e3$";
        text.replace('_', separator).replace('$', line_end)
    };
    let with_bom = format!("\u{feff}{}", file("\t", "\r\n"));
    let files: [(&str, Vec<u8>); 8] = [
        ("", file(",", "\n").trim_end().into()),
        ("--transaction load", file(";", "\r\n").into()),
        ("--idempotency-key load", file("|", "\r").into()),
        ("", file(",", ",,\n").into()),
        ("", format!("sep=:\r\n{}", file(":", "\r\n")).into()),
        ("--separator ^", file("^", "\n").into()),
        ("", with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("", with_bom.into()),
    ];
    let expected = [
        r#"007 {"id":"007","a note":"a,;\n\"é\""}"#,
        r#"12345678901234567890123 {"id":"12345678901234567890123","a note":" 1e3"}"#,
    ];
    for (options, file) in files {
        assert_eq!(published(cluster, &format!("--key-column id {options}"), file), expected);
    }
    assert_eq!(
        published(cluster, "", ",a\n0,x\n,y\n"),
        [r#"{"index":"0","a":"x"}"#, r#"{"a":"y"}"#]
    );
    let prices = published(cluster, "", "item;price, EUR\ntea;2\nmilk;1,5\n");
    assert_eq!(prices[1], r#"{"item":"milk","price, EUR":"1,5"}"#);
    assert_exit(&produce(cluster, "--delay 1h", file(",", "\n")), 0, "scheduled 2 events");
}

#[test]
fn chosen_reading_is_reported() {
    let cluster = &start();
    let avro = r#"{"type": "record", "name": "Row", "fields": [{"name": "n", "type": "double"}]}"#;
    register(cluster, "avro", avro, &["--type", "avro"]);
    for (options, file, second, report) in [
        (
            "",
            "\"a\", \"b\"\n1, \"x\"\n2, \"y, z\" \n",
            r#"{"a":"2","b":"y, z"}"#,
            "columns: 'a', 'b'",
        ),
        (
            "",
            "a, b;c\nx, y;1\nz;2\n",
            r#"{"a, b":"z","c":"2"}"#,
            "separator ';', a header on line 1",
        ),
        ("", "a\nx;y\nz\n", r#"{"a":"z"}"#, "1 column: 'a'"),
        ("", "a,b\n1,2\n3\n", r#"{"a":"3","b":""}"#, "1 row had too few cells, first on line 3"),
        ("", "a,b\n1,2,\n3,4,\n", r#"{"a":"3","b":"4"}"#, "2 columns"),
        ("--no-header", "1,2\n3,4\n", r#"{"column1":"3","column2":"4"}"#, "no header"),
        ("--columns a,b", "1,2\n3,4\n", r#"{"a":"3","b":"4"}"#, "no header"),
        ("--has-header", "1,2\n3,4\n5,6\n", r#"{"1":"5","2":"6"}"#, "a header on line 1"),
        (
            "--column-type n=number",
            "a;n\nx;4,50\ny;1.234\n",
            r#"{"a":"y","n":1234}"#,
            "decimal commas",
        ),
        (
            "--column-type n=number",
            "a;n\nx;4.50\ny;1.234\n",
            r#"{"a":"y","n":1.234}"#,
            "'n' (number)",
        ),
        ("--column-type n=number", "a,n\nx,1\ny,1.234\n", r#"{"a":"y","n":1.234}"#, "(number)"),
        ("--value-schema avro", "n;\n1.234;\n4,5;\n", r#"{"n":4.5}"#, "decimal commas"),
    ] {
        assert_exit(&produce(cluster, &format!("{options} --dry-run"), file), 0, report);
        assert_eq!(published(cluster, options, file)[1], second, "{file}");
    }
}

#[test]
fn dry_run_checks_all_input_and_publishes_nothing() {
    let cluster = &start();
    let preview = |options: &str, input: &str| {
        let command = format!("produce rows --dry-run {options}");
        cluster.produce(&Vec::from_iter(command.split(' ')), input.as_bytes())
    };
    for (options, head, row, invalid) in [
        ("--input csv --key-column k", "k\n", "a\n", "\"a"),
        ("--input json", "", "{\"key\": \"a\", \"value\": 1}\n", "{\"kye\": 1}"),
        ("--key-separator :", "", "a:1\n", "b"),
    ] {
        let input = format!("{head}{}", row.repeat(200));
        let shown = preview(&format!("{options} -o json"), &input);
        assert!(
            stderr(&shown).ends_with("checked 200 events for rows; nothing was published\n"),
            "{shown:?}"
        );
        let events: Vec<serde_json::Value> = serde_json::from_str(&stdout(&shown)).unwrap();
        assert_eq!((events.len(), &events[4]["key"]), (5, &"a".into()));
        assert_exit(&preview(options, &(input + invalid)), 2, "line 20");
    }
    assert_eq!(cluster.run_ok(&["consume", "rows"]), "");
}

#[test]
fn hint_for_resuming_converts_utf_16() {
    let cluster = &start();
    for (options, text) in [
        ("--key-separator :", "a:1\nb\n"),
        ("--input json", "{\"value\": 1}\n{\"kye\": 1}\n"),
        ("--input csv --no-header", "1,2\n3,4,5\n"),
    ] {
        let file = format!("\u{feff}{text}");
        let file = Vec::from_iter(file.encode_utf16().flat_map(u16::to_le_bytes));
        let arguments = Vec::from_iter(["produce", "rows"].into_iter().chain(options.split(' ')));
        let hint = "iconv -f UTF-16 -t UTF-8 FILE | tail -n +2";
        assert_exit(&cluster.produce(&arguments, &file), 2, hint);
    }
}

#[test]
fn types_come_from_the_options_or_the_schema() {
    let cluster = &start();
    let avro = r#"{"type": "record", "name": "Row", "fields": [{"name": "id", "type": "string"},
        {"name": "n", "type": ["null", "int"]}, {"name": "paid", "type": "boolean"}]}"#;
    let json = r#"{"type": "object", "properties": {"id": {"type": "string"},
        "n": {"type": ["null", "integer"]}, "paid": {"type": "boolean"}}}"#;
    let protobuf =
        r#"syntax = "proto3"; message Row { string id = 1; optional int32 n = 2; bool paid = 3; }"#;
    for (language, schema) in [("avro", avro), ("json", json), ("protobuf", protobuf)] {
        register(cluster, language, schema, &["--type", language]);
    }
    let with_null = r#"{"id":"true","n":null,"paid":true}"#;
    for (options, second) in [
        ("--column-type n=number --column-type paid=boolean", with_null),
        ("--value-schema avro", with_null),
        ("--value-schema json", with_null),
        ("--value-schema protobuf", r#"{"id":"true","paid":true}"#),
    ] {
        let rows = published(cluster, options, "id,n,paid\n007,-5,TRUE\ntrue,,1\n");
        assert_eq!(rows, [r#"{"id":"007","n":-5,"paid":true}"#, second], "{options}");
    }
}

#[test]
fn invalid_file_is_rejected_with_its_line() {
    let cluster = &start();
    let cases: [(&str, &[u8], &str); 24] = [
        ("", b"a,b\n1,2,3\n", "line 2 has 3 cells, but the header on line 1 has 2"),
        ("--transaction t", b"a,b\r\n\"1\r\n\",2\r\n3,4,5", "line 4 has 3 cells,"),
        ("", b"a, a\n1,2\n", "two columns named 'a'"),
        ("--key-column id", b"ID;Id\n", "the header has 'ID', 'Id'"),
        ("", b"a,b\n1,\"2\n3,4\n", "line 2 has a quote that is not closed"),
        ("", b"a,b\n1,\"2\n3,\"4\"\n", "line 2 has a quote that is not closed"),
        ("", b"a;\"b\n1;2\n", "line 1 has a quote that is not closed"),
        ("", b"a,b\nM\xfcller,2\n", "line 2 is not UTF-8"),
        ("", b"a\0,\0b\0\n\0", "line 1 is not UTF-8"),
        ("", b"Report\na;b\n1;2\n", "delete any title"),
        ("", b"Report,\na,b\n1,2\n", "column 2, which has no name"),
        ("", b"a,b\na,b\n", "line 2 repeats the header"),
        ("", b"a;b,c\n1;2,5\n", "can be ',' or ';'"),
        ("", b"Name;Preis, EUR;Notiz\nTee;4,50\nKanne;12,00;neu\n", "can be ',' or ';'"),
        ("--column-type a=number", b"a\n007\n", "line 2, column 'a': expected a number"),
        ("", b"Name, Vorname;Betrag, EUR\nMeier, Anna;4,50\n", "can be ',' or ';'"),
        ("", b"1,2027-01-03,4.50\n2,2027-01-14,12.00\n", "line 1 looks like data"),
        ("--columns a", b"1,2\n", "line 1 has 2 cells, but the table has 1 column"),
        ("--column-type b=number", b"a;b\nx;1.234\n", "choose --decimal-separator"),
        ("--column-type b=number", b"a\tb\nx\t1.234\n", "choose --decimal-separator"),
        ("--column-type b=number", b"b\n1.234\n", "choose --decimal-separator"),
        ("--column-type b=number", b"a,b\nx,\"1,234\"\n", "choose --decimal-separator"),
        ("--columns a,b", b"a,b\n1,2\n", "add --has-header"),
        ("-k a", b"a\n1\n", "--key-column"),
    ];
    for (options, file, message) in cases {
        assert_exit(&produce(cluster, options, file), 2, message);
    }
    assert_eq!(cluster.run_ok(&["consume", "rows"]), "");
    assert_exit(
        &produce(cluster, "", "a,b\n1,2\n3,4,5\n"),
        2,
        "the header and the rows from line 3",
    );
    assert_exit(&produce(cluster, "--key-column A", "a,b\n,2\n"), 0, "1 row got no key");
}
