//! The `profile` subcommands: `create`, `use`, `list` and `delete`. None of them connects to a
//! broker.

use std::path::PathBuf;

use crate::args::{Global, Profile as Verb, Proof, Tls};
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, notice, table};
use crate::profile::{Profile, Profiles, file};
use crate::shapes::ProfileShape;

pub(crate) fn run(verb: Verb, global: Global, output: Option<Format>) -> Result<(), Failure> {
    let path = file()?;
    let mut profiles = Profiles::load(&path)?;
    match verb {
        Verb::Create { name, servers } => {
            if profiles.profiles.contains_key(&name) {
                return Err(Failure::error(format!("profile '{name}' already exists"))
                    .mend(format!("run 'broker-cli profile delete {name}' first")));
            }
            // Store absolute paths, because the profile will be used from other directories.
            let proof = Proof {
                api_key_file: global.proof.api_key_file.map(in_full),
                password_file: global.proof.password_file.map(in_full),
                ..global.proof
            };
            let profile = Profile::from(absolute_socket(servers))
                .with_tls(absolute(global.tls))
                .with_proof(proof);
            profile.builder()?;
            profiles.profiles.insert(name.clone(), profile);
            profiles.current.get_or_insert_with(|| name.clone());
            profiles.save(&path)?;
            notice(&format!("created profile {name}"));
        }
        Verb::Use { name } => {
            profiles.get(&name)?;
            profiles.current = Some(name.clone());
            profiles.save(&path)?;
            notice(&format!("using profile {name}"));
        }
        Verb::Delete { name } => {
            if profiles.profiles.remove(&name).is_none() {
                return Err(Failure::new(
                    Exit::NotFound,
                    format!("profile '{name}' does not exist"),
                ));
            }
            if profiles.current.as_deref() == Some(name.as_str()) {
                profiles.current = None;
            }
            profiles.save(&path)?;
            notice(&format!("deleted profile {name}"));
        }
        Verb::List { out } => {
            let current = profiles.current.as_deref();
            let rows: Vec<ProfileShape> = profiles
                .profiles
                .iter()
                .map(|(name, profile)| ProfileShape {
                    name: name.clone(),
                    servers: profile.servers.clone(),
                    current: current == Some(name.as_str()),
                })
                .collect();
            return output::show(out.format.or(output).unwrap_or_default(), &rows, |rows| {
                table(
                    &["name", "servers", "in use"],
                    rows.iter().map(|row| {
                        let used = if row.current { "yes" } else { "" };
                        [row.name.clone(), row.servers.clone(), used.to_owned()]
                    }),
                )
            });
        }
    }
    Ok(())
}

/// Makes the path of an admin socket absolute; network addresses stay as they are.
fn absolute_socket(servers: String) -> String {
    let Some(path) = servers.strip_prefix("unix:") else { return servers };
    format!("unix:{}", in_full(path.strip_prefix("//").unwrap_or(path).into()).display())
}

fn absolute(tls: Tls) -> Tls {
    Tls {
        ca_file: tls.ca_file.map(in_full),
        cert_file: tls.cert_file.map(in_full),
        key_file: tls.key_file.map(in_full),
    }
}

fn in_full(path: PathBuf) -> PathBuf {
    // A path that starts with `~` does not depend on the working directory.
    match path.starts_with("~") || path.as_os_str().is_empty() {
        true => path,
        false => std::path::absolute(&path).unwrap_or(path),
    }
}
