//! `-u redis://user:password@host:port/0`, as in `redis-cli`.

use percent_encoding::percent_decode_str;

use crate::Result;
use crate::cli::Server;
use crate::survey::Address;

/// It does not quote the URI, which may have a password.
const MALFORMED: &str = "-u needs redis://[[USER:]PASSWORD@]HOST[:PORT], or rediss:// for TLS.";

impl Server {
    /// Replaces the options for which the URI has a part. Its database is ignored, because commands cover all of them.
    pub fn apply_uri(&mut self) -> Result<()> {
        if let Some(uri) = self.uri.take() {
            self.take_parts(&uri).ok_or(MALFORMED)?;
        }
        match !self.tls
            && (self.cacert.is_some() || self.cert.is_some() || self.sni.is_some() || self.insecure)
        {
            true => Err("The options for TLS need --tls, or a URI with rediss://.".to_owned()),
            false => Ok(()),
        }
    }

    fn take_parts(&mut self, uri: &str) -> Option<()> {
        let decode = |text| percent_decode_str(text).decode_utf8().ok().map(String::from);
        let (scheme, rest) = uri.split_once("://")?;
        self.tls |= match &scheme.to_ascii_lowercase()[..] {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return None,
        };
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        for (option, text) in [(&mut self.user, user), (&mut self.pass, password)] {
            if !text.is_empty() {
                *option = Some(decode(text)?);
            }
        }
        let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = Address::split(address).ok()?;
        (self.host, self.port) = (host, port.unwrap_or(self.port));
        database.bytes().all(|byte| byte.is_ascii_digit()).then_some(())
    }
}

/// Where the login begins, if this argument has a URI with one.
pub fn find_login(argument: &str) -> Option<usize> {
    argument.split_once("://").filter(|(_, rest)| rest.contains('@')).map(|(scheme, _)| scheme.len() + 3)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::Cli;

    #[test]
    fn the_parts_of_a_uri() {
        let parts = |uri| {
            let mut it = Cli::parse_from(["ctl", "status", "-a", "given", "-u", uri]).server;
            it.apply_uri().ok()?;
            Some(format!("{} {} {} {} {}", it.user.unwrap_or_default(), it.pass?, it.host, it.port, it.tls))
        };
        assert_eq!(parts("redis://db").unwrap(), " given db 6379 false");
        assert_eq!(parts("rediss://ops:a%40b:c@[::1]:7000/2").unwrap(), "ops a@b:c ::1 7000 true");
        assert_eq!(parts("valkey://word@db:1/").unwrap(), " word db 1 false");
        assert_eq!(parts("redis://:word@db").unwrap(), " word db 6379 false");
        for bad in ["db:6379", "http://db", "redis://", "redis://db:port", "redis://db/x"] {
            assert_eq!(parts(bad), None, "{bad}");
        }
    }
}
