//! The clients that append records, and retry their requests.

use rtrans::SourceKey;
use sealer::{Envelope, Stamp};

use super::run::Run;
use super::schemas::fee;
use crate::{Append, BatchSequence, BodyFormat, LoadMode, SourcePart};

/// A Kafka producer can retry only its last five batches.
const REQUESTS_MAX: usize = 5;

/// Few enough that both sides of a divergence often write the same key.
const KEYS: u64 = 6;

/// What precedes an Avro value with the schema id 1.
const FRAME: &str = "\0\0\0\0\x01";

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// Each request has an idempotency key.
    Keyed,
    /// An idempotent producer for this partition.
    Producer(u32),
    /// Each request resumes the load of a growing file from its start.
    File,
}

pub(super) struct Client {
    kind: Kind,
    /// The uids of each request.
    requests: Vec<Vec<u64>>,
}

impl Run {
    /// Sends a new request, and returns its uids.
    pub(super) fn append(&mut self) -> Vec<u64> {
        let can_continue = |client: &usize| {
            let requests = &self.clients[*client].requests;
            requests.len() < REQUESTS_MAX && requests.iter().flatten().all(|uid| self.is_recognized(*uid))
        };
        let choices: Vec<_> = (0..self.clients.len()).filter(can_continue).collect();
        let client =
            self.pick(&choices).filter(|_| self.random.once_in(2)).unwrap_or_else(|| self.add_client());
        let uids: Vec<_> = (0..=self.random.below(3)).map(|index| self.uids + 1 + index).collect();
        self.uids += uids.len() as u64;
        for uid in &uids {
            if self.setup.has_schemas && matches!(self.clients[client].kind, Kind::Producer(_)) {
                self.model.scales.insert(*uid, self.scale);
            }
            if let Kind::Producer(partition) = self.clients[client].kind
                && self.setup.is_compacted
            {
                let key = self.random.below(KEYS / u64::from(self.setup.partitions));
                self.model.keys.insert(*uid, format!("p{partition}k{key}"));
            } else {
                self.model.secrets.insert(*uid, !self.model.is_secret_dropped);
            }
        }
        if self.setup.has_journal() {
            self.model.unreplicated.extend(&uids);
        }
        self.clients[client].requests.push(uids);
        self.send(client, self.clients[client].requests.len() - 1)
    }

    fn add_client(&mut self) -> usize {
        let kind = match self.random.below(4) {
            0 if !self.setup.is_compacted => Kind::Keyed,
            1 if !self.setup.is_compacted => Kind::File,
            _ => Kind::Producer(self.random.below(self.setup.partitions.into()).try_into().unwrap()),
        };
        self.clients.push(Client { kind, requests: Vec::new() });
        self.clients.len() - 1
    }

    /// Repeats a request that the server must recognize, or a client's first one that a failover has lost.
    pub(super) fn retry(&mut self) -> Vec<u64> {
        let mut recognized = Vec::new();
        let mut lost = Vec::new();
        for (client, Client { requests, .. }) in self.clients.iter().enumerate() {
            let count =
                requests.iter().take_while(|uids| uids.iter().all(|uid| self.is_recognized(*uid))).count();
            recognized.extend((0..count).map(|request| (client, request)));
            if requests.get(count).is_some_and(|uids| uids.iter().all(|uid| self.can_resend(*uid))) {
                lost.push((client, count));
            }
        }
        if let Some((client, request)) = self.pick(&lost).filter(|_| !self.random.once_in(3)) {
            for uid in &self.clients[client].requests[request] {
                self.model.resent.insert(*uid);
                // One copy was sent before the end of a drop, and this one after it.
                if !self.model.is_secret_dropped && self.model.secrets.get(uid) == Some(&false) {
                    self.model.secrets.remove(uid);
                }
            }
            return self.send(client, request);
        }
        self.pick(&recognized).map_or_default(|(client, request)| self.send(client, request))
    }

    /// Keys are only in logs, and only the journal carries them to another directory.
    fn is_recognized(&self, uid: u64) -> bool {
        let current = &self.model.current;
        current.view.log.contains_key(&uid)
            && (self.setup.has_journal() || current.acknowledged.contains(&uid))
    }

    fn can_resend(&self, uid: u64) -> bool {
        let model = &self.model;
        let is_left_out = model.erasable.contains(&uid) || model.stale.contains(&uid);
        self.setup.has_journal() && !is_left_out && !model.current.view.table.contains_key(&uid)
    }

    fn send(&mut self, client: usize, request: usize) -> Vec<u64> {
        let Client { kind, requests } = &self.clients[client];
        let uids = &requests[request];
        let append = match *kind {
            Kind::Keyed => lines(uids, format!("{client}-{request}")),
            Kind::Producer(partition) => {
                let first = requests[..request].concat().len().try_into().unwrap();
                let sequence = BatchSequence { producer: client as u64 + 1, epoch: 0, first };
                Append { sequence: Some(sequence), ..self.envelopes(uids, partition) }
            }
            Kind::File => {
                let file = requests[..=request].concat();
                let key = SourceKey([u8::try_from(client + 1).unwrap(); 40]);
                let count = file.len() as u64;
                let part = SourcePart { key, start: 0, count, mode: LoadMode::Resume, earlier: None };
                Append { sources: vec![part], ..lines(&file, self.random.next().to_string()) }
            }
        };
        let keys: Vec<_> = uids.iter().filter_map(|uid| self.model.keys.get(uid)).collect();
        println!("    request {request} of client {client}, {kind:?}: uids {uids:?}, keys {keys:?}");
        self.declare_schemas_of(uids);
        self.change(append).expect("the request is rejected");
        self.model.current.acknowledged.extend(uids);
        uids.clone()
    }

    /// Every fourth record with a key is a tombstone, which has its uid only in a header.
    fn envelopes(&self, uids: &[u64], partition: u32) -> Append {
        let partition = (self.setup.partitions > 1).then_some(partition);
        let mut body = Vec::new();
        for uid in uids {
            let json = value(*uid, self.model.scales.get(uid).copied());
            let [sent, decoded] = [&uid.to_string(), &json].map(|payload| format!("{FRAME}{payload}"));
            let header = uid.to_string();
            let mut envelope = Envelope::default();
            envelope.key = self.model.keys.get(uid).map(String::as_bytes);
            envelope.value = (envelope.key.is_none() || !uid.is_multiple_of(4)).then_some(json.as_bytes());
            // Only a compacted topic gets decoded values back from its table.
            if self.setup.has_schemas && self.setup.is_compacted && envelope.value.is_some() {
                envelope.value = Some(sent.as_bytes());
                envelope.decoded_value = Some(decoded.as_bytes());
                envelope.keeps_sent_value = true;
            }
            envelope.headers.push((b"uid", Some(header.as_bytes())));
            envelope.stamp = partition.map(|partition| Stamp { partition, count: 0 });
            let mut record = Vec::new();
            envelope.write(&mut record);
            body.extend(u32::try_from(record.len()).unwrap().to_le_bytes());
            body.extend(record);
        }
        let type_no = if partition.is_some() { Envelope::STAMPED_TYPE } else { Envelope::TYPE };
        Append { type_no: type_no.0, format: BodyFormat::Envelopes, partition, ..Append::new(body) }
    }
}

fn lines(uids: &[u64], key: String) -> Append {
    let values: Vec<_> = uids.iter().map(|uid| value(*uid, None)).collect();
    Append { format: BodyFormat::Lines, key: Some(key), ..Append::new(values.join("\n")) }
}

fn value(uid: u64, scale: Option<usize>) -> String {
    let fee = scale.map_or_default(|scale| format!(r#","fee":{}"#, fee(scale)));
    format!(r#"{{"uid":{uid},"secret":"hush"{fee}}}"#)
}
