//! Where a command reads and writes its files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_remote::format::ListedObject;

use super::Damage;
use super::meter::Meter;
use super::remote::Remote;
use crate::args::BackupLocation;
use crate::failure::Failure;
use crate::local_paths;

/// The place of a backup, as the user gave it.
#[derive(Clone)]
pub(crate) enum Location {
    Directory(PathBuf),
    Bucket(Remote),
}

impl Location {
    /// Validates the arguments, without accessing the location.
    pub(crate) fn new(arguments: &BackupLocation) -> Result<Self, Failure> {
        let path = Path::new(&arguments.location);
        match local_paths::scheme(path) {
            None if path.is_empty() => Err(Failure::usage("the location is empty")),
            None => Ok(Self::Directory(path.to_owned())),
            Some(scheme) if scheme.eq_ignore_ascii_case("s3") => {
                Remote::open(&path.to_string_lossy(), arguments.store).map(Self::Bucket)
            }
            // The rest of the URL may hold a password.
            Some(scheme) => Err(Failure::usage(format!("{scheme}:// URLs are not supported"))
                .hint(
                    "give a directory, or s3://BUCKET/PREFIX with the server in AWS_ENDPOINT_URL",
                )),
        }
    }
}

/// The data files of a backup, or the objects of a tiered topic.
#[derive(Clone)]
pub(crate) struct Files {
    pub(super) location: Location,
    /// The files that have the format of tiered storage, by their paths.
    pub(super) tiered: Arc<BTreeMap<String, ListedObject>>,
    pub(crate) meter: Meter,
}

impl Files {
    pub(super) fn new(location: Location) -> Self {
        Self { location, tiered: Arc::default(), meter: Meter::default() }
    }

    pub(super) fn damage(&self, file: &str, problem: impl std::fmt::Display) -> Damage {
        match &self.location {
            Location::Directory(path) => Damage::new(&path.join(file), problem),
            Location::Bucket(remote) => remote.damage(file, problem),
        }
    }
}
