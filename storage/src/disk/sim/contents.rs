//! The contents of a simulated file, as sparse pages.

use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) const PAGE: usize = 4096;
pub(super) const SECTOR: usize = 512;

/// A file's content. Pages that were never written are not kept; they read as zeroes.
#[derive(Clone, Debug, Default)]
pub(super) struct FileContents {
    pub(super) len: u64,
    /// Shared with the file's other copy while the two are equal: syncs and crashes copy no bytes.
    pub(super) pages: BTreeMap<u64, Arc<[u8; PAGE]>>,
    /// Per page, a bitmap of the written sectors, since a written sector may hold zeroes.
    pub(super) written: BTreeMap<u64, u8>,
}

impl FileContents {
    pub(super) fn mark_written(&mut self, offset: u64, len: usize) {
        for_each_page(offset, len, |page, at, range| {
            let sectors = at / SECTOR..=(at + range.len() - 1) / SECTOR;
            *self.written.entry(page).or_default() |=
                sectors.fold(0, |all, sector| all | 1 << sector);
        });
    }

    pub(super) fn read(&self, offset: u64, into: &mut [u8]) {
        for_each_page(offset, into.len(), |page, at, range| {
            if let Some(bytes) = self.pages.get(&page) {
                into[range.clone()].copy_from_slice(&bytes[at..at + range.len()]);
            } else {
                into[range].fill(0);
            }
        });
    }

    pub(super) fn page_mut(&mut self, page: u64) -> &mut [u8; PAGE] {
        Arc::make_mut(self.pages.entry(page).or_insert_with(|| Arc::new([0; PAGE])))
    }

    pub(super) fn write(&mut self, offset: u64, from: &[u8]) {
        for_each_page(offset, from.len(), |page, at, range| {
            let bytes = self.page_mut(page);
            bytes[at..at + range.len()].copy_from_slice(&from[range]);
        });
        self.len = self.len.max(offset + from.len() as u64);
    }
}

/// Calls `each(page number, offset in the page, range of the buffer)` for every page that is
/// touched.
pub(super) fn for_each_page(
    offset: u64,
    len: usize,
    mut each: impl FnMut(u64, usize, std::ops::Range<usize>),
) {
    let mut done = 0;
    while done < len {
        let position = offset + done as u64;
        #[expect(clippy::cast_possible_truncation, reason = "a remainder of PAGE is below PAGE")]
        let at = (position % PAGE as u64) as usize;
        let chunk_len = (PAGE - at).min(len - done);
        each(position / PAGE as u64, at, done..done + chunk_len);
        done += chunk_len;
    }
}
