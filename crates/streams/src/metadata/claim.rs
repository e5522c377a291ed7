//! Claims: the numbered, immutable objects in the store that say which server owns a namespace.

use chunk_store::{Created, Store};
use serde::{Deserialize, Serialize};
use versioned::Format;

use crate::error::Error;
use crate::metadata::name::object_number;

/// The store's folder for claims. No namespace can have this name.
pub(super) const CLAIMS_FOLDER: &str = "_claims";

/// The store's folder for journals. The name of each object in it begins with the number of its writer's claim.
pub(crate) const JOURNAL_FOLDER: &str = "_journal";

const OBJECT_BYTES_MAX: u64 = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// A random id that is unique to this claim. Numbers are not: they are used again after a store is restored.
    pub(crate) owner: String,
    /// The owner's directory and machine, for messages.
    pub(crate) place: String,
    /// The durability guarantee of the owner's journal. `None` if the owner keeps no journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) journal: Option<JournalGuarantee>,
    /// The owner's network endpoints. The field is named `door` because that is its key in stored claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) door: Option<Endpoints>,
    /// The id of the preceding claim, which is empty if there was none or it was unreadable. `None` if the writer
    /// predates lineage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) follows: Option<String>,
    /// Authenticates messages from other servers to the owner: only readers of the store know it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) secret: Option<String>,
}

/// What a successor may assume about an owner's journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JournalGuarantee {
    pub(crate) ack: Ack,
    /// Whether a successor loses nothing if this claim has written no checkpoint: the owner started without
    /// unreplicated records, and acknowledges none before its first checkpoint.
    pub(crate) is_covered: bool,
}

/// Where a change must be durable before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ack {
    /// A change is acknowledged once it is durable on the server's disk.
    Disk,
    /// A change is acknowledged once it is durable both on the server's disk and in the journal in the bucket.
    Bucket,
}

/// How other servers reach an owner. Each address is a host and a port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoints {
    /// The address of the HTTP API port.
    pub http: Option<String>,
    /// The address of the S3 port, which serves S3 and the Iceberg catalog.
    pub engines: Option<String>,
    /// The address of the Kafka listener.
    pub kafka: Option<String>,
    /// The address of the `PostgreSQL` listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub postgres: Option<String>,
    /// The TLS certificate that the owner started with, in hexadecimal. `None` without TLS.
    pub certificate: Option<String>,
    /// Whether the owner requires a token.
    pub has_tokens: bool,
    /// Whether the owner requires an access key on the S3 port.
    pub has_keys: bool,
    /// The command-line options that a successor should have too.
    pub options: Vec<String>,
}

/// A claim number that is taken. The default stands for "no claim yet".
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredClaim {
    pub(crate) number: u64,
    /// `None` if the object is damaged or missing.
    pub(crate) claim: Option<Claim>,
}

/// The claims of one namespace. All methods block on the store.
#[derive(Clone, Debug)]
pub(crate) struct Claims {
    pub(crate) store: Store,
    pub(crate) namespace: String,
}

impl Claim {
    pub(crate) fn predates_lineage(&self) -> bool {
        self.follows.is_none()
    }

    /// Returns the options of `previous` that protect clients or data, and that this claim lacks.
    pub(super) fn protections_dropped_since(&self, previous: &Claim) -> Vec<&'static str> {
        let acks_from_bucket =
            |claim: &Claim| claim.journal.is_some_and(|journal| journal.ack == Ack::Bucket);
        let mut dropped = Vec::new();
        if acks_from_bucket(previous) && !acks_from_bucket(self) {
            dropped.push("--ack bucket");
        }
        if let (Some(own), Some(previous)) = (&self.door, &previous.door) {
            dropped.extend(own.protections_lacking(previous));
        }
        dropped
    }
}

impl Endpoints {
    /// Returns the authentication and encryption options that `other` has, and these endpoints lack.
    pub fn protections_lacking(&self, other: &Endpoints) -> Vec<&'static str> {
        let options = [
            ("--http-token", other.has_tokens && !self.has_tokens),
            ("--keys", other.has_keys && !self.has_keys),
            ("--tls-cert", other.certificate.is_some() && self.certificate.is_none()),
        ];
        options.into_iter().filter(|(_, is_lacking)| *is_lacking).map(|(option, _)| option).collect()
    }
}

impl StoredClaim {
    pub(crate) fn id(&self) -> Option<&str> {
        self.claim.as_ref().map(|claim| claim.owner.as_str())
    }
}

impl Claims {
    pub(crate) fn new(store: &Store, namespace: &str) -> Claims {
        Claims { store: store.clone(), namespace: namespace.to_owned() }
    }

    /// Returns `None` if the store has no object for this number.
    pub(crate) fn get(&self, number: u64) -> Result<Option<StoredClaim>, Error> {
        let claim = match self.store.place().get(&self.path(number), OBJECT_BYTES_MAX) {
            Ok(Some(bytes)) => {
                sealer::Error::skip_corrupt(self.path(number), Format::new("claim", 1).decode(&bytes))?
            }
            Ok(None) => return Ok(None),
            Err(sealer::Error::Damaged { .. }) => None,
            Err(error) => return Err(error.into()),
        };
        Ok(Some(StoredClaim { number, claim }))
    }

    /// Returns `None` if the claim is missing or damaged.
    pub(crate) fn read(&self, number: u64) -> Result<Option<Claim>, Error> {
        Ok(self.get(number)?.and_then(|stored| stored.claim))
    }

    /// Writes a claim, unless its number is taken.
    pub(super) fn create(&self, number: u64, claim: &Claim) -> Result<Created, Error> {
        Ok(self.store.place().put_new(&self.path(number), encode(claim))?)
    }

    /// Replaces a damaged claim. Only its owner may do that.
    pub(super) fn overwrite(&self, number: u64, claim: &Claim) -> Result<(), Error> {
        Ok(self.store.place().put(&self.path(number), encode(claim))?)
    }

    /// Lists the numbers of the claims above `number`, in ascending order.
    pub(crate) fn numbers_after(&self, number: u64) -> Result<Vec<u64>, Error> {
        let names = self.store.place().list(&self.folder(), &format!("{number:020}.json"))?;
        Ok(names.iter().filter_map(|name| object_number(name)).collect())
    }

    /// Returns the highest claim above `number`. It is found by listing, because claims in between may be deleted.
    pub(crate) fn latest_after(&self, number: u64) -> Result<Option<StoredClaim>, Error> {
        let Some(&number) = self.numbers_after(number)?.last() else { return Ok(None) };
        Ok(Some(StoredClaim { number, claim: self.read(number)? }))
    }

    pub(crate) fn latest(&self) -> Result<Option<StoredClaim>, Error> {
        self.latest_after(0)
    }

    /// Like [`Claims::latest`], but also counts a lost claim whose owner has written to the journal. That owner may
    /// still be running, so its number must not be used again.
    pub(crate) fn latest_ever(&self) -> Result<Option<StoredClaim>, Error> {
        let latest = self.latest()?;
        let number = latest.as_ref().map_or(0, |latest| latest.number);
        // `~` sorts after everything that can follow the claim's number in a name.
        let folder = format!("{JOURNAL_FOLDER}/{}", self.namespace);
        let names = self.store.place().list(&folder, &format!("{number:020}~"))?;
        let claim_of =
            |name: &String| name.split_once('-').filter(|(digits, _)| digits.len() == 20)?.0.parse().ok();
        match names.iter().filter_map(claim_of).max() {
            Some(number) => Ok(Some(StoredClaim { number, claim: self.read(number)? })),
            None => Ok(latest),
        }
    }

    /// Publishes the certificate that the owner with the claim `id` presents since a renewal.
    pub(super) fn write_certificate(&self, id: &str, certificate: &str) -> Result<(), Error> {
        Ok(self.store.place().put(&self.certificate_path(id), certificate.to_owned().into())?)
    }

    pub(super) fn read_certificate(&self, id: &str) -> Result<Option<String>, Error> {
        let bytes = self.store.place().get(&self.certificate_path(id), OBJECT_BYTES_MAX)?;
        Ok(bytes.and_then(|bytes| String::from_utf8(bytes.into()).ok()))
    }

    pub(crate) fn path(&self, number: u64) -> String {
        format!("{}/{number:020}.json", self.folder())
    }

    fn certificate_path(&self, id: &str) -> String {
        format!("{}/certificate-{id}", self.folder())
    }

    fn folder(&self) -> String {
        format!("{CLAIMS_FOLDER}/{}", self.namespace)
    }
}

fn encode(claim: &Claim) -> bytes::Bytes {
    serde_json::to_vec(claim).expect("a claim is always serializable").into()
}

/// Returns the namespaces that were ever claimed.
pub(crate) fn namespaces(store: &Store) -> Result<Vec<String>, Error> {
    Ok(store.place().folders(CLAIMS_FOLDER)?)
}
