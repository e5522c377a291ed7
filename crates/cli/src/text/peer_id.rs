//! The id of an SQD worker: a libp2p peer id, which has 38 bytes and is written in base58.
//!
//! Only ed25519 keys are accepted, because the network uses no others.

/// The bytes before the 32-byte key: the header of a 36-byte identity multihash that holds an ed25519 public key.
const PREFIX: [u8; 6] = [0x00, 0x24, 0x08, 0x01, 0x12, 0x20];

/// The libp2p peer id of a worker in the SQD network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerId(pub [u8; 38]);

impl PeerId {
    /// Parses a peer id in base58, such as `12D3KooW...`.
    pub(crate) fn parse(text: &str) -> Result<PeerId, String> {
        let mut bytes = [0; 38];
        let is_id = bs58::decode(text).onto(&mut bytes[..]) == Ok(bytes.len()) && bytes.starts_with(&PREFIX);
        if !is_id {
            return Err(
                "a worker id must be a peer id in base58, such as 12D3KooW... (52 characters)".to_owned()
            );
        }
        Ok(PeerId(bytes))
    }

    /// Returns the base58 form, which [`PeerId::parse`] accepts.
    pub fn to_base58(self) -> String {
        bs58::encode(self.0).into_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a peer id for tests, whose public key is `byte` repeated.
    fn peer_of(byte: u8) -> PeerId {
        let mut bytes = [byte; 38];
        bytes[..6].copy_from_slice(&PREFIX);
        PeerId(bytes)
    }

    #[test]
    fn ids_are_read_as_they_are_written() {
        for byte in 0..=255 {
            let peer = peer_of(byte);
            let text = peer.to_base58();
            assert_eq!(text.len(), 52, "{text}");
            assert!(text.starts_with("12D3KooW"), "{text}");
            assert_eq!(PeerId::parse(&text), Ok(peer));
        }
    }

    #[test]
    fn invalid_worker_ids_are_rejected() {
        let good = peer_of(7).to_base58();
        for text in [
            String::new(),
            "1".repeat(38),
            "z".repeat(60),
            good.replace('1', ""),
            format!("1{good}"),
            format!("{good}1"),
            good.replace('D', "0"),
            good[..51].to_string(),
            "QmYyQSo1c1Ym7orWxLYvCrM2EmxFTANf8wXmmE7DWjhx5N".to_string(),
        ] {
            assert!(PeerId::parse(&text).is_err(), "{text} was taken");
        }
    }
}
