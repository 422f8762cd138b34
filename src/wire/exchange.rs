//! Anti-entropy messages: two members find the records that differ and exchange them.
//!
//! A *record* is one member's entry in the member table, and its *id* is a short salted hash of it. A table of up to
//! 200 records is compared id by id:
//!
//! ```text
//!  A --Digest-------> B    the ids of all records
//!  A <--Difference--- B    the records that A lacks, and the ids that B lacks
//!  A --Delta--------> B    the records that B lacks
//!  A <--Difference--- B    a confirmation
//! ```
//!
//! A larger table is first divided into buckets:
//!
//! ```text
//!  A --Digest-------> B    a checksum of each bucket
//!  A <--Difference--- B    B's ids in the buckets that differ
//!  A --Delta--------> B    the records that B lacks, and the ids that A lacks
//!  A <--Difference--- B    the records that A lacks
//! ```
//!
//! The responder is stateless: each request carries everything needed to answer it. Small exchanges
//! use UDP and large ones TCP.

use bincode::{Decode, Encode};

use super::extension::{EXTENSIONS_MAX, Extension};
use super::values::list::List;
use super::values::peer::Sender;
use super::values::update::RecordUpdate;
use super::values::{Ask, BucketSum, Cookie, Salt, ShortId};

/// Maximum number of records that a digest lists individually. At four bytes each, they fit one datagram.
pub const DIGEST_IDS_MAX: usize = 200;
/// The number of buckets in the digest of a larger table. At two bytes each, their sums fit one datagram.
pub const DIGEST_BUCKETS: usize = 512;
/// Maximum record ids per message, chosen to fit a stream frame.
pub const IDS_MAX: usize = 49_152;

/// Summarises the sender's table and requests a [`Difference`].
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Digest {
    /// The sending member.
    pub sender: Sender,
    /// The request id, echoed in the response.
    pub ask: Ask,
    /// A cookie from the responder, proving that the sender receives packets at its address.
    pub cookie: Option<Cookie>,
    /// Fresh for each exchange, so that hash collisions do not repeat.
    pub salt: Salt,
    /// A summary of the member table.
    pub summary: Summary,
    /// The [retention](Extension::RETENTION) of dead members: the longest that the sender knows of.
    pub extensions: List<Extension, EXTENSIONS_MAX>,
}

/// A summary of the member table.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Summary {
    /// The id of each record.
    Records(List<ShortId, DIGEST_IDS_MAX>),
    /// The sum of the ids of the records in each bucket.
    Buckets(List<BucketSum, DIGEST_BUCKETS>),
}

/// One bucket, with all records that the sender holds in it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Bucket {
    /// Its number, below [`DIGEST_BUCKETS`].
    pub number: u16,
    /// The ids of the records.
    pub ids: List<ShortId, IDS_MAX>,
}

/// The position of this part in a multi-part response.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Place {
    /// The part's index, starting at 0.
    pub part: u32,
    /// The number of parts.
    pub of: u32,
}

impl Place {
    /// The position of a single-part response.
    pub const ONLY: Place = Place { part: 0, of: 1 };

    /// Whether this is the last part.
    #[must_use]
    pub fn is_last(self) -> bool {
        self.part.saturating_add(1) >= self.of
    }
}

/// The requester's next step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Encode, Decode)]
pub enum Advice {
    /// Continue the exchange.
    GoOn,
    /// Retry with the cookie. Until then the response may not be larger than the request, so that a forged source
    /// address cannot amplify traffic.
    ProveAddress,
    /// Retry over TCP, because the response is too large for UDP.
    UseStream,
}

/// Answers a [`Digest`] or a [`Delta`].
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Difference {
    /// The sending member.
    pub sender: Sender,
    /// The request id.
    pub ask: Ask,
    /// The position of this part in a multi-part response.
    pub place: Place,
    /// The cookie for the requester's next message.
    pub cookie: Cookie,
    /// The requester's next step.
    pub advice: Advice,
    /// The number of records in the request that changed the responder's table.
    pub adopted: u32,
    /// The buckets that differ.
    pub buckets: List<Bucket, DIGEST_BUCKETS>,
    /// Records in the digest that the responder lacks.
    pub wanted: List<ShortId, DIGEST_IDS_MAX>,
    /// Records that the requester lacks.
    pub records: List<RecordUpdate, 4096>,
    /// The sender's [retention](Extension::RETENTION), if that of the request is shorter.
    pub extensions: List<Extension, EXTENSIONS_MAX>,
}

/// Sends the records that the responder lacks and lists those that the requester lacks. The last
/// part requests a [`Difference`].
#[derive(Clone, PartialEq, Debug, Encode, Decode)]
pub struct Delta {
    /// The sending member.
    pub sender: Sender,
    /// The request id, echoed in the response.
    pub ask: Ask,
    /// See [`Digest`].
    pub cookie: Option<Cookie>,
    /// The salt of the digest.
    pub salt: Salt,
    /// The ids of the requested records.
    pub wanted: List<ShortId, IDS_MAX>,
    /// The records that the sender passes on.
    pub records: List<RecordUpdate, 4096>,
    /// Whether it is the last part.
    pub last: bool,
    /// Optional fields. Receivers skip unknown tags.
    pub extensions: List<Extension, EXTENSIONS_MAX>,
}
