//! Generates development TLS certificates: two CAs, and certificates for nodes and clients.
//!
//! Not for production: all private keys are written unencrypted to one directory.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Parser;
use highwater_certificates::{Authority, Holder, Validity};
use highwater_examples::env;

/// Generates development TLS certificates for inter-node traffic, the client listeners and one
/// client.
#[derive(Debug, Parser)]
struct Cli {
    /// The output directory; must be empty or not exist yet.
    folder: PathBuf,
    /// The number of nodes; their IDs start at 1.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    nodes: u64,
    /// A host name or IP address that clients connect to, in addition to localhost, 127.0.0.1 and
    /// ::1; may be repeated.
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// The validity period, in days.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=3_650))]
    days: u32,
    /// Do nothing if the directory has certificates already.
    #[arg(long)]
    if_missing: bool,
}

fn write(path: &Path, text: &str, mode: u32) -> anyhow::Result<()> {
    let mut options = fs::OpenOptions::new();
    let file = options.write(true).create_new(true).mode(mode).open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}

fn main() -> anyhow::Result<()> {
    let Cli { folder, nodes, hosts, days, if_missing } = Cli::parse();
    // The last file that a complete run writes.
    if if_missing && folder.join("client.key").try_exists()? {
        return Ok(());
    }
    anyhow::ensure!(!folder.to_string_lossy().contains("://"), "expected a directory, not a URL");
    let entries = fs::create_dir_all(&folder).and_then(|()| fs::read_dir(&folder));
    let mut entries =
        entries.with_context(|| format!("cannot create the directory {}", folder.display()))?;
    // Docker creates a mounted directory before the container starts.
    if entries.next().is_some() {
        bail!(
            "{} already exists and is not empty; delete it or choose another directory",
            folder.display()
        );
    }
    let validity = Validity { from: env::wall_clock(), days };
    // A CA's key is not saved, so it cannot sign anything later.
    let authority = |name: &str| {
        let identity = Authority::generate(name, validity)?;
        write(&folder.join(format!("{name}.pem")), &identity.certificate, 0o644)?;
        anyhow::Ok(Authority::open(name, &identity.key)?)
    };
    let issue = |authority: &Authority, name: &str, holder: Holder<'_>| {
        let identity = authority.issue(name, holder, validity)?;
        write(&folder.join(format!("{name}.pem")), &identity.certificate, 0o644)?;
        write(&folder.join(format!("{name}.key")), &identity.key, 0o600)
    };
    let (nodes_ca, clients_ca) = (authority("nodes-ca")?, authority("clients-ca")?);
    (1..=nodes).try_for_each(|id| issue(&nodes_ca, &format!("node-{id}"), Holder::Node(id)))?;
    issue(&clients_ca, "broker", Holder::Server(&hosts))?;
    issue(&clients_ca, "client", Holder::Client)?;

    println!(
        "{}: good for {days} days\n  \
         among nodes   nodes-ca.pem, node-1.pem and node-1.key to node-{nodes}.key\n  \
         for clients   clients-ca.pem, broker.pem and broker.key, client.pem and client.key",
        folder.display()
    );
    Ok(())
}
