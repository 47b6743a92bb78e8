//! Sockets. The machines have IPv4 only, and no name server.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::slice;

use libc::{EAGAIN, c_char, c_int, c_void, size_t, sockaddr_in, socklen_t, ssize_t};

use super::blocking;
use crate::Result;
use crate::descriptors::Object;
use crate::state::{Kernel, with};

fn with_socket<T>(fd: c_int, work: impl FnOnce(&mut Kernel, usize) -> Result<T>) -> Result<T> {
    with(|k| k.file(fd).and_then(|file| k.socket_of(file)).and_then(|socket| work(k, socket)))
}

fn read_address(address: sockaddr_in) -> SocketAddrV4 {
    SocketAddrV4::new(Ipv4Addr::from(u32::from_be(address.sin_addr.s_addr)), u16::from_be(address.sin_port))
}

/// # Safety
/// `to` is null, or it and `len` are writable.
unsafe fn write_address(
    address: Option<SocketAddrV4>,
    to: *mut sockaddr_in,
    len: *mut socklen_t,
) -> Result<c_int> {
    let address = address.ok_or(libc::ENOTCONN)?;
    let (sin_addr, sin_port) =
        (libc::in_addr { s_addr: address.ip().to_bits().to_be() }, address.port().to_be());
    if !to.is_null() {
        // SAFETY: guaranteed by the caller.
        unsafe {
            to.write(sockaddr_in { sin_family: libc::AF_INET as _, sin_port, sin_addr, sin_zero: [0; 8] });
            len.write(size_of::<sockaddr_in>() as socklen_t);
        }
    }
    Ok(0)
}

simulate! {
    fn socket(family: c_int, kind: c_int, _protocol: c_int) -> c_int {
        if family != libc::AF_INET {
            return Err(libc::EAFNOSUPPORT);
        }
        with(|k| {
            let (host, process) = (k.process().host, k.thread().process);
            let socket = k.add_socket(host, Some(process));
            Ok(k.open(Object::Socket(socket), libc::O_RDWR | kind & libc::SOCK_NONBLOCK))
        })
    }

    fn bind(fd: c_int, address: *const sockaddr_in, _len: socklen_t) -> c_int {
        with_socket(fd, |k, socket| k.bind(socket, read_address(*address))).map(|()| 0)
    }

    fn listen(fd: c_int, _backlog: c_int) -> c_int { with_socket(fd, Kernel::listen).map(|()| 0) }

    fn accept4(fd: c_int, address: *mut sockaddr_in, len: *mut socklen_t, flags: c_int) -> c_int {
        let socket = blocking(fd, true, |k, file| k.accept(k.socket_of(file)?))?;
        write_address(with(|k| k.sockets[socket].remote), address, len)?;
        Ok(with(|k| k.open(Object::Socket(socket), libc::O_RDWR | flags & libc::SOCK_NONBLOCK)))
    }

    fn connect(fd: c_int, address: *const sockaddr_in, _len: socklen_t) -> c_int {
        let socket = with_socket(fd, |k, socket| k.connect(socket, read_address(*address)).map(|()| socket))?;
        let connected = blocking(fd, true, |k, _| match &mut k.sockets[socket] {
            socket if socket.is_connecting() => Err(EAGAIN),
            socket => socket.error.take().map_or(Ok(0), Err),
        });
        connected.map_err(|errno| if errno == EAGAIN { libc::EINPROGRESS } else { errno })
    }

    fn shutdown(fd: c_int, how: c_int) -> c_int { with_socket(fd, |k, socket| k.shut_down(socket, how)).map(|()| 0) }

    fn send(fd: c_int, bytes: *const u8, len: size_t, flags: c_int) -> ssize_t {
        let bytes = slice::from_raw_parts(bytes, len);
        blocking(fd, flags & libc::MSG_DONTWAIT == 0, |k, file| k.send(k.socket_of(file)?, bytes)).map(|len| len as _)
    }

    fn sendmsg(fd: c_int, message: *const libc::msghdr, flags: c_int) -> ssize_t {
        let piece = |piece: &libc::iovec| slice::from_raw_parts(piece.iov_base.cast::<u8>(), piece.iov_len);
        let pieces = slice::from_raw_parts((*message).msg_iov, (*message).msg_iovlen);
        let bytes = pieces.iter().map(piece).collect::<Vec<_>>().concat();
        blocking(fd, flags & libc::MSG_DONTWAIT == 0, |k, file| k.send(k.socket_of(file)?, &bytes)).map(|len| len as _)
    }

    fn sendto(_fd: c_int, _bytes: *const u8, _len: size_t, _flags: c_int, _to: usize, _size: socklen_t) -> ssize_t {
        Err(libc::EOPNOTSUPP)
    }

    fn recv(fd: c_int, buffer: *mut u8, len: size_t, flags: c_int) -> ssize_t {
        assert!(flags & !(libc::MSG_DONTWAIT | libc::MSG_PEEK) == 0, "recv with the flags {flags} is not simulated");
        let buffer = slice::from_raw_parts_mut(buffer, len);
        let receive = if flags & libc::MSG_PEEK == 0 { Kernel::receive } else { Kernel::peek };
        blocking(fd, flags & libc::MSG_DONTWAIT == 0, |k, file| receive(k, k.socket_of(file)?, buffer)).map(|len| len as _)
    }

    fn getsockname(fd: c_int, address: *mut sockaddr_in, len: *mut socklen_t) -> c_int {
        with_socket(fd, |k, socket| write_address(k.sockets[socket].local, address, len))
    }

    fn getpeername(fd: c_int, address: *mut sockaddr_in, len: *mut socklen_t) -> c_int {
        with_socket(fd, |k, socket| write_address(k.sockets[socket].remote, address, len))
    }

    fn setsockopt(fd: c_int, _level: c_int, _name: c_int, _value: *const c_void, _len: socklen_t) -> c_int {
        with_socket(fd, |_, _| Ok(0))
    }

    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_int, _len: *mut socklen_t) -> c_int {
        value.write(with_socket(fd, |k, socket| match (level, name) {
            (libc::SOL_SOCKET, libc::SO_ERROR) => Ok(k.sockets[socket].error.take().unwrap_or(0)),
            (libc::SOL_SOCKET, libc::SO_INCOMING_CPU) => Ok((socket % k.hardware.cpus) as c_int),
            _ => panic!("getsockopt {level} {name} is not simulated"),
        })?);
        Ok(0)
    }

    fn getaddrinfo(_name: *const c_char, _service: *const c_char, _hints: usize, _result: usize) -> c_int {
        Ok(libc::EAI_NONAME)
    }
}
