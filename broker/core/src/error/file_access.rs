//! Advice for a file that the broker's user may not access.
//!
//! In a container, that user differs from the owner of a mounted directory, and is hard to look up.

use std::io;

use highwater_storage::StorageError;
use rustix::process::{getegid, geteuid};

/// Returns the advice to append to the error from reading a file. It is empty unless permission was
/// denied.
pub fn read_advice(error: &io::Error) -> String {
    if error.kind() != io::ErrorKind::PermissionDenied {
        return String::new();
    }
    let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
    format!("; the broker runs as uid {uid} (gid {gid}), which needs read access")
}

/// Returns the advice to append to the error from opening the data directory. It is empty unless
/// permission was denied.
pub(crate) fn data_dir_advice(error: &StorageError) -> String {
    match error {
        StorageError::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
            format!(
                "; the broker runs as uid {uid} (gid {gid}), which needs write access: run 'chown -R \
                 {uid}:{gid}' on the directory (for a bind mount, on the host)"
            )
        }
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_denied_permission_names_the_uid() {
        let uid = format!("uid {} ", geteuid().as_raw());
        for kind in [io::ErrorKind::PermissionDenied, io::ErrorKind::NotFound] {
            let error =
                StorageError::Io { operation: "open", path: "lock".into(), source: kind.into() };
            for advice in [read_advice(&kind.into()), data_dir_advice(&error)] {
                assert_eq!(advice.contains(&uid), kind == io::ErrorKind::PermissionDenied);
            }
        }
    }
}
