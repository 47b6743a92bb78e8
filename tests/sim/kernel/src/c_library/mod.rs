//! The functions of the C library that the kernel replaces.
//!
//! A function that is missing here reaches the real machine. A test of the binary compares the functions that it still
//! imports with a list of harmless ones. Variadic functions are defined with all their arguments, which the calling
//! conventions of Linux on x86-64 and AArch64 allow.

use std::ffi::{CStr, c_void};
use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

use crate::Result;
use crate::baton::{self, NEVER, Waiter};
use crate::state::{Kernel, with};

/// Defines functions of the C library. Each body returns a [`Result`], whose error becomes `errno`. It may use the
/// pointers among its arguments as the function's manual page says.
macro_rules! simulate {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $body:block)*) => {$(
        #[unsafe(no_mangle)]
        #[inline(never)]
        #[allow(unused_unsafe, unreachable_code, clippy::diverging_sub_expression)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            use $crate::memory::{Mode, in_mode, mode};
            if mode() != Mode::Program {
                static REAL: $crate::c_library::Real = $crate::c_library::Real::new(concat!(stringify!($name), "\0"));
                type Function = unsafe extern "C" fn($($type),*) -> $result;
                // SAFETY: the C library's function of this name has this signature.
                return unsafe { std::mem::transmute::<*mut std::ffi::c_void, Function>(REAL.address())($($argument),*) };
            }
            // SAFETY: the caller guarantees that its pointers are valid as the manual page says.
            let result: $crate::Result<$result> = in_mode(Mode::Kernel, || unsafe { $body });
            result.unwrap_or_else(|errno| {
                // SAFETY: every thread has an `errno`.
                unsafe { *libc::__errno_location() = errno };
                $crate::c_library::Failed::value()
            })
        }
    )*};
}

mod epoll;
mod files;
mod sockets;
mod system;
mod threads;

/// A function of the real C library.
struct Real {
    /// With a zero at the end.
    name: &'static str,
    address: AtomicPtr<c_void>,
}

impl Real {
    const fn new(name: &'static str) -> Real {
        Real { name, address: AtomicPtr::new(std::ptr::null_mut()) }
    }

    fn address(&self) -> *mut c_void {
        if self.address.load(Relaxed).is_null() {
            // SAFETY: the name ends with a zero.
            let address = unsafe { libc::dlsym(libc::RTLD_NEXT, self.name.as_ptr().cast()) };
            assert!(!address.is_null(), "the C library has no {}", self.name);
            self.address.store(address, Relaxed);
        }
        self.address.load(Relaxed)
    }
}

/// What a function returns when it fails.
trait Failed {
    fn value() -> Self;
}

impl Failed for i32 {
    fn value() -> i32 {
        -1
    }
}

impl Failed for i64 {
    fn value() -> i64 {
        -1
    }
}

impl Failed for isize {
    fn value() -> isize {
        -1
    }
}

impl<T> Failed for *mut T {
    fn value() -> *mut T {
        std::ptr::null_mut()
    }
}

impl Failed for ! {
    fn value() -> ! {
        unreachable!("a function that does not return cannot fail")
    }
}

/// The text of a C string.
///
/// # Safety
/// It ends with a zero.
unsafe fn text(string: *const libc::c_char) -> String {
    // SAFETY: guaranteed by the caller.
    unsafe { CStr::from_ptr(string) }.to_string_lossy().into_owned()
}

/// Runs `call` on the open file of `fd`. Unless that is non-blocking, it waits as long as the result is EAGAIN.
fn blocking<T>(
    fd: libc::c_int,
    may_wait: bool,
    mut call: impl FnMut(&mut Kernel, usize) -> Result<T>,
) -> Result<T> {
    baton::compute();
    let file = with(|k| k.file(fd))?;
    loop {
        match with(|k| call(k, file)) {
            Err(libc::EAGAIN) if may_wait && with(|k| k.files[file].flags & libc::O_NONBLOCK == 0) => {
                with(|k| k.watch(file, Waiter::Thread(k.schedule.current)));
                baton::wait(NEVER);
            }
            result => return result,
        }
    }
}
