//! Memory-mapped files that report I/O failures as errors.
//!
//! The kernel raises `SIGBUS` when an access to a mapping fails because the disk is broken or full
//! or the file was truncated. To handle this, bytes are only ever copied into or out of a mapping,
//! and each thread records which mapping it is copying. The signal handler replaces a failed page
//! in that mapping with zeros so that the copy can finish, and marks the mapping as failed. Any
//! other `SIGBUS` is forwarded to the previously installed handler.

#![expect(unsafe_code, reason = "mappings and signal handlers have no safe interface")]

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::fs::File;
use std::os::fd::AsRawFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst, compiler_fence};
use std::{io, mem, ptr};

/// The maximum size of one prefetch call. The kernel ignores the part of a request that exceeds its
/// read-ahead size, which defaults to this value.
const PREFETCH_BYTES_MAX: usize = 128 << 10;

thread_local! {
    /// The mapping that this thread is copying from or to.
    static IN_USE: Cell<*const Mapping> = const { Cell::new(ptr::null()) };
}

/// The previously installed `SIGBUS` handler.
static PREVIOUS: OnceLock<libc::sigaction> = OnceLock::new();

/// A memory mapping of a whole file. It needs no file descriptor and stays valid after the file is
/// deleted.
#[derive(Debug)]
pub struct Mapping {
    start: *mut u8,
    length: usize,
    page_bytes: usize,
    protection: c_int,
    /// Whether a page has been replaced with zeros and no longer reflects the file.
    has_failed: AtomicBool,
}

// SAFETY: the memory is not tied to any thread, and no reference to it is ever created. Only the
// log writes to it, while holding its lock, and never to bytes that a pointer refers to.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// Maps `file` at its current length. Read-ahead is disabled, so a page fault reads only the
    /// missing page.
    ///
    /// # Errors
    /// Fails if the operating system cannot create the mapping.
    pub fn new(file: &File, is_writable: bool) -> io::Result<Mapping> {
        PREVIOUS.get_or_init(install_handler);
        let length = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
        let protection = libc::PROT_READ | if is_writable { libc::PROT_WRITE } else { 0 };

        // SAFETY: the kernel chooses an unused address, and `madvise` does not change the content.
        unsafe {
            let start = libc::mmap(
                ptr::null_mut(),
                length.max(1),
                protection,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                0,
            );
            if start == libc::MAP_FAILED {
                return Err(io::Error::last_os_error());
            }

            libc::madvise(start, length, libc::MADV_RANDOM);
            let start = start.cast();
            let page_bytes = libc::sysconf(libc::_SC_PAGESIZE) as usize;
            Ok(Mapping { start, length, page_bytes, protection, has_failed: false.into() })
        }
    }

    /// Returns the length of the mapped file.
    pub fn size_bytes(&self) -> usize {
        self.length
    }

    /// Appends `length` bytes, starting at `offset`, to `out`.
    ///
    /// # Errors
    /// Fails if the range extends past the end of the file, or if this access or an earlier one
    /// failed.
    pub fn read(&self, offset: usize, length: usize, out: &mut Vec<u8>) -> io::Result<()> {
        out.reserve(length);
        // SAFETY: `access` has checked the source range, and `out` has capacity for the bytes that
        // are initialized here.
        self.access(offset, length, |from| unsafe {
            ptr::copy_nonoverlapping(from, out.as_mut_ptr().add(out.len()), length);
            out.set_len(out.len() + length);
        })
    }

    /// Writes `bytes` at `offset`. On return the bytes are in the page cache, as they would be
    /// after `pwrite`.
    ///
    /// # Errors
    /// Fails in the same cases as [`Mapping::read`].
    pub(crate) fn write(&self, offset: usize, bytes: &[u8]) -> io::Result<()> {
        assert!(self.protection & libc::PROT_WRITE != 0, "the mapping is for reads");
        // SAFETY: `access` has checked the destination range, and `bytes` cannot overlap it.
        self.access(offset, bytes.len(), |to| unsafe {
            ptr::copy_nonoverlapping(bytes.as_ptr(), to, bytes.len())
        })
    }

    /// Asks the kernel to begin reading a range from the disk.
    pub fn prefetch(&self, offset: usize, length: usize) {
        for at in (0..length).step_by(PREFETCH_BYTES_MAX) {
            self.advise(offset + at, PREFETCH_BYTES_MAX.min(length - at), libc::MADV_WILLNEED);
        }
    }

    /// Makes a range writable with one call, which avoids a page fault for each page.
    pub fn populate(&self, _offset: usize, _length: usize) {
        #[cfg(target_os = "linux")]
        self.advise(_offset, _length, libc::MADV_POPULATE_WRITE);
    }

    /// Unmaps all pages, leaving them in the page cache. Otherwise a sync would interrupt every CPU
    /// for each page that it writes.
    pub fn release_pages(&self) {
        self.advise(0, self.length, libc::MADV_DONTNEED);
    }

    fn advise(&self, offset: usize, length: usize, advice: c_int) {
        let from = offset - offset % self.page_bytes;
        let to = offset.saturating_add(length).min(self.length);
        if from < to {
            // SAFETY: the range is within the mapping, and none of the advice values used here
            // change the content of a shared mapping.
            unsafe { libc::madvise(self.start.add(from).cast(), to - from, advice) };
        }
    }

    fn access(&self, offset: usize, length: usize, copy: impl FnOnce(*mut u8)) -> io::Result<()> {
        if offset.saturating_add(length) > self.length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        // The fences keep the compiler from moving the copy outside the window in which the signal
        // handler can find this mapping.
        IN_USE.set(self);
        compiler_fence(SeqCst);
        copy(self.start.wrapping_add(offset));
        compiler_fence(SeqCst);
        IN_USE.set(ptr::null());

        if self.has_failed.load(SeqCst) {
            return Err(io::Error::other("the disk failed or is full, or the file was truncated"));
        }
        Ok(())
    }

    /// Replaces the page at `address` with zeros. Returns false if the address is outside this
    /// mapping.
    fn replace_page(&self, address: usize) -> bool {
        let offset = address.wrapping_sub(self.start.addr());
        if offset >= self.length {
            return false;
        }

        self.has_failed.store(true, SeqCst);
        let page = self.start.wrapping_add(offset - offset % self.page_bytes).cast();
        let flags = libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: the page is within the mapping, and `mmap` is a plain system call that is safe to
        // make from a signal handler.
        unsafe { libc::mmap(page, self.page_bytes, self.protection, flags, -1, 0) == page }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: nothing refers to the memory.
        unsafe { libc::munmap(self.start.cast(), self.length.max(1)) };
    }
}

/// Installs the `SIGBUS` handler and returns the previous handler.
fn install_handler() -> libc::sigaction {
    // SAFETY: an all-zero `sigaction` is the default action, and the handler has the signature that
    // `SA_SIGINFO` requires.
    unsafe {
        let [mut action, mut previous]: [libc::sigaction; 2] = mem::zeroed();
        action.sa_sigaction = on_sigbus as Handler as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigaction(libc::SIGBUS, &action, &mut previous);
        previous
    }
}

type Handler = unsafe extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);

unsafe extern "C" fn on_sigbus(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: the kernel passes a valid `info`, the mapping in `IN_USE` is borrowed by the
    // interrupted call, and the previous handler's flags determine its signature.
    unsafe {
        if IN_USE
            .get()
            .as_ref()
            .is_some_and(|mapping| mapping.replace_page((*info).si_addr().addr()))
        {
            return;
        }

        // The fault did not come from a copy in this module, so forward the signal.
        match PREVIOUS
            .get()
            .map(|action| (action.sa_sigaction, action.sa_flags & libc::SA_SIGINFO != 0))
        {
            None | Some((libc::SIG_DFL | libc::SIG_IGN, _)) => {
                libc::signal(signal, libc::SIG_DFL);
                libc::raise(signal);
            }
            Some((handler, true)) => {
                mem::transmute::<usize, Handler>(handler)(signal, info, context)
            }
            Some((handler, false)) => {
                mem::transmute::<usize, extern "C" fn(c_int)>(handler)(signal)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    use super::*;

    const LENGTH: usize = 1 << 20;

    fn mapped() -> (File, Mapping, Mapping) {
        let file = tempfile::tempfile().unwrap();
        file.set_len(LENGTH as u64).unwrap();
        let [writable, readable] =
            [true, false].map(|is_writable| Mapping::new(&file, is_writable).unwrap());
        (file, writable, readable)
    }

    #[test]
    fn bytes_are_read_back_up_to_the_end_of_the_file() {
        let (_, writable, readable) = mapped();
        let mut out = b"the ".to_vec();
        writable.write(LENGTH - 3, b"end").unwrap();
        readable.read(LENGTH - 3, 3, &mut out).unwrap();
        assert_eq!(out, b"the end");
        assert!(writable.write(LENGTH - 2, b"end").is_err());
        assert!(readable.read(usize::MAX, 3, &mut out).is_err());
    }

    #[test]
    fn failed_access_and_the_next_access_return_errors() {
        let (file, writable, readable) = mapped();
        file.set_len(0).unwrap();
        assert!(Mapping::new(&file, false).unwrap().read(0, 1, &mut Vec::new()).is_err());
        for _ in 0..2 {
            assert!(writable.write(1, &vec![7; LENGTH / 2]).is_err());
            assert!(readable.read(1, LENGTH / 2, &mut Vec::new()).is_err());
        }
    }

    #[test]
    fn fault_in_unrelated_code_still_kills_the_process() {
        if std::env::var_os("FLIN_TEST_FAULT").is_some() {
            let (file, _, readable) = mapped();
            file.set_len(0).unwrap();
            // SAFETY: the address is mapped, and the fault is intentional.
            unsafe { readable.start.read_volatile() };
            return;
        }

        let dir = tempfile::tempdir().unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.arg("fault_in_unrelated_code").env("FLIN_TEST_FAULT", "1").current_dir(&dir);
        assert_eq!(child.output().unwrap().status.signal(), Some(libc::SIGBUS));
    }
}
