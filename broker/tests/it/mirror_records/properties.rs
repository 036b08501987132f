//! A mirror's source from a Kafka client's properties file.

use std::path::Path;

use highwater_broker::config::{Config, Flags, SaslMechanism};

const SECRET: &str = "hunter2";
const SCRAM: &str = "bootstrap.servers=kafka.invalid:9096\nsecurity.protocol=SASL_SSL\n\
    sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=a.ScramLoginModule required \\\n  \
    username=\"ada\" \\\n  password=\"hunter2\";\n";

/// Loads the source `old` from these properties and keys, and checks that no secret is shown.
pub(super) fn load(
    dir: &Path,
    properties: &(impl AsRef<[u8]> + ?Sized),
    keys: &[&str],
) -> Result<Config, String> {
    let path = dir.join("client.properties");
    std::fs::write(&path, properties).unwrap();
    let mut set: Vec<String> = keys.iter().map(|it| format!("mirrors.sources.old.{it}")).collect();
    set.push(format!("mirrors.sources.old.properties_file={}", path.display()));
    let loaded = Config::load(&Flags { set, ..Flags::default() }, []);
    let shown = format!("{loaded:?} {:?}", loaded.as_ref().map(|it| (it.lines(), it.warnings())));
    assert!(!shown.contains(SECRET) && !shown.contains("PRIVATE KEY"), "{shown}");
    loaded.map_err(|error| error.to_string())
}

#[test]
fn both_dialects_give_the_same_source() {
    let dir = tempfile::tempdir().unwrap();
    let java = r#"! A comment is not continued \
bootstrap.servers = SASL_SSL\://a.invalid\:1, b.invalid:2
security.protocol: SASL_SSL
sasl.mechanism PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule   required \
    username='\u00e4da' \
    password="hunter2\\\\n\\"; #=";
ssl.truststore.type=PEM
ssl.truststore.location=ca.pem
ssl.endpoint.identification.algorithm=https
acks=all
schema.registry.url=https://registry.invalid
basic.auth.credentials.source=USER_INFO
basic.auth.user.info=key:hunter2:/
"#;
    let librdkafka = r#"metadata.broker.list=a.invalid:1,b.invalid:2
security.protocol=sasl_ssl
sasl.mechanisms=PLAIN
sasl.username=äda
sasl.password=hunter2\n"; #=
ssl.ca.location=ca.pem
acks=all
schema.registry.url=https://key:hunter2%3A%2F@registry.invalid"#;
    let windows = format!("\u{feff}{}", java.replace('\n', " \r\n"));
    let quoted: String =
        librdkafka.lines().map(|line| line.replacen('=', "='", 1) + "'\n").collect();
    for text in [java, librdkafka, &windows, &quoted] {
        let config = load(dir.path(), text, &[]).unwrap();
        let source = &config.mirrors.sources["old"];
        assert_eq!(source.servers, ["a.invalid:1", "b.invalid:2"]);
        assert_eq!((source.tls, source.sasl_mechanism), (true, SaslMechanism::Plain));
        assert_eq!(source.user.as_deref(), Some("äda"));
        assert_eq!(source.password.as_deref(), Some(r#"hunter2\n"; #="#));
        assert_eq!(source.ca_file, Some(dir.path().join("ca.pem")));
        assert_eq!(source.schemas_url.as_deref(), Some("https://registry.invalid"));
        assert_eq!(source.schemas_ca_file.as_deref(), Some(Path::new("system")));
        assert_eq!(source.schemas_user.as_deref(), Some("key"));
        assert_eq!(source.schemas_password.as_deref(), Some("hunter2:/"));
        assert!(config.warnings().concat().ends_with("does not use acks"));
    }
}

#[test]
fn files_that_java_accepts_give_the_password_that_it_reads() {
    let dir = tempfile::tempdir().unwrap();
    let start = b"# M\xfcller\nbootstrap.servers=a.invalid:1\nsecurity.protocol=SASL_PLAINTEXT\n\
        sasl.mechanism=PLAIN\nsasl.jaas.config=a.PlainLoginModule required username='a' ";
    for (rest, password) in [
        (&b"/* rotated */ password='b//c'; // in May"[..], "b//c"),
        (b"password='<x7!Kq>';", "<x7!Kq>"),
        (br"password='\\101\\477';", "A'7"),
        (b"password='\xe4';", "ä"),
    ] {
        let config = load(dir.path(), &[start, rest].concat(), &[]).unwrap();
        assert_eq!(config.mirrors.sources["old"].password.as_deref(), Some(password));
    }
    let blank = [&start[..], b"password='<API SECRET>';"].concat();
    assert!(load(dir.path(), &blank, &[]).unwrap_err().contains("placeholder"));
}

#[test]
fn keys_of_the_source_override_the_file_and_replace_its_binary_stores() {
    let dir = tempfile::tempdir().unwrap();
    let text = format!(
        "{SCRAM}ssl.truststore.location=ca.p12\nssl.truststore.password=hunter2\n\
         ssl.keystore.type=PKCS12\nssl.keystore.location=user.p12\nssl.key.password=hunter2\n\
         schema.registry.url={{{{ URL }}}}\nbasic.auth.user.info=a:hunter2"
    );
    let keys = ["user=bob", "ca_file=/ca", "cert_file=/crt", "key_file=/key", "schemas_url="];
    let config = load(dir.path(), &text, &keys).unwrap();
    let source = &config.mirrors.sources["old"];
    assert_eq!((source.user.as_deref(), source.password.as_deref()), (Some("bob"), Some(SECRET)));
    assert_eq!(source.key_file.as_deref(), Some(Path::new("/key")));
    assert_eq!(source.schemas_url, None);
}

#[test]
fn unsupported_property_is_rejected_with_its_line_and_a_fix() {
    let dir = tempfile::tempdir().unwrap();
    for (line, fix) in [
        ("bootstrap.servers=ada:hunter2@kafka:1", "HOST:PORT"),
        ("security.protocol=hunter2", "SASL_SSL"),
        ("sasl.mechanism=AWS_MSK_IAM", "turn on SASL/SCRAM"),
        ("sasl.mechanism=GSSAPI", "use a password"),
        ("sasl.jaas.config=a.Krb5LoginModule required;", "ScramLoginModule"),
        ("sasl.jaas.config=a.ScramLoginModule required\npassword='hunter2';", "backslash"),
        ("sasl.jaas.config=a.ScramLoginModule required password='hunter2", "the form"),
        ("sasl.jaas.config=a.ScramLoginModule required username='{{ KEY }}';", "placeholder"),
        ("sasl.jaas.config=a.ScramLoginModule required tokenauth=true;", "a SCRAM user"),
        ("sasl.login.callback.handler.class=a.Handler", "remove it"),
        ("ssl.truststore.location=client.jks", "ca_file"),
        ("ssl.keystore.location=client.p12", "openssl pkcs12"),
        ("ssl.key.password=hunter2\nssl.key.location=a.key", "openssl pkey"),
        ("ssl.endpoint.identification.algorithm=", "cannot be turned off"),
        ("enable.ssl.certificate.verification=false", "cannot be turned off"),
        ("bearer.auth.token=hunter2", "basic.auth.user.info"),
    ] {
        let error = load(dir.path(), &format!("{SCRAM}{line}"), &[]).unwrap_err();
        let place = format!("client.properties: line 7: {} ", line.split('=').next().unwrap());
        assert!(error.contains(&place) && error.contains(fix), "{line}: {error}");
    }
    let misspelled = load(dir.path(), &SCRAM.replace("security.", "secruity."), &[]);
    assert!(misspelled.unwrap_err().contains("needs security.protocol"));
}

#[test]
fn property_in_the_toml_file_is_explained() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("broker.toml");
    for (line, expected) in [
        ("bootstrap.servers = 'kafka:9092'", "set mirrors.sources.old.servers"),
        ("'bootstrap.servers' = ['kafka:9092']", "set mirrors.sources.old.servers"),
        ("sasl.jaas.config = 'hunter2'", "mirrors.sources.old.properties_file"),
        ("sasl.password=hunter2", "mirrors.sources.NAME.properties_file"),
    ] {
        std::fs::write(&path, format!("[mirrors.sources.old]\n{line}")).unwrap();
        let flags = Flags { config: Some(path.clone()), ..Flags::default() };
        let error = Config::load(&flags, []).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains(SECRET), "{line}: {error}");
    }
}
