//! The `profile` subcommands: `create`, `use`, `list` and `delete`. None of them connects to a
//! broker.

use std::path::PathBuf;

use highwater_client::SERVERS_VARIABLE;
use serde_json::json;

use crate::args::{
    Credentials, Global, PROFILE_VARIABLE, Profile as ProfileCommand, Tls, clean_value, env_var,
};
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, notice, table};
use crate::profile::{Profile, Profiles, Source, file_path, resolve};
use crate::views::ProfileView;

pub(crate) fn run(
    subcommand: ProfileCommand,
    global: Global,
    format: Format,
) -> Result<(), Failure> {
    let path = file_path()?;
    let mut profiles = Profiles::load(&path)?;
    match subcommand {
        ProfileCommand::Create { name, servers } => {
            if profiles.profiles.contains_key(&name) {
                return Err(Failure::error(format!("profile '{name}' already exists"))
                    .hint(format!("run 'broker-cli profile delete {name}' first")));
            }
            // Store absolute paths, because the profile will be used from other directories.
            let credentials = Credentials {
                api_key_file: global.credentials.api_key_file.map(absolute_path),
                password_file: global.credentials.password_file.map(absolute_path),
                ..global.credentials
            };
            let profile = Profile::from(absolute_socket(servers))
                .with_tls(absolute(global.tls))
                .with_credentials(credentials);
            profile.builder()?;
            profiles.profiles.insert(name.clone(), profile);
            profiles.current.get_or_insert_with(|| name.clone());
            profiles.save(&path)?;
            notice(&format!("created profile {name}"));
            if profiles.current.as_ref() == Some(&name) {
                warn_if_overridden(&profiles);
            }
            output::data(format, &view(&profiles, &name))
        }
        ProfileCommand::Use { name } => {
            profiles.get(&name)?;
            profiles.current = Some(name.clone());
            profiles.save(&path)?;
            let view = view(&profiles, &name);
            notice(&match view.in_use {
                true => format!("using profile {name}"),
                false => format!("made profile {name} the default"),
            });
            warn_if_overridden(&profiles);
            output::data(format, &view)
        }
        ProfileCommand::Delete { name } => {
            if profiles.profiles.remove(&name).is_none() {
                return Err(Failure::new(
                    Exit::NotFound,
                    format!("profile '{name}' does not exist"),
                ));
            }
            let was_default = profiles.current.take_if(|current| *current == name).is_some();
            profiles.save(&path)?;
            notice(&format!("deleted profile {name}"));
            if was_default && let Ok((Profile { servers, .. }, _)) = in_effect(&profiles) {
                notice(&format!(
                    "warning: no profile is the default now, and commands go to {servers}"
                ));
            }
            output::data(format, &json!({"name": name, "deleted": true}))
        }
        ProfileCommand::List => {
            let (named, servers) =
                (global.profile.and_then(clean_value), env_var(SERVERS_VARIABLE));
            let server = global.server.and_then(clean_value);
            let source = resolve(server, named.as_deref(), servers, || Ok(profiles.clone()));
            let source = source.ok().map(|(_, source)| source);
            let names = profiles.profiles.keys();
            let rows: Vec<_> =
                names.map(|name| view_with(&profiles, name, source.as_ref())).collect();
            output::show(format, &rows, |rows| {
                table(
                    &["name", "servers", "in use"],
                    rows.iter().map(|row| {
                        let used = match (row.in_use, row.current) {
                            (true, _) => "yes",
                            (false, true) => "overridden",
                            (false, false) => "",
                        };
                        [row.name.clone(), row.servers.clone(), used.to_owned()]
                    }),
                )
            })?;
            warn_if_overridden(&profiles);
            Ok(())
        }
    }
}

/// Returns the settings of a command that has neither `--server` nor `--profile`.
fn in_effect(profiles: &Profiles) -> Result<(Profile, Source), Failure> {
    let (named, servers) = (env_var(PROFILE_VARIABLE), env_var(SERVERS_VARIABLE));
    resolve(None, named.as_deref(), servers, || Ok(profiles.clone()))
}

fn warn_if_overridden(profiles: &Profiles) {
    let Some(default) = &profiles.current else { return };
    let (profile, variable) = match in_effect(profiles) {
        Ok((_, source)) if source.is_profile(default) => return,
        Ok((profile, Source::ServersVariable)) => (profile, SERVERS_VARIABLE),
        Ok((profile, _)) => (profile, PROFILE_VARIABLE),
        Err(failure) => {
            return notice(&format!("warning: commands will fail: {}", failure.message()));
        }
    };
    notice(&format!(
        "warning: commands go to {}, because {variable} is set; unset it to use profile {default}",
        profile.servers
    ));
}

fn view(profiles: &Profiles, name: &str) -> ProfileView {
    view_with(profiles, name, in_effect(profiles).ok().map(|(_, source)| source).as_ref())
}

fn view_with(profiles: &Profiles, name: &str, in_effect: Option<&Source>) -> ProfileView {
    ProfileView {
        name: name.to_owned(),
        servers: profiles.profiles[name].servers.clone(),
        current: profiles.current.as_deref() == Some(name),
        in_use: in_effect.is_some_and(|source| source.is_profile(name)),
    }
}

/// Makes the path of an admin socket absolute; network addresses stay as they are.
fn absolute_socket(servers: String) -> String {
    let Some(path) = servers.strip_prefix("unix:") else { return servers };
    format!("unix:{}", absolute_path(path.trim_prefix("//").into()).display())
}

fn absolute(tls: Tls) -> Tls {
    Tls {
        ca_file: tls.ca_file.map(absolute_path),
        cert_file: tls.cert_file.map(absolute_path),
        key_file: tls.key_file.map(absolute_path),
    }
}

fn absolute_path(path: PathBuf) -> PathBuf {
    // A path that starts with `~` does not depend on the working directory.
    match path.starts_with("~") || path.is_empty() {
        true => path,
        false => std::path::absolute(&path).unwrap_or(path),
    }
}
