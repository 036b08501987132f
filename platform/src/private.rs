//! Files and directories that other users of the machine cannot read, whatever the umask.
//!
//! The modes leave room for the group, because Kubernetes shares a volume through it. Elsewhere,
//! [`close_directory`] keeps the group out too.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::path::Path;

/// Returns options that create a private file.
pub fn file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o660);
    options
}

/// Creates a private directory, and its missing parents.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    let mut builder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o770);
    builder.recursive(true).create(path)
}

/// Closes an existing directory to other users. A setgid directory stays open to its group.
///
/// If the directory is shared like `/tmp`, or belongs to another user like the root of a volume,
/// this closes its entries for which `is_own` holds instead.
pub fn close_directory(path: &Path, is_own: impl Fn(&str) -> bool) -> io::Result<()> {
    const STICKY: u32 = 0o1000;
    const SETGID: u32 = 0o2000;
    let directory = File::open(path)?;
    let mode = mode_of(&directory)?;
    let others = if mode & SETGID == 0 { 0o077 } else { 0o007 };
    if mode & STICKY == 0 && remove_permissions(&directory, others).is_ok() {
        return Ok(());
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(&is_own) {
            remove_permissions(&File::open(entry.path())?, others)?;
        }
    }
    Ok(())
}

/// Leaves a regular file to its owner alone. Does nothing to a terminal or a pipe.
pub fn close_file(file: &File) -> io::Result<()> {
    if file.metadata()?.is_file() { remove_permissions(file, 0o077) } else { Ok(()) }
}

/// Applies [`close_file`] to standard output, before a secret is printed.
pub fn close_standard_output() -> io::Result<()> {
    cfg_select! {
        unix => close_file(&std::os::fd::AsFd::as_fd(&io::stdout()).try_clone_to_owned()?.into()),
        _ => Ok(()),
    }
}

fn mode_of(file: &File) -> io::Result<u32> {
    cfg_select! {
        unix => Ok(std::os::unix::fs::MetadataExt::mode(&file.metadata()?)),
        _ => file.metadata().map(|_| 0),
    }
}

fn remove_permissions(file: &File, bits: u32) -> io::Result<()> {
    let mode = mode_of(file)?;
    #[cfg(unix)]
    if mode & bits != 0 {
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(mode & !bits))?;
    }
    Ok(())
}

#[cfg(all(test, unix))]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn directory_is_closed_unless_it_is_shared() {
        // The directory's mode before and after, and that of its own entry after.
        for (before, after, entry) in
            [(0o755, 0o700, 0o644), (0o2775, 0o2770, 0o644), (0o1777, 0o1777, 0o600)]
        {
            let dir = tempfile::tempdir().unwrap();
            let set = |path: &Path, mode| {
                fs::set_permissions(path, PermissionsExt::from_mode(mode)).unwrap()
            };
            for name in ["own", "other"] {
                fs::write(dir.path().join(name), "").unwrap();
                set(&dir.path().join(name), 0o644);
            }
            set(dir.path(), before);
            close_directory(dir.path(), |name| name == "own").unwrap();
            let modes = ["", "own", "other"]
                .map(|it| dir.path().join(it).metadata().unwrap().permissions().mode() & 0o7777);
            assert_eq!(modes, [after, entry, 0o644], "{before:o}");
        }
    }
}
