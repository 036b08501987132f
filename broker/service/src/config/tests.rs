//! Precedence, errors and checks of the configuration.

use std::collections::BTreeMap;

use super::*;

fn environment(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn with_set(assignments: &[&str]) -> Flags {
    Flags { set: assignments.iter().map(|&text| text.to_owned()).collect(), ..Flags::default() }
}

fn load_set(assignments: &[&str]) -> Result<Config, ConfigError> {
    Config::load(&with_set(assignments), Vec::new())
}

fn error_text(assignments: &[&str]) -> String {
    load_set(assignments).unwrap_err().to_string()
}

fn file(text: &str) -> (tempfile::TempDir, Flags) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("broker.toml");
    std::fs::write(&path, text).unwrap();
    (dir, Flags { config: Some(path), ..Flags::default() })
}

#[test]
fn a_flag_wins_over_the_environment_which_wins_over_the_file() {
    let (_dir, mut flags) =
        file("[raft]\ntick_ms = 10\nheartbeat_ticks = 3\nelection_ticks = 30\n");
    flags.set = vec!["raft.tick_ms=30".to_owned()];
    let environment = environment(&[
        ("HIGHWATER__RAFT__TICK_MS", "20"),
        ("HIGHWATER__RAFT__HEARTBEAT_TICKS", "4"),
    ]);
    let config = Config::load(&flags, environment).unwrap();
    assert_eq!(config.raft, RaftSection { tick_ms: 30, heartbeat_ticks: 4, election_ticks: 30 });
    let origin = |key: &str| {
        config.lines().into_iter().find(|line| line.key == key).unwrap().origin.to_string()
    };
    assert_eq!(origin("raft.tick_ms"), "flag --set");
    assert_eq!(origin("raft.heartbeat_ticks"), "environment HIGHWATER__RAFT__HEARTBEAT_TICKS");
    assert!(origin("raft.election_ticks").starts_with("file "));
    assert_eq!(origin("node.id"), "default");
}

#[test]
fn every_named_flag_sets_its_key() {
    let text = |value: &str| Some(value.to_owned());
    let flags = Flags {
        node_id: text("7"),
        rack: text("r1"),
        data_dir: text("/d"),
        seeds: text("a:1, b:2"),
        listen: text("127.0.0.1:1"),
        advertise: text("h:2"),
        internal_listen: text("127.0.0.1:3"),
        internal_advertise: text("h:4"),
        http_listen: text("127.0.0.1:5"),
        ..Flags::default()
    };
    let config = Config::load(&flags, Vec::new()).unwrap();
    assert_eq!(config.node.id, Some(7));
    assert_eq!(config.node.rack, "r1");
    assert_eq!(config.node.data_dir, PathBuf::from("/d"));
    assert_eq!(config.node.seeds, ["a:1", "b:2"]);
    assert_eq!(config.listen.client, "127.0.0.1:1");
    assert_eq!(config.listen.advertise.as_deref(), Some("h:2"));
    assert_eq!(config.listen.internal, "127.0.0.1:3");
    assert_eq!(config.listen.internal_advertise.as_deref(), Some("h:4"));
    assert_eq!(config.listen.http, "127.0.0.1:5");
}

#[test]
fn unknown_key_error_includes_its_origin_and_the_nearest_key() {
    assert_eq!(
        error_text(&["raft.tickms=1"]),
        "unknown key 'raft.tickms' (flag --set); did you mean 'raft.tick_ms'?"
    );
    let environment = environment(&[("HIGHWATER__NODE__DATADIR", "x"), ("HIGHWATER_SERVERS", "y")]);
    assert_eq!(
        Config::load(&Flags::default(), environment).unwrap_err().to_string(),
        "unknown key 'node.datadir' (environment HIGHWATER__NODE__DATADIR); did you mean 'node.data_dir'?"
    );
    let (_dir, flags) = file("[topics]\ntick_ms = 1\n");
    let text = Config::load(&flags, Vec::new()).unwrap_err().to_string();
    assert!(text.contains("'topics.tick_ms' (file "), "{text}");
    assert!(text.ends_with("did you mean 'raft.tick_ms'?"), "{text}");
}

#[test]
fn out_of_range_errors_state_the_valid_range() {
    assert_eq!(
        error_text(&["raft.tick_ms=0"]),
        "raft.tick_ms = '0' (flag --set): expected a number from 1 to 10000; with a unit: 50ms, 30s, 15m, 12h or 7d"
    );
    for wrong in ["node.id=0", "node.id=x", "topics.auto_create=yes", "log.format=xml"] {
        assert!(matches!(load_set(&[wrong]), Err(ConfigError::InvalidValue { .. })), "{wrong}");
    }
    assert!(error_text(&["nonsense"]).contains("expected KEY=VALUE"));
}

#[test]
fn numbers_accept_underscores_and_binary_units() {
    let config = load_set(&["limits.in_flight_bytes=1GiB", "limits.topics=1_000"]).unwrap();
    assert_eq!(config.limits.in_flight_bytes, 1 << 30);
    assert_eq!(config.limits.topics, 1_000);
    assert!(load_set(&["limits.in_flight_bytes=99999999999999999999GiB"]).is_err());
}

#[test]
fn numbers_accept_the_units_that_fit_their_key() {
    let config = load_set(&[
        "groups.offsets_retention_ms=7d",
        "raft.tick_ms=50ms",
        "storage.spare_bytes=64MB",
        "limits.in_flight_bytes=512 MiB",
    ])
    .unwrap();
    assert_eq!(config.groups.offsets_retention_ms, Some(604_800_000));
    assert_eq!(config.raft.tick_ms, 50);
    assert_eq!(config.storage.spare_bytes, 64_000_000);
    assert_eq!(config.limits.in_flight_bytes, 512 << 20);
    for wrong in [
        "limits.topics=7d",
        "limits.topics=4KiB",
        "cluster.replace_after_ms=15M",
        "storage.spare_bytes=7d",
        "raft.tick_ms=1MB",
        "raft.tick_ms=7",
    ] {
        assert_eq!(load_set(&[wrong]).is_err(), wrong != "raft.tick_ms=7", "{wrong}");
    }
    assert!(error_text(&["storage.spare_bytes=64M"]).contains("64MiB"));
}

#[test]
fn paths_are_unquoted_expanded_or_rejected() {
    let load_data_dir = |name: &str, value: &str| {
        let config = Config::load(&Flags::default(), environment(&[(name, value)]));
        config.map(|config| config.node.data_dir)
    };
    let data_dir = "HIGHWATER__NODE__DATA_DIR";
    for value in ["/var/lib/high water", "\"/var/lib/high water\"", "/var/lib/high water\r"] {
        assert_eq!(load_data_dir(data_dir, value).unwrap(), PathBuf::from("/var/lib/high water"));
    }
    for wrong in ["$HOME/data", "~someone/data", "/data\n/other"] {
        let error = load_data_dir(data_dir, wrong).unwrap_err().to_string();
        assert!(error.contains("node.data_dir") && error.contains(data_dir), "{error}");
    }
    if let Some(home) = std::env::var_os("HOME") {
        assert_eq!(load_data_dir(data_dir, "~/data").unwrap(), PathBuf::from(home).join("data"));
    }
}

#[test]
fn empty_variable_is_treated_as_unset() {
    let (_dir, flags) = file("[node]\ndata_dir = \"/d\"\nrack = \"r1\"\n[raft]\ntick_ms = 20\n");
    let empty = environment(&[
        ("HIGHWATER__NODE__DATA_DIR", ""),
        ("HIGHWATER__RAFT__TICK_MS", ""),
        ("HIGHWATER__NODE__SEEDS_FILE", ""),
        ("HIGHWATER__LISTENERS__INSIDE__BIND", ""),
        ("HIGHWATER__NODE__RACK", ""),
    ]);
    let config = Config::load(&flags, empty).unwrap();
    assert_eq!((config.node.data_dir, config.raft.tick_ms), (PathBuf::from("/d"), 20));
    assert!(config.listeners.is_empty());
    assert_eq!(config.node.rack, "", "an empty rack is a valid value");
}

#[test]
fn mistyped_variables_are_rejected_and_unrelated_ones_ignored() {
    let load = |name: &str| Config::load(&Flags::default(), environment(&[(name, "1")]));
    for (mistyped, meant) in [
        ("HIGHWATER_NODE_ID", "HIGHWATER__NODE__ID"),
        ("HIGHWATER_NODE__DATA_DIR", "HIGHWATER__NODE__DATA_DIR"),
        ("HIGHWATER_NODE_SEEDS_FILE", "HIGHWATER__NODE__SEEDS_FILE"),
        ("highwater__node__id", "HIGHWATER__NODE__ID"),
    ] {
        let error = load(mistyped).unwrap_err().to_string();
        assert!(error.contains(mistyped) && error.contains(meant), "{error}");
    }
    for foreign in [
        // Kubernetes, for a service called highwater.
        "HIGHWATER_PORT",
        "HIGHWATER_SERVICE_HOST",
        "HIGHWATER_SERVICE_PORT_CLIENT",
        "HIGHWATER_PORT_7420_TCP_ADDR",
        // The client and docker-compose.yml.
        "HIGHWATER_SERVERS",
        "HIGHWATER_CA_FILE",
        "HIGHWATER_IMAGE",
        "HIGHWATERNODEID",
    ] {
        assert!(load(foreign).is_ok(), "{foreign}");
    }
    let both = environment(&[("HIGHWATER_NODE_ID", "7"), ("HIGHWATER__NODE__ID", "7")]);
    assert_eq!(Config::load(&Flags::default(), both).unwrap().node.id, Some(7));
}

#[test]
fn errors_do_not_reveal_file_contents() {
    let key = "-----BEGIN PRIVATE KEY-----MC4CAQAwBQYDK2Vw-----END PRIVATE KEY-----";
    let (dir, flags) = file(key);
    let path = dir.path().join("broker.toml");
    let mut errors = vec![Config::load(&flags, Vec::new()).unwrap_err()];
    for variable in [
        "HIGHWATER__NODE__SEEDS_FILE",
        "HIGHWATER__NODE__RACK_FILE",
        "HIGHWATER__LISTEN__CLIENT_FILE",
        "HIGHWATER__LISTEN__ADVERTISE_FILE",
        "HIGHWATER__RAFT__TICK_MS_FILE",
        "HIGHWATER__LISTENERS__X__BIND_FILE",
    ] {
        let variables = environment(&[(variable, path.to_str().unwrap())]);
        errors.push(Config::load(&Flags::default(), variables).expect_err(variable));
    }
    std::fs::write(&path, "[node]\npassword secret\n").unwrap();
    errors.push(Config::load(&flags, Vec::new()).unwrap_err());
    let message = errors.last().unwrap().to_string();
    assert!(message.contains("line 2, column 10"), "{message}");
    for error in errors {
        let text = format!("{error} {error:?}");
        assert!(!text.contains("MC4C") && !text.contains("secret"), "{text}");
    }
}

#[test]
fn file_may_use_bom_crlf_and_utf16() {
    let text = "\u{feff}[node]\r\nrack = \"r1\"\r\n";
    let (dir, flags) = file(text);
    assert_eq!(Config::load(&flags, Vec::new()).unwrap().node.rack, "r1");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(dir.path().join("broker.toml"), utf16).unwrap();
    assert_eq!(Config::load(&flags, Vec::new()).unwrap().node.rack, "r1");
    std::fs::write(dir.path().join("broker.toml"), b"# M\xfcller\n").unwrap();
    let error = Config::load(&flags, Vec::new()).unwrap_err().to_string();
    assert!(error.contains("save it as UTF-8"), "{error}");
}

#[test]
fn an_unspecified_address_is_not_advertised() {
    for address in ["0.0.0.0:7420", "[::]:7420"] {
        let bind = format!("listen.client={address}");
        let text = error_text(&[&bind]);
        assert!(text.starts_with("listen.advertise: clients cannot connect to"), "{text}");
        assert!(load_set(&[&bind, "listen.advertise=broker-1:7420"]).is_ok());
        let text = error_text(&[&bind, &format!("listen.advertise={address}")]);
        assert!(text.contains("specify a host name or IP"), "{text}");
    }
    assert!(load_set(&["listen.http=0.0.0.0:7422"]).is_ok(), "HTTP is not advertised");
}

#[test]
fn addresses_are_checked_before_anything_is_bound() {
    for wrong in ["7420", "localhost", "host:99999", ":7420", "::1:7420", "[x]:1", "http://h:1"] {
        assert!(
            matches!(
                load_set(&[&format!("listen.http={wrong}")]),
                Err(ConfigError::Conflict { .. })
            ),
            "{wrong}"
        );
    }
    assert!(load_set(&["listen.http=[::1]:7422"]).is_ok());
    let text = error_text(&["listen.http=127.0.0.1:7420"]);
    assert_eq!(text, "listen.http: 127.0.0.1:7420 is already used by listen.client");
}

#[test]
fn seeds_must_be_valid_distinct_addresses() {
    assert!(error_text(&["node.seeds=a:1,a:1"]).contains("twice"));
    assert!(error_text(&["node.seeds=a:0"]).contains("not 0"));
    assert!(error_text(&["node.seeds=a"]).contains("HOST:PORT"));
}

#[test]
fn named_listeners_come_from_file_and_environment() {
    let (_dir, flags) = file(
        "[node]\nseeds = [\"n1:7421\", \"n2:7421\"]\n[[listeners]]\nname = \"inside\"\nbind = \"127.0.0.1:7430\"\n",
    );
    let environment = environment(&[
        ("HIGHWATER__LISTENERS__INSIDE__ADVERTISE", "n1:7430"),
        ("HIGHWATER__LISTENERS__OTHER__BIND", "127.0.0.1:7440"),
    ]);
    let config = Config::load(&flags, environment).unwrap();
    assert_eq!(config.node.seeds, ["n1:7421", "n2:7421"]);
    assert_eq!(config.listeners["inside"].bind, "127.0.0.1:7430");
    assert_eq!(config.listeners["inside"].advertise.as_deref(), Some("n1:7430"));
    assert_eq!(config.client_listeners().len(), 3);
    for wrong in ["listeners.Big.bind=h:1", "listeners.default.bind=h:1", "listeners.x.bind=h"] {
        assert!(load_set(&[wrong]).is_err(), "{wrong}");
    }
    assert!(error_text(&["listeners.x.advertise=h:1"]).contains("listeners.x.bind"));
    assert!(error_text(&["listeners.x.port=1"]).contains("unknown key"));
}

#[test]
fn a_value_can_come_from_a_file_named_in_the_environment() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("seeds");
    std::fs::write(&path, "a:1,b:2\n").unwrap();
    let pairs = [("HIGHWATER__NODE__SEEDS_FILE", path.to_str().unwrap())];
    let config = Config::load(&Flags::default(), environment(&pairs)).unwrap();
    assert_eq!(config.node.seeds, ["a:1", "b:2"]);
    let pairs = [("HIGHWATER__NODE__SEEDS_FILE", "/does/not/exist")];
    let error = Config::load(&Flags::default(), environment(&pairs)).unwrap_err();
    assert!(matches!(error, ConfigError::Unreadable { .. }), "{error}");
}

#[test]
fn a_file_that_is_missing_or_not_toml_is_an_error_with_its_name() {
    let flags = Flags { config: Some("/does/not/exist.toml".into()), ..Flags::default() };
    assert!(Config::load(&flags, Vec::new()).unwrap_err().to_string().contains("exist.toml"));
    let (_dir, flags) = file("[node\n");
    assert!(matches!(Config::load(&flags, Vec::new()), Err(ConfigError::NotToml { .. })));
    let (_dir, flags) = file("[raft]\ntick_ms = 1.5\n");
    assert!(matches!(Config::load(&flags, Vec::new()), Err(ConfigError::InvalidValue { .. })));
}

#[test]
fn conflicting_keys_are_rejected() {
    assert!(error_text(&["raft.heartbeat_ticks=5"]).contains("set at least 11"));
    assert!(error_text(&["limits.in_flight_bytes_per_connection=1"]).contains("one batch"));
    assert!(error_text(&["limits.in_flight_bytes=5MiB"]).contains("at least"));
    assert!(error_text(&["storage.reserve_bytes=1"]).contains("one batch"));
    assert!(load_set(&["storage.reserve_bytes=0"]).is_ok());
}

#[test]
fn non_loopback_listener_causes_a_warning() {
    assert!(Config::default().warnings().is_empty());
    let config = load_set(&["listen.client=0.0.0.0:7420", "listen.advertise=h:7420"]).unwrap();
    assert_eq!(config.warnings().len(), 1);
    assert!(config.warnings()[0].starts_with("listen.client = 0.0.0.0:7420"));
}

#[test]
fn listener_that_requires_credentials_is_not_reported_as_open() {
    let exposed = ["listen.client=0.0.0.0:7420", "listen.advertise=h:7420", "auth.initial=on"];
    let plain = load_set(&exposed).unwrap();
    assert!(plain.warnings()[0].contains("without TLS:"), "{:?}", plain.warnings());
    let tls = ["tls.cert_file=/c.pem", "tls.key_file=/k.pem"];
    let encrypted = load_set(&[&exposed[..], &tls].concat()).unwrap();
    assert!(encrypted.warnings().is_empty(), "{:?}", encrypted.warnings());
    // `auth.initial` has no effect on a cluster that was bootstrapped with authorization off.
    assert!(encrypted.warnings_with(false)[0].contains("without authentication"));
}

#[test]
fn collector_credentials_are_neither_printed_nor_repeated_in_errors() {
    let config = load_set(&[
        "traces.otlp=https://user:hunter2@otel:4318/in?key=hunter2",
        "traces.headers=x-api-key=hunter2, authorization=Bearer%20hunter2",
    ])
    .unwrap();
    assert_eq!(config.traces_headers["authorization"], "Bearer hunter2");
    assert!(config.lines().iter().all(|line| !line.value.contains("hunter2")));
    for wrong in [
        "traces.otlp=grpc://user:hunter2@otel",
        "traces.otlp=user:hunter2@otel",
        "traces.headers=Bearer hunter2",
        "traces.headers=host=hunter2",
    ] {
        assert!(!error_text(&[wrong]).contains("hunter2"), "{wrong}");
    }
}

#[test]
fn plaintext_listener_alongside_tls_causes_a_warning() {
    let encrypted = [
        "tls.cert_file=/c.pem",
        "tls.key_file=/k.pem",
        "tls.client_ca_file=/ca.pem",
        "listeners.inside.bind=10.0.0.1:7430",
    ];
    let config = load_set(&encrypted).unwrap();
    assert!(!config.is_plain("inside") && config.warnings().is_empty());
    let config = load_set(&[&encrypted[..], &["listeners.inside.tls=off"]].concat()).unwrap();
    assert!(config.is_plain("inside") && !config.is_plain(DEFAULT_LISTENER));
    let [warning] = &config.warnings()[..] else { panic!("{:?}", config.warnings()) };
    assert!(warning.starts_with("listeners.inside.bind = 10.0.0.1:7430"), "{warning}");
    let error = error_text(&["listeners.inside.bind=h:1", "listeners.inside.tls=no"]);
    assert!(error.contains("expected auto"), "{error}");
}

#[test]
fn printed_values_can_be_read_back() {
    let config = load_set(&[
        "node.id=3",
        "node.seeds=a:1,b:2",
        "listeners.inside.bind=127.0.0.1:1",
        "listeners.inside.tls=off",
        "log.level=warn,highwater_broker=debug",
    ])
    .unwrap();
    let again: Vec<String> =
        config.lines().iter().map(|line| format!("{}={}", line.key, line.value)).collect();
    let again = load_set(&again.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    let plain = |config: &Config| {
        config.lines().into_iter().map(|line| (line.key, line.value)).collect::<BTreeMap<_, _>>()
    };
    assert_eq!(plain(&config), plain(&again));
}

#[test]
fn only_default_listeners_are_optional() {
    let defaults = load_set(&[]).unwrap();
    assert!(
        defaults.is_optional_listener("kafka.listen")
            && defaults.is_optional_listener("web.listen")
    );
    let explicit = load_set(&["web.listen=127.0.0.1:7424"]).unwrap();
    assert!(
        !explicit.is_optional_listener("web.listen")
            && !explicit.is_optional_listener("listen.client")
    );
    // The port may be another listener's default, which is then skipped.
    assert!(load_set(&["web.listen=127.0.0.1:9092"]).is_ok());
    assert!(load_set(&["web.listen=127.0.0.1:7420"]).is_err());
}

#[test]
fn schema_listener_is_optional_only_at_its_default_address() {
    let load = |arguments: &[&str]| {
        let command_line: CommandLine =
            clap::Parser::parse_from([&["broker"][..], arguments].concat());
        Config::from_command_line(&command_line, [])
    };
    assert!(load(&[]).unwrap().is_optional_listener("schemas.listen"));
    assert_eq!(Config::in_process("data").schemas.listen, None);
    assert_eq!(load(&["config", "print", "--schema-listen=off"]).unwrap().schemas.listen, None);
    let explicit = load(&["--schema-listen=127.0.0.1:8081", "--set=schemas.listen=off"]).unwrap();
    assert_eq!(explicit.schemas.listen.as_deref(), Some("127.0.0.1:8081"));
    assert!(!explicit.is_optional_listener("schemas.listen"));
    let taken = load(&["--schema-listen=127.0.0.1:7420"]).unwrap_err().to_string();
    assert_eq!(taken, "schemas.listen: 127.0.0.1:7420 is already used by listen.client");
    let warnings = load(&["--schema-listen=0.0.0.0:8081"]).unwrap().warnings();
    assert!(warnings[0].starts_with("schemas.listen = 0.0.0.0:8081 is reachable"), "{warnings:?}");
}

#[test]
fn exposed_console_is_detected() {
    let exposed = |set: &[&str]| load_set(set).unwrap().is_web_exposed();
    assert!(!exposed(&[]) && !exposed(&["web.listen=off"]) && !exposed(&["web.listen=[::1]:1"]));
    let open =
        ["web.listen=0.0.0.0:7424", "web.advertise=n1:7424", "web.hosts=Console.example.org"];
    assert!(exposed(&open));
    let certified = ["tls.cert_file=a", "tls.key_file=b", "tls.client_ca_file=c"];
    assert!(!exposed(&[&open[..], &certified].concat()));
    assert_eq!(load_set(&open).unwrap().web_hosts(), ["0.0.0.0", "n1", "console.example.org"]);
    assert!(load_set(&["web.hosts=https://a"]).is_err());
}

#[test]
fn bound_addresses_are_advertised_unless_overridden() {
    let config = load_set(&[
        "listen.client=127.0.0.1:0",
        "listeners.inside.bind=127.0.0.1:0",
        "listeners.inside.advertise=n1:9000",
    ])
    .unwrap();
    let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
    let clients =
        [(DEFAULT_LISTENER.to_owned(), address(5001)), ("inside".to_owned(), address(5002))];
    let bound = BoundAddresses { internal: address(5003), clients: clients.into() };
    let node = config.to_node_config(&bound);
    assert_eq!(node.internal_advertise, "127.0.0.1:5003");
    assert_eq!(node.listeners[DEFAULT_LISTENER], "127.0.0.1:5001");
    assert_eq!(node.listeners["inside"], "n1:9000");
}

/// Validates the last node's environment variables, first alone and then with the overrides of the
/// secure cluster.
#[test]
fn compose_files_are_valid_configurations() {
    let mut variables = BTreeMap::new();
    for (file, is_secured) in [("docker-compose.yml", false), ("docker-compose.secure.yml", true)] {
        let path = format!("{}/../../{file}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).unwrap();
        let pairs = text.lines().filter_map(|line| line.trim().split_once(": "));
        let ours = pairs.filter(|(name, _)| name.starts_with("HIGHWATER__"));
        variables.extend(
            ours.map(|(name, value)| (name.to_owned(), value.trim_matches('"').to_owned())),
        );
        let config = Config::load(&Flags::default(), variables.clone()).unwrap();
        config.validate().unwrap();
        let secured = (config.auth.is_initially_on, config.internal_tls.ca_file.is_some());
        assert_eq!(secured, (is_secured, is_secured), "{file}");
        assert_eq!(config.warnings(), [""; 0], "{file}");
        assert_eq!(config.needs_authorization().is_some(), is_secured, "{file}");
    }
    assert!(variables.len() > 10, "{variables:?}");
}

#[test]
fn internal_tls_mode_needs_a_known_name_and_a_certificate() {
    assert!(error_text(&["internal_tls.mode=off"]).contains("accept, prefer or require"));
    assert!(error_text(&["internal_tls.mode=accept"]).contains("needs a certificate"));
    let warnings = load_set(&["internal_tls.mode=require"]).unwrap().warnings();
    assert!(warnings[0].contains("has no effect"), "{warnings:?}");
}

#[test]
fn url_is_not_a_path() {
    assert!(error_text(&["node.data_dir=s3://bucket"]).contains("not a URL"));
    load_set(&["node.data_dir=./s3://bucket"]).unwrap();
}

#[test]
fn workers_are_automatic_or_within_their_limit() {
    let load = |flag: &str| {
        let command_line: CommandLine = clap::Parser::parse_from(["broker", flag]);
        Config::from_command_line(&command_line, environment(&[("HIGHWATER__NODE__WORKERS", "3")]))
    };
    assert_eq!(Config::default().node_workers, None);
    assert_eq!(load("--rack=a").unwrap().node_workers, Some(3));
    assert_eq!(load("--workers=64").unwrap().node_workers, Some(64));
    assert_eq!(load("--workers=auto").unwrap().node_workers, None);
    for value in ["0", "65", "-1", "many"] {
        let error = error_text(&[&format!("node.workers={value}")]);
        assert!(error.contains("from 1 to 64, or auto"), "{error}");
    }
    let embedded = Config { node_workers: Some(0), ..Config::default() };
    assert!(embedded.validate().unwrap_err().to_string().contains("node.workers"));
}

#[test]
fn shutdown_delay_is_off_unless_a_variable_or_a_flag_sets_it() {
    let load = |flag: &str| {
        let command_line: CommandLine = clap::Parser::parse_from(["broker", flag]);
        let variables = environment(&[("HIGHWATER__NODE__SHUTDOWN_DELAY_MS", "1500")]);
        Config::from_command_line(&command_line, variables).map(|it| it.node_shutdown_delay_ms)
    };
    assert_eq!(Config::default().node_shutdown_delay_ms, 0);
    assert_eq!(load("--rack=a").unwrap(), 1_500);
    assert_eq!(load("--shutdown-delay=10s").unwrap(), 10_000);
    for invalid in ["--shutdown-delay=-1", "--shutdown-delay=11m"] {
        assert!(load(invalid).unwrap_err().to_string().contains("node.shutdown_delay_ms"));
    }
}
