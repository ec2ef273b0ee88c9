//! Makes the C library return large blocks to the kernel.
//!
//! After it has freed a large block, glibc keeps blocks of up to 32 MiB in the heap of each thread, and up to twice that
//! unused. The node's budgets do not count that memory, but the limit of its container does.

/// Requests and batches of the usual sizes stay below this, and reuse their memory.
#[cfg(target_env = "gnu")]
const LARGE_BYTES: std::ffi::c_int = 4 << 20;

/// Call it before the first thread starts.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "no crate wraps mallopt, which takes only numbers")]
pub(crate) fn return_large_blocks() {
    use std::ffi::c_int;
    const M_TRIM_THRESHOLD: c_int = -1;
    const M_MMAP_THRESHOLD: c_int = -3;
    unsafe extern "C" {
        safe fn mallopt(parameter: c_int, value: c_int) -> c_int;
    }
    mallopt(M_MMAP_THRESHOLD, LARGE_BYTES);
    mallopt(M_TRIM_THRESHOLD, 2 * LARGE_BYTES);
}

/// Other C libraries do that by themselves.
#[cfg(not(target_env = "gnu"))]
pub(crate) fn return_large_blocks() {}
