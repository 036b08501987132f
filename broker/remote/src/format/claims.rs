//! The empty objects in `CLUSTER-ID/.owner/` that decide which cluster may change the others. Their
//! names are `HANDOVERS-SEQUENCE-TOKEN.KIND`, with 16 hexadecimal digits for each number.

/// The directory of claims, beside those of a cluster's topics.
pub const CLAIMS_DIRECTORY: &str = ".owner";

const START: &str = "start";
const RENEWAL: &str = "renewal";
const CHALLENGE: &str = "challenge";

/// Returns the directory of a cluster's claims and challenges, without a trailing slash.
pub fn claims_directory(cluster_id: &str) -> String {
    format!("{cluster_id}/{CLAIMS_DIRECTORY}")
}

/// A cluster's claim to its objects. The greatest one counts, so the order of the fields matters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// How often an operator has handed the objects over.
    pub handovers: u64,
    /// One more than that of the preceding claim.
    pub sequence: u64,
    /// Whether its writer held the preceding claim. A running cluster thus wins a tie.
    pub is_renewal: bool,
    /// A random number.
    pub token: u64,
}

/// Asks whichever cluster runs under a claim to renew it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Challenge {
    /// The claim's number of hand-overs.
    pub handovers: u64,
    /// The claim's sequence number.
    pub sequence: u64,
    /// A random number, so that no key is written twice.
    pub token: u64,
}

impl Claim {
    /// Returns the key in a cluster's [`claims_directory`].
    pub fn key(self, directory: &str) -> String {
        let kind = if self.is_renewal { RENEWAL } else { START };
        format!("{directory}/{}", name([self.handovers, self.sequence, self.token], kind))
    }

    /// Parses the last component of a key. It accepts only what [`Self::key`] produces.
    pub fn parse(key: &str) -> Option<Self> {
        let ([handovers, sequence, token], kind) = parse(key)?;
        let is_renewal = kind == RENEWAL;
        (is_renewal || kind == START).then_some(Self { handovers, sequence, is_renewal, token })
    }
}

impl Challenge {
    /// Returns the key in a cluster's [`claims_directory`].
    pub fn key(self, directory: &str) -> String {
        format!("{directory}/{}", name([self.handovers, self.sequence, self.token], CHALLENGE))
    }

    /// Parses the last component of a key. It accepts only what [`Self::key`] produces.
    pub fn parse(key: &str) -> Option<Self> {
        let ([handovers, sequence, token], kind) = parse(key)?;
        (kind == CHALLENGE).then_some(Self { handovers, sequence, token })
    }

    /// Orders the challenged claim relative to `claim`.
    pub fn compare_to(self, claim: Claim) -> std::cmp::Ordering {
        (self.handovers, self.sequence).cmp(&(claim.handovers, claim.sequence))
    }
}

fn name([handovers, sequence, token]: [u64; 3], kind: &str) -> String {
    format!("{handovers:016x}-{sequence:016x}-{token:016x}.{kind}")
}

fn parse(key: &str) -> Option<([u64; 3], &str)> {
    let last = key.rsplit('/').next()?;
    let (stem, kind) = last.split_once('.')?;
    let mut parts = stem.split('-').map(|part| u64::from_str_radix(part, 16).ok());
    let numbers = [parts.next()??, parts.next()??, parts.next()??];
    (name(numbers, kind) == last).then_some((numbers, kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::Name;

    #[test]
    fn keys_are_stable_and_only_their_own_kind_parses_them() {
        let claim = Claim { handovers: 1, sequence: 0x2a, is_renewal: true, token: u64::MAX };
        let key = claim.key(&claims_directory("c"));
        assert_eq!(key, "c/.owner/0000000000000001-000000000000002a-ffffffffffffffff.renewal");
        assert_eq!((Claim::parse(&key), Challenge::parse(&key)), (Some(claim), None));
        assert_eq!(Name::parse(&key), None, "a sweep would consider the key");

        let challenge = Challenge { handovers: 1, sequence: 0x2a, token: 7 };
        let key = challenge.key("c");
        assert_eq!((Claim::parse(&key), Challenge::parse(&key)), (None, Some(challenge)));
        assert!(challenge.compare_to(claim).is_eq());
        assert_eq!(Claim::parse("c/1-2-3.start"), None);
    }
}
