//! The limits of a client's buffers hold whichever cores run its requests.

use std::io::{Read, Write};
use std::net::TcpStream;

use kit::wait_until;

use super::{Server, expect, send};

#[test]
fn a_client_without_a_login_cannot_pile_up_replies() {
    let server = Server::start(1, &[]);
    let mut admin = server.client();
    expect(&mut admin, "CONFIG SET requirepass secret", "+OK");
    let mut stranger = TcpStream::connect(("127.0.0.1", server.ingress)).unwrap();
    assert!((0..100).any(|_| stranger.write_all(&b"PING\r\n".repeat(20_000)).is_err()));
    assert_eq!(admin.info("client_output_buffer_limit_disconnections"), "1");
}
