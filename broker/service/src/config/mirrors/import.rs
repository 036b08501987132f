//! Fills a mirror's source from the properties of a Java or librdkafka client.
//!
//! A security property is honoured or rejected by name. Errors never include a value.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_wire::{pem, typed};
use percent_encoding::percent_decode_str;

use super::properties::{self, Login, Property};
use super::{FIELDS, MECHANISM_VALUES, MirrorSource, SYSTEM_CAS, SaslMechanism, parse_path};

/// The parts of a name that mark a security property.
const SECURITY_WORDS: [&str; 5] = ["ssl", "sasl", "security", "auth", "bearer"];

const JAAS_FORM: &str = "must have the form: CLASS required username=\"...\" password=\"...\"; \
    if it spans lines, end all but the last with a backslash";

/// Whether a name looks like one of the properties with which a Kafka client connects.
pub(super) fn is_kafka_property(name: &str) -> bool {
    let starts = ["bootstrap.", "security.", "sasl.", "ssl.", "schema.registry.", "basic.auth."];
    starts.iter().any(|start| name.starts_with(start))
}

/// Sets the fields of `source` from the `text` of the file at `path`, except those that the broker's
/// own configuration has set. Returns the names of the fields that it set.
pub(super) fn import(
    source: &mut MirrorSource,
    path: &Path,
    text: &str,
    configured: Vec<&'static str>,
) -> Result<Vec<&'static str>, String> {
    let all = properties::parse(text)?;
    let directory = path.parent().unwrap_or(Path::new(""));
    let unread = all.clone();
    let mut import = Import { source, directory, all, unread, configured, imported: Vec::new() };
    import.read_servers()?;
    if import.read_protocol()? {
        import.read_sasl()?;
    }
    import.read_registry()?;
    if import.source.tls {
        import.read_tls()?;
    }
    import.check_unread()?;
    Ok(import.imported)
}

struct Import<'a> {
    source: &'a mut MirrorSource,
    /// The base of relative paths.
    directory: &'a Path,
    all: BTreeMap<String, Property>,
    unread: BTreeMap<String, Property>,
    /// The fields that override the file.
    configured: Vec<&'static str>,
    imported: Vec<&'static str>,
}

impl Import<'_> {
    /// Marks these synonyms as read, and returns the first that has a value.
    fn take(&mut self, names: &[&str]) -> Option<Property> {
        self.unread.retain(|name, _| !names.contains(&name.as_str()));
        names.iter().filter_map(|name| self.all.get(*name)).find(|it| !it.value.is_empty()).cloned()
    }

    fn set(&mut self, field: &'static str, from: &Property, value: &str) -> Result<(), String> {
        if self.configured.contains(&field) {
            return Ok(());
        }
        if is_placeholder(value) || is_placeholder(&from.value) {
            let fix = format!("replace it with the value, or set the source's {field}");
            return Err(from.error(format!("contains a placeholder: {fix}")));
        }
        let known = FIELDS.iter().find(|known| known.name == field).expect("a field's name");
        // The field's own error may quote the value.
        (known.set)(self.source, value)
            .map_err(|_| from.error(format!("is not valid: expected {}", known.values)))?;
        self.imported.push(field);
        Ok(())
    }

    fn read_servers(&mut self) -> Result<(), String> {
        let Some(servers) = self.take(&["bootstrap.servers", "metadata.broker.list"]) else {
            if self.source.servers.is_empty() {
                return Err(
                    "bootstrap.servers is missing: add it, or set the source's servers".into()
                );
            }
            return Ok(());
        };
        // Both clients accept `SASL_SSL://HOST:PORT`.
        let addresses = servers.value.split(',');
        let addresses: Vec<&str> =
            addresses.map(|it| it.split_once("://").map_or(it, |(_, address)| address)).collect();
        self.set("servers", &servers, &addresses.join(","))
    }

    /// Returns whether the source uses SASL.
    fn read_protocol(&mut self) -> Result<bool, String> {
        let Some(protocol) = self.take(&["security.protocol"]) else {
            let needs_it =
                |it: &&Property| it.name.starts_with("sasl.") || it.name.starts_with("ssl.");
            return match self.all.values().find(needs_it) {
                Some(first) => Err(first.error("needs security.protocol, such as SASL_SSL or SSL")),
                None => Ok(false),
            };
        };
        let (tls, uses_sasl) = match protocol.value.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => ("false", false),
            "SSL" => ("true", false),
            "SASL_PLAINTEXT" => ("false", true),
            "SASL_SSL" => ("true", true),
            _ => return Err(protocol.error("must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")),
        };
        self.set("tls", &protocol, tls)?;
        Ok(uses_sasl)
    }

    fn read_sasl(&mut self) -> Result<(), String> {
        let mechanism = self.take(&["sasl.mechanism", "sasl.mechanisms"]);
        if !self.configured.contains(&"sasl_mechanism") {
            // The clients' default is Kerberos.
            let mechanism = mechanism.ok_or_else(|| {
                format!("sasl.mechanism is missing: set it to {MECHANISM_VALUES}")
            })?;
            let name = typed::value(&mechanism.value);
            SaslMechanism::parse(name).map_err(|_| mechanism.error(unsupported_mechanism(name)))?;
            self.set("sasl_mechanism", &mechanism, name)?;
        }
        if let Some(jaas) = self.take(&["sasl.jaas.config"]) {
            return self.read_jaas(&jaas);
        }
        for (field, name) in [("user", "sasl.username"), ("password", "sasl.password")] {
            if let Some(property) = self.take(&[name]) {
                self.set(field, &property, &property.value)?;
            } else if !self.source.has(field) {
                let fix = format!("add it or sasl.jaas.config, or set the source's {field}");
                return Err(format!("{name} is missing: {fix}"));
            }
        }
        Ok(())
    }

    fn read_jaas(&mut self, jaas: &Property) -> Result<(), String> {
        let login = Login::parse(typed::value(&jaas.value)).ok_or_else(|| jaas.error(JAAS_FORM))?;
        if !matches!(login.module.as_str(), "PlainLoginModule" | "ScramLoginModule") {
            let why = "has an unsupported class: use PlainLoginModule or ScramLoginModule";
            return Err(jaas.error(why));
        }
        // These modules have no other option.
        if login.options.get("tokenauth").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            let why = "has tokenauth, but delegation tokens are not supported: use a SCRAM user";
            return Err(jaas.error(why));
        }
        for (field, option) in [("user", "username"), ("password", "password")] {
            if let Some(value) = login.options.get(option) {
                self.set(field, jaas, value)?;
            }
            if !self.source.has(field) {
                return Err(jaas.error(format!("has no {option}, and {JAAS_FORM}")));
            }
        }
        Ok(())
    }

    fn read_tls(&mut self) -> Result<(), String> {
        self.read_store("ssl.truststore", "ca_file")?;
        self.read_store("ssl.keystore", "cert_file")?;
        self.read_store("ssl.keystore", "key_file")?;
        self.read_path("ssl.ca.location", "ca_file")?;
        self.read_path("ssl.certificate.location", "cert_file")?;
        self.read_path("ssl.key.location", "key_file")?;
        self.read_pem(&["ssl.truststore.certificates", "ssl.ca.pem"], "ca_file")?;
        self.read_pem(&["ssl.keystore.certificate.chain", "ssl.certificate.pem"], "cert_file")?;
        self.read_pem(&["ssl.keystore.key", "ssl.key.pem"], "key_file")?;
        let is_imported = |source: &MirrorSource, field: &'static str| {
            self.imported.contains(&field) || source.inline_pems.contains_key(field)
        };
        let (has_key, has_ca) =
            (is_imported(self.source, "key_file"), is_imported(self.source, "ca_file"));
        if let Some(password) = self.take(&["ssl.key.password"]).filter(|_| has_key) {
            let fix = "decrypt the key with 'openssl pkey -in KEY -out NEW', and remove this line";
            return Err(password.error(format!("is not supported: {fix}")));
        }
        // Kafka's clients do not use their brokers' CAs for the registry.
        if has_ca && self.source.schemas_url.is_some() && self.source.schemas_ca_file.is_none() {
            self.source.schemas_ca_file = Some(PathBuf::from(SYSTEM_CAS));
            self.imported.push("schemas_ca_file");
        }
        Ok(())
    }

    /// Reads the properties of one of Java's stores, which must be a PEM file.
    fn read_store(&mut self, store: &str, field: &'static str) -> Result<(), String> {
        let format = self.take(&[&format!("{store}.type")]);
        // Only a binary store has a password, and that is rejected or overridden.
        self.take(&[&format!("{store}.password")]);
        let Some(location) = self.take(&[&format!("{store}.location")]) else { return Ok(()) };
        let is_pem = match format {
            Some(format) => format.value.eq_ignore_ascii_case("PEM"),
            None => [".pem", ".crt"].iter().any(|extension| location.value.ends_with(extension)),
        };
        if is_pem || self.configured.contains(&field) {
            return self.read_path(&location.name, field);
        }
        let fix = if store.ends_with("keystore") {
            "set the source's cert_file and key_file to PEM files, which 'openssl pkcs12 -nodes -in STORE' exports".to_owned()
        } else {
            format!(
                "remove it if a public CA signed the certificates, or set the source's {field} to a PEM file, which 'keytool -list -rfc -keystore STORE' exports"
            )
        };
        Err(location.error(format!("is a JKS or PKCS12 store, which is not supported: {fix}")))
    }

    fn read_path(&mut self, name: &str, field: &'static str) -> Result<(), String> {
        // librdkafka's `probe` selects the system's CAs.
        let Some(location) = self.take(&[name]).filter(|it| it.value != "probe") else {
            return Ok(());
        };
        match parse_path(&location.value) {
            Ok(path) => self.set(field, &location, &self.directory.join(path).to_string_lossy()),
            // This reports the mistake, unless the field is overridden.
            Err(_) => self.set(field, &location, &location.value),
        }
    }

    /// Reads PEM text that takes the place of the file `field`.
    fn read_pem(&mut self, names: &[&str], field: &'static str) -> Result<(), String> {
        let Some(property) = self.take(names) else { return Ok(()) };
        if self.imported.contains(&field) {
            return Err(property.error("conflicts with the location of a file: remove one of them"));
        }
        if !self.source.has(field) {
            let content = property.value.as_bytes();
            let checked = match field {
                "key_file" => pem::private_key(content).map(drop),
                _ => pem::certificates(content).map(drop),
            };
            checked.map_err(|why| property.error(why))?;
            self.source.inline_pems.insert(field, property.value);
        }
        Ok(())
    }

    fn read_registry(&mut self) -> Result<(), String> {
        let mut in_url = None;
        if let Some(urls) = self.take(&["schema.registry.url"]) {
            let mut bare = Vec::new();
            for url in typed::value(&urls.value).split(',') {
                let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + 3));
                let (user_info, address) = rest.rsplit_once('@').unwrap_or(("", rest));
                if !user_info.is_empty() {
                    let value = percent_decode_str(user_info).decode_utf8_lossy().into_owned();
                    in_url = Some(Property { value, ..urls.clone() });
                }
                bare.push(format!("{scheme}{address}"));
            }
            self.set("schemas_url", &urls, &bare.join(","))?;
        }
        if self.source.schemas_url.is_none() {
            return Ok(());
        }
        self.read_store("schema.registry.ssl.truststore", "schemas_ca_file")?;
        self.read_path("schema.registry.ssl.ca.location", "schemas_ca_file")?;
        let mut take = |name: &str| self.take(&[name, &format!("schema.registry.{name}")]);
        let (given, kind) = (take("basic.auth.user.info"), take("basic.auth.credentials.source"));
        let user_info = match kind {
            None => given.or(in_url),
            Some(kind) => match kind.value.to_ascii_uppercase().as_str() {
                "USER_INFO" => given.or(in_url),
                "URL" => in_url.or(given),
                "SASL_INHERIT" => {
                    let login = self.source.user.as_ref().zip(self.source.password.as_ref());
                    let (user, password) = login.ok_or_else(|| kind.error("needs a SASL user"))?;
                    Some(Property { value: format!("{user}:{password}"), ..kind })
                }
                _ => return Err(kind.error("must be USER_INFO, URL or SASL_INHERIT")),
            },
        };
        let Some(user_info) = user_info else { return Ok(()) };
        let parts = user_info.value.split_once(':');
        let (user, password) = parts.ok_or_else(|| user_info.error("needs USER:PASSWORD"))?;
        self.set("schemas_user", &user_info, user)?;
        self.set("schemas_password", &user_info, password)
    }

    /// Rejects the remaining security properties, and records the others for a warning.
    fn check_unread(&mut self) -> Result<(), String> {
        let mut unread: Vec<&Property> = self.unread.values().collect();
        unread.sort_by_key(|property| property.line);
        for property in unread {
            let name = property.name.to_ascii_lowercase();
            let is_security =
                name.split(['.', '_', '-']).any(|word| SECURITY_WORDS.contains(&word));
            if is_security && !self.is_moot(property) {
                check_security(property)?;
            } else {
                let line = format!("line {}", property.line);
                self.source.unused_properties.push(property.shown_name().map_or(line, Into::into));
            }
        }
        Ok(())
    }

    /// Whether a property belongs to a feature that is off, or repeats another under a prefix such
    /// as `consumer.`.
    fn is_moot(&self, Property { name, value, .. }: &Property) -> bool {
        let is_registrys = name.starts_with("schema.registry.") || name.starts_with("basic.auth.");
        let prefixes = ["consumer.", "producer.", "admin.", "schema.registry."];
        let original = prefixes.iter().find_map(|prefix| self.all.get(name.strip_prefix(prefix)?));
        (name.starts_with("ssl.") && !self.source.tls)
            || (name.starts_with("sasl.") && self.source.user.is_none())
            || (is_registrys && self.source.schemas_url.is_none())
            || original.is_some_and(|original| original.value == *value)
    }
}

/// Accepts a security property only if it asks for what a mirror does anyway.
fn check_security(property: &Property) -> Result<(), String> {
    const VERIFIES: &str = "cannot be turned off: remove it, and connect to a host name that the source's certificate covers";
    const VERSIONS: &str =
        "cannot be honoured: remove it, and the mirror negotiates TLS 1.2 or 1.3";
    let value = property.value.to_ascii_lowercase();
    let (is_accepted, why) = match property.name.trim_start_matches("schema.registry.") {
        "ssl.endpoint.identification.algorithm" => (value == "https", VERIFIES),
        "enable.ssl.certificate.verification" => (value == "true", VERIFIES),
        "ssl.protocol" => (matches!(value.as_str(), "tls" | "tlsv1.2" | "tlsv1.3"), VERSIONS),
        "ssl.enabled.protocols" => (value.contains("tlsv1.2"), VERSIONS),
        "sasl.username" | "sasl.password" => (false, "conflicts with sasl.jaas.config: remove one"),
        name if name.starts_with("bearer.") => {
            (false, "is not supported: use basic.auth.user.info")
        }
        _ => (
            value.is_empty(),
            "is not supported: correct its name, or remove it if the source does not need it",
        ),
    };
    if is_accepted { Ok(()) } else { Err(property.error(why)) }
}

fn unsupported_mechanism(name: &str) -> String {
    let name = name.to_ascii_uppercase();
    let fix = match name.as_str() {
        "AWS_MSK_IAM" => "turn on SASL/SCRAM for the cluster, and use SCRAM-SHA-512".to_owned(),
        "GSSAPI" | "OAUTHBEARER" => {
            format!("use a password or an API key, with {MECHANISM_VALUES}")
        }
        _ => return format!("must be {MECHANISM_VALUES}"),
    };
    format!("is {name}, which is not supported: {fix}")
}

/// Recognizes the blanks of providers' templates, and references to Kafka's config providers.
fn is_placeholder(value: &str) -> bool {
    let inside = |open, close| value.strip_circumfix(open, close);
    // A password may be in angle brackets too, but is more than words.
    let is_words = |text: &str| text.chars().all(|c| c.is_alphabetic() || " _-.:<>".contains(c));
    inside("{{", "}}").or(inside("${", "}")).is_some() || inside("<", ">").is_some_and(is_words)
}
