//! A connection of a task.

use std::io;
use std::net::SocketAddr;

use crate::state::with;
use crate::tasks::wait_for;

/// A TCP connection of a task. Dropping it closes it.
pub struct Stream(usize);

impl Stream {
    pub(crate) async fn connect(host: usize, to: SocketAddr) -> io::Result<Stream> {
        let SocketAddr::V4(to) = to else { return Err(io::Error::from_raw_os_error(libc::EAFNOSUPPORT)) };
        let stream = Stream(with(|k| k.add_socket(host, None)));
        with(|k| k.connect(stream.0, to)).map_err(io::Error::from_raw_os_error)?;
        let error = wait_for(|k, waiter| {
            let socket = &mut k.sockets[stream.0];
            socket.waiters.add(waiter);
            (!socket.is_connecting()).then(|| socket.error.take())
        });
        error.await.map_or(Ok(stream), |errno| Err(io::Error::from_raw_os_error(errno)))
    }

    /// Sends `bytes`. The send buffer has no limit, so this never waits.
    ///
    /// # Errors
    /// The connection was reset.
    pub fn write(&self, bytes: &[u8]) -> io::Result<()> {
        with(|k| k.send_all(self.0, bytes)).map(drop).map_err(io::Error::from_raw_os_error)
    }

    /// Waits for bytes. There are none at the end of the stream.
    ///
    /// # Errors
    /// The connection was reset.
    pub async fn read(&self) -> io::Result<Vec<u8>> {
        wait_for(|k, waiter| {
            let mut bytes = vec![0; k.sockets[self.0].received.len()];
            match k.receive(self.0, &mut bytes) {
                Err(libc::EAGAIN) => {
                    k.sockets[self.0].waiters.add(waiter);
                    None
                }
                result => Some(result.map(|_| bytes).map_err(io::Error::from_raw_os_error)),
            }
        })
        .await
    }

    /// Closes the connection with a reset.
    pub fn reset(self) {
        with(|k| k.abort(self.0));
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        with(|k| k.close_socket(self.0));
    }
}
