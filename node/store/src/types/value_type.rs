//! The trait that every type of value implements.

use crate::entry::Payload;
use crate::serialize::decode::{LoadContext, Loaded};
use crate::serialize::digest::Digest;
use crate::serialize::format::{Family, RdbType};
use crate::serialize::reader::{Read, Reader};
use crate::serialize::writer::Writer;
use crate::slab::Mover;
use crate::table::Prefetch;
use crate::value::Value;

/// Everything that the server needs from a type of value, apart from its commands.
///
/// No item has a default, so the compiler reports whatever a new type lacks. The type must also be in the list
/// `with_collections` of the parent module, which provides [`Into<Value>`]. COPY uses [`Clone`].
///
/// The value is stored inside its key's entry and may take up to 16 bytes there; a larger structure goes into a box.
/// It may be defined in another crate that this one depends on.
///
/// Strings do not implement the trait, because the entry stores them in forms of its own. The methods of
/// [`ValueRef`](crate::ValueRef) cover strings and all other types.
///
/// # Large values
/// A value is saved, rewritten and loaded in parts, so that clients are served in between. Each call gets the
/// position that the previous call returned, or `None` at the start. The value does not change between the calls.
pub trait ValueType: Payload + Into<Value<'static>> + Clone + Send + 'static {
    /// The name in the reply of TYPE and in the TYPE option of SCAN.
    const NAME: &'static str;
    /// The number that Redis gives the type in memory (`OBJ_*`; 5 for all types of modules). It is part of the digest.
    const OBJECT_TYPE: u32;
    /// The name of the type's histogram in INFO keysizes, or `None` if it has none.
    const KEYSIZES_NAME: Option<&'static str>;

    /// Where [`Self::save_part`] continues.
    type SavePosition;
    /// Where [`Self::rewrite_part`] continues.
    type RewritePosition;
    /// A value that is partly loaded.
    type Loader;

    /// The encoding, as returned by OBJECT ENCODING.
    fn encoding_name(&self) -> &'static str;

    /// The number of stored elements, as counted by INFO keysizes.
    fn element_count(&self) -> usize;

    /// Whether the key must be deleted because a command has left the value empty.
    fn must_delete(&self) -> bool;

    /// The bytes of allocated memory, without the part inside the entry. It may be an estimate.
    fn memory_bytes(&self) -> usize;

    /// The same, but an estimate may use up some of `more_samples` to be closer.
    fn measure(&self, _more_samples: &mut usize) -> usize {
        self.memory_bytes()
    }

    /// A copy that is only read and freed; see [`frozen`](crate::frozen). Neither this call nor a later change of the
    /// value may take time or memory for each element. The positions of saving and rewriting are valid in the copy.
    fn freeze(&self) -> Self;

    /// A quick estimate of how many of the `total` bytes of a frozen copy the live value no longer shares.
    fn unshared_bytes(&self, total: usize) -> usize;

    /// Starts to load a small value into the CPU cache. For a large one, it may return the hash table instead, so
    /// that the caller can prefetch an element.
    fn prefetch(&self) -> Option<&dyn Prefetch>;

    /// The approximate number of allocations that dropping the value frees. A value with many is freed lazily.
    fn free_effort(&self) -> usize;

    /// Frees about `count` allocations of a deleted value. Returns true if the rest can be dropped quickly. The value
    /// is not used for anything else afterwards.
    fn drain(&mut self, count: usize) -> bool;

    /// Looks at a few allocations, and moves those that `mover` wants. Returns the next cursor; 0 is both the first and
    /// the last. The value may change between calls, so any cursor must be accepted. The positions of saving and
    /// rewriting must stay valid.
    fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128;

    /// Adds the content to `digest` (DEBUG DIGEST). The result must not depend on the encoding.
    fn digest(&self, digest: &mut Digest);

    /// The type under which [`Self::save_part`] writes the value for servers of this family.
    fn rdb_type(&self, family: Family) -> RdbType;

    /// Writes the next part of the value in the RDB format, and should stop when `out` has reached `end` bytes.
    /// Returns `None` after the last part.
    ///
    /// For a module type, the caller has already written the module ID. The type itself must end its data with
    /// [`part::END`](crate::serialize::modules::part::END).
    fn save_part(
        &self,
        from: Option<Self::SavePosition>,
        family: Family,
        end: usize,
        out: &mut Writer,
    ) -> Option<Self::SavePosition>;

    /// Begins to load a value from a file or payload of this version. Returns `None` if `rdb_type` is not one of
    /// this type's.
    fn begin_load(rdb_type: RdbType, version: u16) -> Option<Self::Loader>;

    /// Reads the next part of the value. The input is not trusted.
    ///
    /// For a module type, the caller has already read the module ID. The type itself must read the final
    /// [`part::END`](crate::serialize::modules::part::END).
    ///
    /// # Errors
    /// After [`ReadError::Incomplete`](crate::serialize::reader::ReadError::Incomplete), the same part is read again
    /// from its start, so `loader` must be unchanged then.
    fn load_part(
        loader: &mut Self::Loader,
        reader: &mut Reader<'_>,
        context: LoadContext<'_>,
    ) -> Read<Loaded<Self>>;

    /// Writes the next few commands that recreate the value at `key`, for a rewrite of the append-only file and for
    /// slot migration. A part may end within a command. Returns `None` after the last ones.
    fn rewrite_part(
        &self,
        key: &[u8],
        from: Option<Self::RewritePosition>,
        out: &mut Writer,
    ) -> Option<Self::RewritePosition>;

    /// A value for the tests that run over all types. Values of different `size` must differ.
    #[cfg(test)]
    fn example(size: usize) -> Self;
}
