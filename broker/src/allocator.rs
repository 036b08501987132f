//! The `broker` binary's allocator: mimalloc, through its fastest entry points.
//!
//! Each incoming batch is a large, short-lived allocation. The C library's allocator returns such
//! blocks to the kernel, which zeroes them again for the next batch. That costs a fifth of a loaded
//! broker's CPU time (docs/adr/0015-bodies-without-copies.md).
#![expect(unsafe_code, reason = "an allocator cannot be written without it")]

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_long;

use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_option_get, mi_option_set, mi_option_t, mi_realloc,
    mi_realloc_aligned, mi_zalloc, mi_zalloc_aligned,
};

/// `mi_option_purge_delay`, which the bindings do not name.
const PURGE_DELAY: mi_option_t = 15;
const DEFAULT_PURGE_DELAY_MS: c_long = 1_000;
/// How long freed memory stays resident. A busy node reuses it sooner.
const PURGE_DELAY_MS: c_long = 100;

/// Unlike the `mimalloc` crate, this requests an alignment only if a block might lack it. The
/// aligned functions take a slow path for most sizes that are not a power of two.
pub(crate) struct Allocator;

/// Whether every block of mimalloc has this layout's alignment.
fn is_always_aligned(layout: Layout) -> bool {
    layout.align() <= size_of::<usize>()
}

// SAFETY: mimalloc is thread-safe and never unwinds. It returns null or a block of the requested
// size, which is aligned to a word or to the requested alignment. `mi_free` and both `realloc`
// functions accept any of its blocks.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if is_always_aligned(layout) {
            // SAFETY: any size is valid.
            return unsafe { mi_malloc(layout.size()) }.cast();
        }
        // SAFETY: a layout's alignment is a power of two.
        unsafe { mi_malloc_aligned(layout.size(), layout.align()) }.cast()
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if is_always_aligned(layout) {
            // SAFETY: any size is valid.
            return unsafe { mi_zalloc(layout.size()) }.cast();
        }
        // SAFETY: a layout's alignment is a power of two.
        unsafe { mi_zalloc_aligned(layout.size(), layout.align()) }.cast()
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if is_always_aligned(layout) {
            // SAFETY: the caller passes a live block of this allocator.
            return unsafe { mi_realloc(block.cast(), size) }.cast();
        }
        // SAFETY: the caller passes a live block of this allocator, and its layout.
        unsafe { mi_realloc_aligned(block.cast(), size, layout.align()) }.cast()
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: the caller passes a live block of this allocator.
        unsafe { mi_free(block.cast()) }
    }
}

/// Returns freed memory to the system sooner, unless `MIMALLOC_PURGE_DELAY` sets another delay.
/// Batches vary in size, so a second of freed ones would double a loaded node's memory.
/// `main` calls this first, because mimalloc does not synchronize its options.
pub(crate) fn shorten_purge_delay() {
    // SAFETY: the calls take no pointers, and no other thread is running yet. The comparison also
    // protects another option, should a later mimalloc renumber them.
    unsafe {
        if mi_option_get(PURGE_DELAY) == DEFAULT_PURGE_DELAY_MS {
            mi_option_set(PURGE_DELAY, PURGE_DELAY_MS);
        }
    }
}
