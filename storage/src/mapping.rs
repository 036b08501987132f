//! Read-only file mappings and the SIGBUS handler.
//!
//! Reads return `Bytes` that keep the mapping alive. This module never writes or resizes a file.
#![expect(unsafe_code, reason = "slicing a mapped file requires it; see `Slice`")]

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::ptr;
use std::sync::Arc;

use bytes::Bytes;
use highwater_platform::{HAS_COHERENT_MAPPINGS, platform};
use memmap2::{MmapOptions, MmapRaw};
use parking_lot::Mutex;

use crate::disk::InUse;

const _: () = assert!(HAS_COHERENT_MAPPINGS, "the broker needs Linux or macOS");

/// A file's device and inode, which outlast its name.
type FileId = (u64, u64);

/// Counts the mappings of each file, so that none is shortened or reused while it has one. Only
/// some file systems can tell that.
#[derive(Debug, Default)]
pub(crate) struct MappedFiles(Mutex<HashMap<FileId, usize>>);

impl MappedFiles {
    pub(crate) fn contains(&self, file: &Metadata) -> bool {
        self.0.lock().contains_key(&(file.dev(), file.ino()))
    }
}

/// A mapping that is counted for as long as it exists.
#[derive(Debug)]
struct CountedMap {
    raw: MmapRaw,
    file: FileId,
    all: Arc<MappedFiles>,
}

impl Drop for CountedMap {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        match all.get_mut(&self.file) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = all.remove(&self.file),
        }
    }
}

/// A shared, read-only mapping of a file from its first byte. It may extend past the file's current
/// end.
#[derive(Debug)]
pub(crate) struct Mapping {
    map: Arc<CountedMap>,
}

impl Mapping {
    /// Maps the first `len` bytes (at least 1) of `file`. The file may be shorter and grow later.
    pub(crate) fn new(
        file: &File,
        metadata: &Metadata,
        len: usize,
        all: &Arc<MappedFiles>,
    ) -> io::Result<Self> {
        let raw = MmapOptions::new().len(len).map_raw_read_only(file)?;
        let file = (metadata.dev(), metadata.ino());
        *all.0.lock().entry(file).or_default() += 1;
        Ok(Self { map: Arc::new(CountedMap { raw, file, all: Arc::clone(all) }) })
    }

    /// Length of the mapping in bytes; the file may be shorter.
    pub(crate) fn len(&self) -> usize {
        self.map.raw.len()
    }

    /// Returns a tracker of references to this mapping and its slices.
    pub(crate) fn lease(&self) -> InUse {
        InUse::new(&self.map)
    }

    /// Returns a slice that keeps the mapping alive. The caller must have checked that the range
    /// lies within the file. Panics if it exceeds the mapping, which is a bug in this crate.
    pub(crate) fn slice(&self, offset: usize, len: usize) -> Bytes {
        let end = offset.checked_add(len);
        assert!(end.is_some_and(|end| end <= self.len()), "a slice extends past its mapping");
        Bytes::from_owner(Slice { map: Arc::clone(&self.map), offset, len })
    }
}

/// An immutable range of a mapping.
struct Slice {
    map: Arc<CountedMap>,
    offset: usize,
    len: usize,
}

impl AsRef<[u8]> for Slice {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: `Mapping::slice` checked that the range lies within the mapping, and `map` keeps
        // it mapped while `self` lives. The mapping is read-only and its address is fixed. The
        // range is below the file's allocated length (`RealDisk` checks it against a length that
        // only grows), so no page is missing. The bytes do not change: the log reads only below its
        // published tail, and never rewrites those bytes (see `DiskFile::read`) unless the file's
        // lease shows that no slice of it is left (`Segment::retire`).
        //
        // The compiler cannot rule out three hazards: another process that shortens the file causes
        // SIGBUS, one that writes to it changes bytes under a `&[u8]`, and a device read error also
        // causes SIGBUS. The directory lock and `MappedFiles` exclude our own processes. A faulty
        // device stops the node (`exit_on_read_fault`).
        unsafe { std::slice::from_raw_parts(self.map.raw.as_ptr().add(self.offset), self.len) }
    }
}

/// Exit code after an unreadable page, the same as for other machine faults.
const EXIT_FAULT: i32 = 1;
/// The size of the buffer for finding the path of an unreadable file.
const PATH_BUFFER_BYTES: usize = 512;

/// Installs a SIGBUS handler that reports the fault on standard error, on Linux with the name of
/// the unreadable file, and exits with code 1.
///
/// Without it the kernel kills the process with no explanation. The handler is process-wide, so
/// only binaries should call this.
pub fn exit_on_read_fault() -> io::Result<()> {
    // The first call is not async-signal-safe, so it must not be left to the handler.
    platform();
    // SAFETY: all zeroes is a valid `sigaction`: no flags, an empty mask, the default handler.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    let handler: extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void) = on_bus_error;
    action.sa_sigaction = handler as libc::sighandler_t;
    action.sa_flags = libc::SA_SIGINFO;
    // SAFETY: `action` is initialized, and its handler has the signature that `SA_SIGINFO` requires
    // and is async-signal-safe. Caveat: it replaces any previous handler, such as another
    // library's.
    match unsafe { libc::sigaction(libc::SIGBUS, &raw const action, ptr::null_mut()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Handles SIGBUS on the faulting thread. It must not allocate, lock or panic.
extern "C" fn on_bus_error(
    _signal: libc::c_int,
    info: *mut libc::siginfo_t,
    _context: *mut libc::c_void,
) {
    // SAFETY: with `SA_SIGINFO` the kernel passes a valid pointer, and SIGBUS comes with an
    // address.
    let address = unsafe { (*info).si_addr() } as usize;
    let mut buffer = [0; PATH_BUFFER_BYTES];
    let file = platform().mapped_path(address, &mut buffer).unwrap_or(b"a mapped file");
    let parts: [&[u8]; 4] = [
        b"broker: cannot read a page of ",
        file,
        b": the disk failed, or another program shortened the file. Exiting. Check the disk; at the ",
        b"next start, corrupt or missing data is repaired from other replicas\n",
    ];
    for part in parts {
        // SAFETY: the pointer and the length are those of a slice.
        unsafe { libc::write(libc::STDERR_FILENO, part.as_ptr().cast(), part.len()) };
    }
    // SAFETY: `_exit` terminates the process without running any of its code.
    unsafe { libc::_exit(EXIT_FAULT) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mapped_address_resolves_to_its_file_path() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        std::fs::write(&path, [7; 8192]).unwrap();
        let file = File::open(&path).unwrap();
        let mapping =
            Mapping::new(&file, &file.metadata().unwrap(), 8192, &Arc::default()).unwrap();
        let slice = mapping.slice(5000, 100);
        let mut buffer = [0; PATH_BUFFER_BYTES];
        let found = platform().mapped_path(slice.as_ptr() as usize, &mut buffer);
        assert_eq!(
            found,
            (!platform().is_portable()).then_some(path.as_os_str().as_encoded_bytes())
        );
    }
}
