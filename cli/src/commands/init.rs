//! `cluster init`: writes the certificates and the configuration of a secured cluster.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use highwater_certificates::{Authority, Holder, Identity, Validity};
use highwater_platform::private;
use serde_json::json;
use tokio_rustls::rustls::pki_types::ServerName;

use super::{Session, report};
use crate::args::ClusterInit;
use crate::env;
use crate::failure::Failure;

const CONFIG_FILE: &str = "broker.toml";
const AUTHORITY_DAYS: u32 = 20 * 365;

pub(super) fn run(session: &Session, arguments: ClusterInit) -> Result<(), Failure> {
    let ClusterInit { directory, hosts, names, days } = arguments;
    if let Some(host) =
        hosts.iter().chain(&names).find(|it| ServerName::try_from(it.as_str()).is_err())
    {
        return Err(Failure::usage(format!("'{host}' is not a host name or IP address"))
            .hint("separate the hosts with spaces, and give no port"));
    }
    if let Some((_, host)) = hosts.iter().enumerate().find(|(at, host)| hosts[..*at].contains(host))
    {
        return Err(Failure::usage(format!("'{host}' is listed twice")));
    }
    let from = UNIX_EPOCH + Duration::from_millis(env::wall_ms().unsigned_abs());
    let ids = write_cluster(&directory, &hosts, &names, Validity { from, days });
    let ids = ids.map_err(|error| {
        Failure::error(format!("cannot write {}: {error}", directory.display()))
    })?;
    let directory = directory.display();
    let lines = hosts.iter().map(|host| {
        format!(
            "{directory}/{host}: node {}; copy its files to /etc/highwater on {host}",
            ids[host]
        )
    });
    let summary = Vec::from_iter(lines.chain([format!("{directory}/ca.pem: the CA for clients")]));
    report(session, &json!({"nodes": ids}), &summary.join("\n"))
}

/// Returns the ID of every node in `directory`, by host.
fn write_cluster(
    directory: &Path,
    hosts: &[String],
    names: &[String],
    validity: Validity,
) -> io::Result<BTreeMap<String, u64>> {
    private::create_dir_all(directory)?;
    let mut ids = existing_nodes(directory)?;
    // A later node joins the existing ones.
    let seeds = if ids.is_empty() { hosts.to_vec() } else { ids.keys().cloned().collect() };
    let (nodes_ca, nodes_ca_certificate) = open_authority(directory, "nodes-ca", validity)?;
    let (clients_ca, _) = open_authority(directory, "ca", validity)?;
    for host in hosts {
        let folder = directory.join(host);
        private::create_dir_all(&folder)?;
        if !ids.contains_key(host) {
            let id = ids.values().max().map_or(1, |last| last + 1);
            write(&folder.join(CONFIG_FILE), &config(id, host, names, &seeds))?;
            ids.insert(host.clone(), id);
        }
        let names = [std::slice::from_ref(host), names].concat();
        let server = clients_ca.issue(host, Holder::Server(&names), validity);
        let node = nodes_ca.issue(host, Holder::Node(ids[host]), validity);
        write_identity(&folder, "broker", &server.map_err(io::Error::other)?)?;
        write_identity(&folder, "node", &node.map_err(io::Error::other)?)?;
        write(&folder.join("nodes-ca.pem"), &nodes_ca_certificate)?;
    }
    Ok(ids)
}

fn existing_nodes(directory: &Path) -> io::Result<BTreeMap<String, u64>> {
    let mut ids = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path().join(CONFIG_FILE);
        if entry.file_type()?.is_dir() && path.try_exists()? {
            let config: toml::Table =
                fs::read_to_string(&path)?.parse().map_err(io::Error::other)?;
            let id = config.get("node").and_then(|node| node.get("id")?.as_integer());
            let id =
                id.ok_or_else(|| io::Error::other(format!("{} has no node.id", path.display())))?;
            ids.insert(entry.file_name().to_string_lossy().into_owned(), id.unsigned_abs());
        }
    }
    Ok(ids)
}

/// Returns a CA with its certificate, and creates it if neither of its files exists.
fn open_authority(
    directory: &Path,
    name: &str,
    validity: Validity,
) -> io::Result<(Authority, String)> {
    let [certificate, key] = ["pem", "key"].map(|kind| directory.join(format!("{name}.{kind}")));
    if !certificate.try_exists()? && !key.try_exists()? {
        let identity = Authority::generate(name, Validity { days: AUTHORITY_DAYS, ..validity });
        write_identity(directory, name, &identity.map_err(io::Error::other)?)?;
    }
    let read = |path: &Path| {
        fs::read_to_string(path)
            .map_err(|error| io::Error::other(format!("{}: {error}", path.display())))
    };
    Ok((Authority::open(name, &read(&key)?).map_err(io::Error::other)?, read(&certificate)?))
}

fn write_identity(folder: &Path, name: &str, identity: &Identity) -> io::Result<()> {
    write(&folder.join(format!("{name}.key")), &identity.key)?;
    fs::write(folder.join(format!("{name}.pem")), &identity.certificate)
}

/// Writes a file that only its owner can read.
fn write(path: &Path, text: &str) -> io::Result<()> {
    let mut file = private::file_options().write(true).create(true).truncate(true).open(path)?;
    private::close_file(&file)?;
    file.write_all(text.as_bytes())
}

fn config(id: u64, host: &str, names: &[String], seeds: &[String]) -> String {
    let bracketed =
        |host: &str| if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let seeds = Vec::from_iter(seeds.iter().map(|seed| format!("{}:7421", bracketed(seed))));
    let (any, host) = (if host.contains(':') { "[::]" } else { "0.0.0.0" }, bracketed(host));
    let names = Vec::from_iter(names.iter().filter(|name| !name.contains(':')));
    format!(
        r#"[node]
id = {id}
data_dir = "/var/lib/highwater"
seeds = {seeds:?}

[auth]
initial = "on"

[listen]
client = "{any}:7420"
advertise = "{host}:7420"
internal = "{any}:7421"
internal_advertise = "{host}:7421"

[kafka]
listen = "{any}:9092"
advertise = "{host}:9092"

[web]
listen = "{any}:7424"
advertise = "{host}:7424"
hosts = {names:?}

[schemas]
listen = "{any}:8081"

[tls]
cert_file = "/etc/highwater/broker.pem"
key_file = "/etc/highwater/broker.key"

[internal_tls]
ca_file = "/etc/highwater/nodes-ca.pem"
cert_file = "/etc/highwater/node.pem"
key_file = "/etc/highwater/node.key"
"#
    )
}
