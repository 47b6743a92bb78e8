//! System calls that fail, by a seccomp filter.

use kit::{Value, has_io_uring, ringmaster};
use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, c_long, c_ulong};

/// Makes a call fail with EIO in this thread, and in the processes that it starts.
fn break_call(number: c_long) {
    let step = |code: u32, jf, k| libc::sock_filter { code: code as u16, jt: 0, jf, k };
    let mut steps = [
        step(BPF_LD | BPF_ABS, 0, 0),
        step(BPF_JMP | BPF_JEQ, 1, number as u32),
        step(BPF_RET, 0, libc::SECCOMP_RET_ERRNO | libc::EIO as u32),
        step(BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
    ];
    let filter = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    let [no, yes]: [c_ulong; 2] = [0, 1];
    // SAFETY: the filter and its steps outlive the calls.
    unsafe {
        assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, yes, no, no, no), 0);
        assert_eq!(libc::prctl(libc::PR_SET_SECCOMP, c_ulong::from(libc::SECCOMP_MODE_FILTER), &filter), 0);
    }
}

#[test]
fn files_are_saved_and_loaded_although_statfs_fails() {
    // With the first alone, the server's own trial succeeds, and glommio panics.
    let test = || {
        for (call, panics) in [(libc::SYS_statfs, has_io_uring()), (libc::SYS_fstatfs, false)] {
            break_call(call);
            let mut server = ringmaster(2, &["--bootstrap", "yes", "--rdbcompression", "no"]);
            let mut client = server.connect_when_ok();
            let len = client.line("SETRANGE b 3000000 x");
            assert_eq!([client.line("SAVE"), client.line("SAVE")], [Value::ok(), Value::ok()]);
            let has_direct_io = !server.log().contains("Direct I/O is not available");
            assert_eq!(server.log().contains("Direct I/O has failed"), panics && has_direct_io);
            server.kill();
            server.restart(&[]).expect("it starts");
            assert_eq!(server.connect_when_ok().line("STRLEN b"), len);
            assert!(server.end());
        }
    };
    // A filter lasts as long as its thread.
    std::thread::spawn(test).join().expect("it passes");
}
