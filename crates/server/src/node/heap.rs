//! The memory that this process really has, and the return of freed memory to the kernel.

/// The resident memory in bytes. Known on Linux only.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resident {
    pub(crate) total: usize,
    /// Without the pages of files, which the kernel can drop.
    pub(crate) anonymous: usize,
}

impl Resident {
    pub(crate) fn now() -> Option<Self> {
        let text = std::fs::read_to_string("/proc/self/statm").ok()?;
        let mut numbers = text.split(' ').skip(1).map(|pages| pages.parse::<usize>().ok());
        let mut next = || Some(numbers.next()?? * rustix::param::page_size());
        let total = next()?;
        Some(Self { total, anonymous: total.saturating_sub(next()?) })
    }
}

/// glibc keeps small freed blocks for the thread that has allocated them. The state of a coordinator that one thread
/// frees and another loads would count twice.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "no crate wraps malloc_trim, which takes only a number")]
pub(crate) fn return_free_pages() {
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0);
}

/// Other C libraries do that by themselves.
#[cfg(not(target_env = "gnu"))]
pub(crate) fn return_free_pages() {}
