//! Replies arrive whole, however many are sent at once, and on kernels with a faulty io_uring.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use kit::{Client, Value, binary, ringmaster, run};

/// More than the completion queue of a core holds.
const SUBSCRIBERS: usize = 4300;

fn allow_all_descriptors() {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the pointers are to a live value.
    unsafe {
        libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit);
        libc::setrlimit(libc::RLIMIT_NOFILE, &libc::rlimit { rlim_cur: limit.rlim_max, ..limit });
    }
}

/// A unix socket takes `net.core.wmem_default` bytes and no more, so the send to each subscriber is incomplete.
#[test]
fn more_incomplete_sends_than_the_completion_queue_holds() {
    allow_all_descriptors();
    let server = ringmaster(1, &["--unixsocket", "{dir}/socket"]);
    let subscribe = |_| {
        let mut stream = UnixStream::connect(server.folder.join("socket")).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        stream.write_all(b"SUBSCRIBE c\r\n").unwrap();
        stream.read_exact(&mut [0; b"*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n".len()]).unwrap();
        stream
    };
    let subscribers: Vec<UnixStream> = (0..SUBSCRIBERS).map(subscribe).collect();
    let text = "m".repeat(256 << 10);
    assert_eq!(
        Client::connect(server.port).call(&["PUBLISH", "c", &text]),
        Value::Integer(SUBSCRIBERS as i64)
    );
    let message = kit::encode(&["message", "c", &text]);
    let mut got = vec![0; message.len()];
    for (i, mut subscriber) in subscribers.into_iter().enumerate() {
        subscriber.read_exact(&mut got).unwrap_or_else(|e| panic!("subscriber {i} lacks the end: {e}"));
        assert!(got == message, "subscriber {i}");
    }
}

/// Stops each `io_uring_register` of this thread and its children until the returned descriptor lets it go on.
fn intercept_registrations() -> OwnedFd {
    let step = |code: u32, k, jf| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JEQ, libc::SYS_io_uring_register as u32, 1),
        step(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
    ];
    let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // SAFETY: the filter lives as long as the call, and the descriptor that it returns is new.
    unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
        let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
        let calls = libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const filter);
        assert!(calls >= 0, "{}", std::io::Error::last_os_error());
        OwnedFd::from_raw_fd(calls as i32)
    }
}

/// Inverts the reserved words of each ring of buffers on its way to the kernel, until no caller is left.
fn invert_reserved_words(calls: &OwnedFd) {
    let mut ready = libc::pollfd { fd: calls.as_raw_fd(), events: libc::POLLIN, revents: 0 };
    // SAFETY: the pointer is to a live value.
    while unsafe { libc::poll(&mut ready, 1, -1) } < 0 || ready.revents & libc::POLLHUP == 0 {
        // SAFETY: plain data, which the kernel wants to be zero and then fills.
        let call = unsafe {
            let mut call: libc::seccomp_notif = std::mem::zeroed();
            libc::ioctl(ready.fd, libc::SECCOMP_IOCTL_NOTIF_RECV, &mut call);
            call
        };
        if call.data.args[1] == u64::from(base::buffer_ring::OPERATION) {
            let memory =
                File::options().read(true).write(true).open(format!("/proc/{}/mem", call.pid)).unwrap();
            let (mut words, at) = ([0; 24], call.data.args[2] + 16);
            memory.read_exact_at(&mut words, at).unwrap();
            memory.write_all_at(&[u8::from(words == [0; 24]); 24], at).unwrap();
        }
        let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
        let answer = libc::seccomp_notif_resp { id: call.id, val: 0, error: 0, flags };
        // SAFETY: the pointer is to a live value.
        unsafe { libc::ioctl(ready.fd, libc::SECCOMP_IOCTL_NOTIF_SEND, &answer) };
    }
}

/// As the kernels 6.8.0-136 to -148 of Ubuntu 24.04 have.
#[test]
fn server_and_generator_run_where_the_check_of_buffer_rings_is_inverted() {
    if !kit::has_io_uring() {
        return;
    }
    let (sender, receiver) = channel();
    let user = thread::spawn(move || {
        sender.send(intercept_registrations()).unwrap();
        let server = ringmaster(2, &["--bootstrap", "yes"]);
        let args = ["-p", &server.port.to_string(), "-t", "set", "-n", "100"];
        let output = run(binary("ringmaster-bench").to_str().unwrap(), &args);
        assert!(output.status.success(), "{output:?}");
    });
    invert_reserved_words(&receiver.recv().unwrap());
    user.join().unwrap();
}
