//! The state that a connection takes to another process: its login, its protocol and its options.

use acl::Password;
use bytes::Bytes;
use commands::{Error, Origin, Settings};
use resp::{Limits, Proto, parse_integer};

use crate::client::connection::{Client, Role};
use crate::client::options::Options;
use crate::client::permissions::AccessControl;

const MALFORMED: Error = Error::new("ERR The state of the connection is malformed");

const OTHER_USERS: Error =
    Error::new("WRONGPASS The login of this connection is not valid on every member of the group");

impl Client {
    /// Whether [`Client::state`] is all that this process keeps for it, apart from requests and replies.
    pub fn is_portable(&self) -> bool {
        self.role == Role::Client
            && self.transaction.is_none()
            && self.has_replies_on()
            && !(self.is_subscriber() || self.is_monitor() || self.is_pinned() || self.is_importing())
    }

    /// Its state, as an array of strings. Later versions may append to that.
    pub fn state(&self) -> Vec<u8> {
        let Options {
            name,
            lib_name,
            lib_version,
            db,
            readonly,
            no_evict,
            no_touch,
            redirects,
            password,
            written_in,
            scripted_in,
            ..
        } = &self.options;
        let flags = [self.proto() == Proto::Resp3, *readonly, *no_evict, *no_touch, *redirects]
            .map(|flag| b'0' + u8::from(flag));
        let texts =
            [password.map(Password::to_hex), Some(db.to_string()), written_in.map(|epoch| epoch.to_string())];
        let [password, db, written_in] = texts.map(|text| text.unwrap_or_default().into_bytes());
        let scripted_in = scripted_in.map(|epoch| epoch.to_string()).unwrap_or_default().into_bytes();
        let words: [&[u8]; 9] = [
            self.user().name(),
            &password,
            &db,
            &flags,
            &written_in,
            &scripted_in,
            name,
            lib_name,
            lib_version,
        ];
        let mut state = Vec::new();
        resp::write_command(&mut state, words.iter());
        state
    }

    /// Takes the `state` that it had in another process. Its password must be right here too.
    pub fn set_state(
        &mut self,
        state: &[u8],
        access: &AccessControl,
        settings: &Settings,
    ) -> Result<(), Error> {
        let (mut words, limits) = (Vec::new(), Limits { bulk_max: i64::from(i32::MAX), authenticated: true });
        resp::parse_complete(state, &limits, |word| words.push(word)).ok_or(MALFORMED)?;
        let [user, password, db, flags, written_in, scripted_in, name, lib_name, lib_version] =
            *words.first_chunk().ok_or(MALFORMED)?;
        let [is_resp3, readonly, no_evict, no_touch, redirects] =
            flags.first_chunk().ok_or(MALFORMED)?.map(|flag| flag == b'1');
        let db = settings.database(Origin::Ingress, parse_integer(db).ok_or(MALFORMED)?)?;
        let password = Password::from_hex(password);
        match &password {
            Some(password) => {
                let user =
                    access.users().get(user).filter(|user| user.accepts_hash(password)).ok_or(OTHER_USERS)?;
                self.set_user(user.clone(), true, access.users());
            }
            None => self.login = access.default_login(),
        }
        let [name, lib_name, lib_version] = [name, lib_name, lib_version].map(Bytes::copy_from_slice);
        let [written_in, scripted_in] =
            [written_in, scripted_in].map(|text| parse_integer(text).map(i64::unsigned_abs));
        self.options = Options {
            name,
            lib_name,
            lib_version,
            db,
            readonly,
            no_evict,
            no_touch,
            redirects,
            password,
            written_in,
            scripted_in,
            ..Options::default()
        };
        self.reply.proto = if is_resp3 { Proto::Resp3 } else { Proto::Resp2 };
        Ok(())
    }

    /// Notes the password with which it has logged in.
    pub fn set_password(&mut self, password: &[u8]) {
        self.options.password = Some(Password::of(password));
    }

    /// Whether it has sent RELAY OFF.
    pub fn is_direct(&self) -> bool {
        self.options.is_direct
    }

    pub fn set_direct(&mut self, is_direct: bool) {
        self.options.is_direct = is_direct;
    }

    /// Notes that it writes on the master of this `epoch`.
    #[inline]
    pub fn note_write(&mut self, epoch: u64) {
        self.options.written_in.get_or_insert(epoch);
    }

    /// Notes that it uses scripts on the master of this `epoch`. Returns whether it has done so on another.
    pub fn note_script(&mut self, epoch: u64) -> bool {
        *self.options.scripted_in.get_or_insert(epoch) != epoch
    }

    /// Whether it has written on another master than that of `epoch`. It is told only once.
    pub fn take_earlier_writes(&mut self, epoch: u64) -> bool {
        self.options.written_in.take_if(|first| *first != epoch).is_some()
    }
}
