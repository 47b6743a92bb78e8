//! The table of a core's connections.

use crate::client::connection::Client;
use crate::process::descriptors;
use crate::process::session::SessionId;

/// All connections, by index. The index of a closed connection is reused, with another generation.
#[derive(Default)]
pub struct ClientTable {
    core: u16,
    slots: Vec<Slot>,
    free: Vec<u32>,
    next_id: u64,
    /// The distance between two IDs: the number of cores. So no two clients of a process have the same ID.
    id_step: u64,
    count: usize,
}

#[derive(Default)]
struct Slot {
    generation: u32,
    // `None` if the slot is free, and while the client's own command runs.
    client: Option<Box<Client>>,
}

/// A generation has 24 bits in a ring token.
const GENERATION_MASK: u32 = (1 << 24) - 1;

impl ClientTable {
    /// The empty table of core `core` of `cores`.
    pub fn new(core: u16, cores: usize) -> ClientTable {
        ClientTable { core, next_id: u64::from(core) + 1, id_step: cores as u64, ..ClientTable::default() }
    }

    /// The present session of `index`.
    #[inline]
    pub fn session_at(&self, index: u32) -> SessionId {
        SessionId { core: self.core, index, generation: self.generation(index) }
    }

    /// The client of a session, unless it is gone, taken out or on another core.
    #[inline]
    pub fn of_mut(&mut self, session: SessionId) -> Option<&mut Client> {
        self.slots
            .get_mut(session.index as usize)?
            .client
            .as_deref_mut()
            .filter(|client| client.session() == session)
    }

    /// The client at `index`, unless it is taken out.
    #[inline]
    pub fn at(&self, index: u32) -> Option<&Client> {
        self.slots.get(index as usize)?.client.as_deref()
    }

    /// Number of connections.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Adds a connection and returns its index.
    pub fn insert(&mut self, mut client: Box<Client>) -> u32 {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            self.slots.len() as u32 - 1
        });
        let slot = &mut self.slots[index as usize];
        if client.id == 0 {
            client.id = self.next_id;
            self.next_id += self.id_step;
        }
        client.session = SessionId { core: self.core, index, generation: slot.generation };
        slot.client = Some(client);
        self.count += 1;
        descriptors::add_client();
        index
    }

    /// The client at `index`, unless it is taken out.
    pub fn get(&mut self, index: u32) -> Option<&mut Client> {
        self.slots.get_mut(index as usize)?.client.as_deref_mut()
    }

    /// The client at `index` if it has this generation, unless it is taken out.
    pub fn peek(&self, index: u32, generation: u32) -> Option<&Client> {
        let slot = self.slots.get(index as usize)?;
        slot.client.as_deref().filter(|_| slot.generation == generation)
    }

    /// Takes the client at `index` out of the table while its own command runs. [`ClientTable::put`] puts it back.
    #[inline]
    pub fn take(&mut self, index: u32, generation: u32) -> Option<Box<Client>> {
        let slot = self.slots.get_mut(index as usize)?;
        if slot.generation != generation { None } else { slot.client.take() }
    }

    /// Whether the client at `index` with this generation is taken out.
    #[inline]
    pub fn is_taken(&self, index: u32, generation: u32) -> bool {
        let slot = self.slots.get(index as usize);
        slot.is_some_and(|slot| slot.generation == generation && slot.client.is_none())
    }

    /// The present generation of `index`.
    pub fn generation(&self, index: u32) -> u32 {
        self.slots.get(index as usize).map_or(0, |slot| slot.generation)
    }

    /// Puts a client back that was taken out.
    #[inline]
    pub fn put(&mut self, client: Box<Client>) {
        let index = client.index() as usize;
        self.slots[index].client = Some(client);
    }

    /// Removes a client that was taken out, and frees its index.
    pub fn remove(&mut self, client: &Client) {
        let slot = &mut self.slots[client.index() as usize];
        slot.generation = (slot.generation + 1) & GENERATION_MASK;
        self.free.push(client.index());
        self.count -= 1;
        descriptors::remove_client();
    }

    /// All connections, except one that is taken out.
    pub fn iter(&self) -> impl Iterator<Item = &Client> {
        self.slots.iter().filter_map(|slot| slot.client.as_deref())
    }

    /// All connections, except one that is taken out.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Client> {
        self.slots.iter_mut().filter_map(|slot| slot.client.as_deref_mut())
    }
}
