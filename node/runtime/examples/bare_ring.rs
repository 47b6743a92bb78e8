//! The least that a server on this ring can cost: it parses nothing, keeps nothing, and gives each request the same reply.
//!
//! `bare_ring PORT [BYTES]` answers with a string of BYTES bytes (64), and a SET or a PING with a status. A request is
//! whatever begins with a star, which is enough for redis-benchmark. `tests/bench/overhead.py` measures it.

use std::collections::HashMap;
use std::io;
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsRawFd, FromRawFd};
use std::time::Duration;

use runtime::ring::{Api, ClientRing, Op, Token, Wait};

const PIPELINE_MAX: usize = 1024;

fn main() -> io::Result<()> {
    let number = |at| std::env::args().nth(at).and_then(|word| word.parse::<u16>().ok());
    let listener = TcpListener::bind((
        "127.0.0.1",
        number(1).ok_or(io::Error::other("usage: bare_ring PORT [BYTES]"))?,
    ))?;
    let value = "x".repeat(number(2).unwrap_or(64).into());
    let values = format!("${}\r\n{value}\r\n", value.len()).repeat(PIPELINE_MAX);
    let statuses = "+PONG\r\n".repeat(PIPELINE_MAX);
    let (mut ring, mut sockets) = (ClientRing::new(Api::IoUring)?, HashMap::new());
    ring.accept(Token::of(Op::Accept, 0), listener.as_raw_fd());
    loop {
        ring.enter(Wait::For { wanted: 1, window: 0, limit: Duration::from_secs(3600) })?;
        while ring.next_sent().is_some() {}
        while let Some(done) = ring.next_completion() {
            let fd = done.token.index as i32;
            match done.token.op {
                Op::Accept if done.result >= 0 => {
                    // SAFETY: the descriptor is new, and nothing else owns it.
                    let socket = unsafe { TcpStream::from_raw_fd(done.result) };
                    socket.set_nodelay(true)?;
                    sockets.insert(done.result, socket);
                    ring.recv(Token::of(Op::Recv, done.result as u32), done.result);
                }
                Op::Recv if done.result > 0 || done.result == -libc::ENOBUFS => {
                    let bytes = ring.bytes(&done);
                    let stars = |part: &[u8]| {
                        usize::from(part.iter().map(|byte| u8::from(*byte == b'*')).sum::<u8>())
                    };
                    let requests = bytes.chunks(128).map(stars).sum::<usize>().min(PIPELINE_MAX);
                    let replies = if bytes.starts_with(b"*2") { &values } else { &statuses }.as_bytes();
                    // SAFETY: the replies never change, and outlive the ring.
                    unsafe {
                        ring.send(
                            Token::of(Op::Send, 0),
                            fd,
                            &replies[..replies.len() / PIPELINE_MAX * requests],
                            true,
                        )
                    };
                    ring.release(&done);
                    if !done.more {
                        ring.recv(done.token, fd);
                    }
                }
                Op::Recv => drop(sockets.remove(&fd)),
                _ => {}
            }
        }
    }
}
