//! The faults that an origin can inject, and the plans that say which requests get them.

use std::time::SystemTime;

/// One way in which a response goes wrong.
///
/// `after` and `bytes` count the body bytes of the response. `at` is an offset in the file, so that of
/// several ranges only the one with this byte is damaged. If the body is shorter than `after`, the fault
/// happens at its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// This status, with a short text as the body.
    Status(u16),
    /// This status with a `Retry-After`.
    StatusRetryAfter(u16, RetryAfter),
    /// 404.
    NotFound,
    /// The request is read, and gets no response. The connection stays open.
    Hang,
    /// The response stops after this many body bytes. The connection stays open.
    HangBody {
        /// Body bytes sent before.
        after: u64,
    },
    /// The connection is reset (RST) instead of a response.
    ResetBeforeAnswer,
    /// The connection is reset (RST) after this many body bytes. What the kernel still holds then is lost.
    Reset {
        /// Body bytes written before.
        after: u64,
    },
    /// The connection is closed (FIN) after this many body bytes, although the `Content-Length` is that of
    /// the whole body.
    Close {
        /// Body bytes sent before.
        after: u64,
    },
    /// The file seems shorter than it is, consistently and with its usual `ETag`, as from a cache that kept
    /// only a part.
    Truncate {
        /// Bytes missing at the end.
        by: u64,
    },
    /// Declares more than it sends: the whole body with a `Content-Length` that is 4096 too large, then FIN.
    Short,
    /// Sends more than the file contains: a chunked body with extra bytes.
    Long {
        /// Bytes too many.
        extra: u64,
    },
    /// A chunked body that never ends; it starts with the right bytes.
    Endless,
    /// The `Content-Length` is 2^62. The real body follows, and then FIN.
    HugeLength,
    /// One bit of the byte at this offset of the file is flipped.
    FlipByte {
        /// Offset in the file.
        at: u64,
    },
    /// 200 with an HTML page instead of the file, as from a captive portal.
    ErrorPage,
    /// 200 with the whole file although a range was requested.
    IgnoreRange,
    /// 206 with another range than the requested one. `Content-Range` says which.
    WrongOffset,
    /// 206 with only the beginning of the range. `Content-Range` says which part. Only affects requests for
    /// ranges.
    ShortRange {
        /// Bytes sent at most.
        bytes_max: u64,
    },
    /// 206 with another total size in `Content-Range`. Only affects requests for ranges.
    WrongTotal,
    /// 206 with more than the range: it is widened to whole blocks, as a cache keeps them. If a block is as long
    /// as the file, this is the whole file. Also affects requests without a range.
    WideRange {
        /// The length of a block.
        block_bytes: u64,
    },
    /// 206 with everything from the beginning of the range to the end of the file.
    OpenRange,
    /// 206 with `*` as the total size in `Content-Range`. Only affects requests for ranges.
    UnknownTotal,
    /// The right part with its `Content-Range`, but with the status 200.
    PartAsOk,
    /// The right part with the status 200 and without `Content-Range`, as from a proxy that passes on the headers
    /// of the request but not those of the response. Only affects requests for ranges.
    BarePart {
        /// Bytes sent at most.
        bytes_max: u64,
    },
    /// The same, and without `Content-Length` too: every body is chunked.
    ChunkedPart {
        /// Bytes of a range that are sent at most.
        bytes_max: u64,
    },
    /// 206 whose `Content-Range` says that the file ends where the part does. Only affects requests for ranges.
    PartAsTotal,
    /// A request for a long range is rejected. A request without a range is served.
    RefuseLongRange {
        /// The status of the rejection.
        status: u16,
        /// The longest range that is accepted.
        bytes_max: u64,
    },
    /// 403 instead of a long body, whether that is a part or the whole file.
    RefuseLongBody {
        /// The longest body that is sent.
        bytes_max: u64,
    },
    /// `Content-Encoding: gzip` with the bytes of the file, as for an object that was stored with this header.
    StoredEncoding,
    /// Each response has another `ETag`, so that `If-Range` and `If-Match` never match.
    ETagEachTime,
    /// The `ETag` is weak; by the standard `If-Range` and `If-Match` then never match.
    WeakEtag,
    /// There is no `ETag`.
    NoEtag,
    /// The file changes after this many body bytes. The rest of the response and all later ones come from
    /// other content of the same length, which [`Origin::content`](crate::Origin::content) returns. Later
    /// responses have a new `ETag`.
    ChangeAfter {
        /// Body bytes sent before.
        bytes: u64,
    },
    /// The body is slow.
    Drip {
        /// Speed of the body.
        bytes_per_second: u64,
    },
    /// The body pauses.
    Stall {
        /// Body bytes sent before.
        after: u64,
        /// How long.
        for_ms: u64,
    },
    /// `Content-Encoding: gzip` although the client did not request it: a valid gzip stream of the body.
    GzipEncoding,
    /// The headers have extra lines. The correct response follows.
    HugeHeaders {
        /// Bytes of padding.
        bytes: u64,
    },
    /// The head of the response comes at ten bytes a second.
    SlowHeaders,
    /// 302 to the URL that was requested.
    RedirectLoop,
    /// 302 to this URL.
    RedirectTo(String),
    /// A status line that is not HTTP.
    BadStatusLine,
    /// The correct response, but later.
    Delay {
        /// How much later.
        for_ms: u64,
    },
}

/// The value of a `Retry-After` header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RetryAfter {
    /// Whole seconds.
    Seconds(u64),
    /// An HTTP date.
    Date(SystemTime),
    /// Any text. Line breaks are left out.
    Raw(String),
}

/// Which requests for a path get the fault of a plan. Each plan counts each path separately, and only
/// requests that no other plan took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// All of them.
    Always,
    /// The first n.
    First(u64),
    /// The k-th, the 2k-th and so on; never, when k is 0.
    Every(u64),
    /// This share, chosen by seed, path and number of the request, so that a run can be repeated.
    Share {
        /// 0 to 100.
        percent: u8,
        /// Chooses the requests.
        seed: u64,
    },
}

/// A fault, and the requests that get it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Which requests for a path.
    pub when: When,
    /// What happens to them.
    pub fault: Fault,
}

impl Plan {
    /// Affects every request.
    pub fn always(fault: Fault) -> Plan {
        Plan { when: When::Always, fault }
    }

    /// Affects the first `count` requests for each path.
    pub fn first(count: u64, fault: Fault) -> Plan {
        Plan { when: When::First(count), fault }
    }

    /// Affects each `nth` request for each path.
    pub fn every(nth: u64, fault: Fault) -> Plan {
        Plan { when: When::Every(nth), fault }
    }

    /// Affects `percent` of the requests, chosen by `seed`.
    pub fn share(percent: u8, seed: u64, fault: Fault) -> Plan {
        Plan { when: When::Share { percent, seed }, fault }
    }
}
