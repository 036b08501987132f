//! JSON Web Tokens of an identity provider: its key set, signatures and claims.
//!
//! A token names its own algorithm, so only the asymmetric ones of [`ALGORITHMS`] are accepted, and
//! each only with a key of its type.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use highwater_wire::typed::excerpt;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::{InvalidUserName, TooManyGroups, UserGroups, check_user_name};

/// The tolerated clock skew between provider and broker.
const SKEW_MS: i64 = 60_000;
/// Longest token. The header limits of gRPC and HTTP leave room for it.
const TOKEN_BYTES_MAX: usize = 32 << 10;
/// Kafka's name for a client without credentials, which imported ACLs may use.
const KAFKA_ANONYMOUS: &str = "ANONYMOUS";

/// The accepted values of `alg` (RFC 7518, 3.1, and RFC 8037).
static ALGORITHMS: [(&str, Algorithm); 9] = [
    ("RS256", Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256)),
    ("RS384", Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384)),
    ("RS512", Algorithm::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512)),
    ("PS256", Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA256)),
    ("PS384", Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA384)),
    ("PS512", Algorithm::Rsa(&signature::RSA_PSS_2048_8192_SHA512)),
    ("ES256", Algorithm::P256),
    ("ES384", Algorithm::P384),
    ("EdDSA", Algorithm::Ed25519),
];

#[derive(Clone, Copy)]
enum Algorithm {
    Rsa(&'static RsaParameters),
    P256,
    P384,
    Ed25519,
}

/// The claims that a token must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedClaims {
    pub issuer: String,
    pub audience: String,
    /// The claim that must contain the audience.
    pub audience_claim: String,
    /// The claim that holds the user's name.
    pub name_claim: String,
    /// The claim that lists the user's groups, if they are to be read.
    pub groups_claim: Option<String>,
    /// Whether a token without that claim is rejected. Otherwise its user has no groups.
    pub requires_groups_claim: bool,
}

/// The user of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub user: String,
    /// `None` without [`ExpectedClaims::groups_claim`].
    pub groups: Option<UserGroups>,
    pub expires_at_ms: i64,
}

/// Why a token is rejected. Values quoted from the token are truncated and free of control
/// characters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token has {0} bytes, and at most {TOKEN_BYTES_MAX} are accepted")]
    TooLong(usize),
    #[error("the credential is neither an API key nor a JSON Web Token")]
    Malformed,
    #[error("the token requires an extension ('crit') that is not supported")]
    Extension,
    #[error("the token's algorithm is '{0}'; supported are {names}", names = algorithm_names())]
    Algorithm(String),
    /// The provider may have rotated its keys.
    #[error("the token is signed with a key that the identity provider has not published")]
    UnknownKey,
    #[error("the token's signature is invalid")]
    Signature,
    #[error("the token's claim '{claim}' is {found}; expected {expected}")]
    Claim { claim: String, found: String, expected: String },
    #[error("the token has expired: its claim 'exp' is {0}")]
    Expired(i64),
    #[error("the token is not yet valid: its claim 'nbf' is {0}")]
    NotYetValid(i64),
    #[error("the token's {0}; configure the identity provider to send fewer groups")]
    TooManyGroups(#[from] TooManyGroups),
    #[error(
        "the identity provider left the claim '{0}' out of the token, usually because the user has \
         too many groups; configure it to send only this application's groups or roles"
    )]
    GroupsOmitted(String),
}

fn algorithm_names() -> String {
    ALGORITHMS.map(|(name, _)| name).join(", ")
}

/// The public keys of a provider.
#[derive(Debug, PartialEq, Eq)]
pub struct KeySet(Vec<Key>);

#[derive(Debug, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    /// The only algorithm that the key may be used with, if it specifies one.
    algorithm: Option<String>,
    public: PublicKey,
}

#[derive(Debug, PartialEq, Eq)]
enum PublicKey {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

/// A JSON Web Key (RFC 7517).
#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    #[serde(rename = "use")]
    purpose: Option<String>,
    alg: Option<String>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Extensions that a reader must support. None is supported.
    crit: Option<Value>,
}

/// A well-formed token of the expected issuer whose signature has not been checked yet.
pub struct Token<'a> {
    header: Header,
    algorithm: Algorithm,
    claims: Map<String, Value>,
    signed: &'a str,
    signature: Vec<u8>,
}

fn decode_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

fn decode_json<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&decode_base64(part)?).ok()
}

/// Returns the claim at `path`, where dots separate nested objects. Keys may contain dots
/// themselves: `kubernetes.io.namespace` finds `namespace` in `kubernetes.io`.
fn find_claim<'a>(claims: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    claims.get(path).or_else(|| {
        path.rmatch_indices('.').find_map(|(dot, _)| {
            find_claim(claims.get(&path[..dot])?.as_object()?, &path[dot + 1..])
        })
    })
}

impl Jwk {
    /// Returns the key, unless it is malformed, unsupported or not meant for signatures.
    fn into_key(self) -> Option<Key> {
        if self.purpose.is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let bytes = |text: &Option<String>| decode_base64(text.as_deref()?);
        let point = |length: usize| {
            let (x, y) = (bytes(&self.x)?, bytes(&self.y)?);
            (x.len() == length && y.len() == length).then(|| [&[4], &*x, &*y].concat())
        };
        let public = match (self.kty.as_str(), self.crv.as_deref()) {
            ("RSA", _) => {
                // Some providers add a leading zero, as for a signed integer.
                let n = bytes(&self.n)?.into_iter().skip_while(|byte| *byte == 0).collect();
                PublicKey::Rsa { n, e: bytes(&self.e)? }
            }
            ("EC", Some("P-256")) => PublicKey::P256(point(32)?),
            ("EC", Some("P-384")) => PublicKey::P384(point(48)?),
            ("OKP", Some("Ed25519")) => PublicKey::Ed25519(bytes(&self.x)?),
            _ => return None,
        };
        Some(Key { id: self.kid, algorithm: self.alg, public })
    }
}

impl Key {
    fn has_signed(&self, token: &Token<'_>) -> bool {
        if self.algorithm.as_ref().is_some_and(|own| *own != token.header.alg) {
            return false;
        }
        let (text, signature) = (token.signed.as_bytes(), &token.signature);
        let verify_with = |algorithm: &'static dyn signature::VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(algorithm, key).verify(text, signature).is_ok()
        };
        match (token.algorithm, &self.public) {
            (Algorithm::Rsa(parameters), PublicKey::Rsa { n, e }) => {
                RsaPublicKeyComponents { n, e }.verify(parameters, text, signature).is_ok()
            }
            (Algorithm::P256, PublicKey::P256(key)) => {
                verify_with(&signature::ECDSA_P256_SHA256_FIXED, key)
            }
            (Algorithm::P384, PublicKey::P384(key)) => {
                verify_with(&signature::ECDSA_P384_SHA384_FIXED, key)
            }
            (Algorithm::Ed25519, PublicKey::Ed25519(key)) => verify_with(&signature::ED25519, key),
            _ => false,
        }
    }
}

impl KeySet {
    /// Parses a JWKS document. Fails unless it has at least one supported signing key.
    pub fn parse(document: &[u8]) -> Result<Self, &'static str> {
        #[derive(Deserialize)]
        struct Document {
            keys: Vec<Value>,
        }
        let document: Document =
            serde_json::from_slice(document).map_err(|_| "is not a JSON object with 'keys'")?;
        let jwks = document.keys.into_iter().filter_map(|it| serde_json::from_value(it).ok());
        let keys: Vec<Key> = jwks.filter_map(Jwk::into_key).collect();
        match keys.is_empty() {
            true => Err("contains no supported signing key (RSA, P-256, P-384 or Ed25519)"),
            false => Ok(Self(keys)),
        }
    }
}

impl<'a> Token<'a> {
    /// Decodes a token, and runs the checks that need no key: size, format, algorithm and issuer.
    pub fn parse(token: &'a str, expected: &ExpectedClaims) -> Result<Self, TokenError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::TooLong(token.len()));
        }
        let decode = || {
            let (signed, signature) = token.rsplit_once('.')?;
            let (header, claims) = signed.split_once('.')?;
            Some((
                decode_json::<Header>(header)?,
                decode_json(claims)?,
                signed,
                decode_base64(signature)?,
            ))
        };
        let (header, claims, signed, signature) = decode().ok_or(TokenError::Malformed)?;
        if header.crit.is_some() {
            return Err(TokenError::Extension);
        }
        let Some(&(_, algorithm)) = ALGORITHMS.iter().find(|(name, _)| *name == header.alg) else {
            return Err(TokenError::Algorithm(excerpt(&header.alg)));
        };
        let token = Self { header, algorithm, claims, signed, signature };
        // Checked before the signature: another issuer's token would only get "unknown key".
        if token.claims.get("iss").and_then(Value::as_str) != Some(&expected.issuer) {
            return Err(
                token.wrong_claim("iss", format!("{:?} (auth.oidc.issuer)", expected.issuer))
            );
        }
        Ok(token)
    }

    /// Checks the signature, then the claims.
    pub fn verify(
        &self,
        keys: &KeySet,
        expected: &ExpectedClaims,
        now_ms: i64,
    ) -> Result<Identity, TokenError> {
        let id = &self.header.kid;
        let mut candidates = keys.0.iter().filter(|key| id.is_none() || *id == key.id).peekable();
        let is_known = id.is_some() && candidates.peek().is_some();
        if !candidates.any(|key| key.has_signed(self)) {
            return Err(if is_known { TokenError::Signature } else { TokenError::UnknownKey });
        }
        self.check_audience(expected)?;
        let expires_at_ms = self.check_times(now_ms)?;
        let read = |claim| self.groups(claim, expected.requires_groups_claim);
        let groups = expected.groups_claim.as_deref().map(read).transpose()?.flatten();
        Ok(Identity { user: self.user(&expected.name_claim)?, groups, expires_at_ms })
    }

    fn check_audience(&self, expected: &ExpectedClaims) -> Result<(), TokenError> {
        let ExpectedClaims { audience, audience_claim, .. } = expected;
        match find_claim(&self.claims, audience_claim) {
            Some(Value::String(one)) if one == audience => Ok(()),
            Some(Value::Array(all)) if all.iter().any(|one| one == audience) => Ok(()),
            _ => Err(self.wrong_claim(
                audience_claim,
                format!("{audience:?} (auth.oidc.audience, auth.oidc.audience_claim)"),
            )),
        }
    }

    /// Returns the time at which the token stops being accepted.
    fn check_times(&self, now_ms: i64) -> Result<i64, TokenError> {
        let exp = self.seconds("exp")?;
        let expires_at_ms = exp.saturating_mul(1_000).saturating_add(SKEW_MS);
        if now_ms >= expires_at_ms {
            return Err(TokenError::Expired(exp));
        }
        if self.claims.get("nbf").is_some_and(|it| !it.is_null()) {
            let nbf = self.seconds("nbf")?;
            if now_ms < nbf.saturating_mul(1_000).saturating_sub(SKEW_MS) {
                return Err(TokenError::NotYetValid(nbf));
            }
        }
        Ok(expires_at_ms)
    }

    /// A time claim in whole seconds.
    fn seconds(&self, claim: &str) -> Result<i64, TokenError> {
        let number = self.claims.get(claim).and_then(Value::as_number);
        let whole = number.and_then(|it| it.to_string().split('.').next()?.parse().ok());
        whole.ok_or_else(|| self.wrong_claim(claim, "a number of seconds".to_owned()))
    }

    fn user(&self, claim: &str) -> Result<String, TokenError> {
        let invalid = |detail: &dyn std::fmt::Display| {
            self.wrong_claim(claim, format!("a user name (auth.oidc.name_claim){detail}"))
        };
        let name = find_claim(&self.claims, claim).and_then(Value::as_str);
        let name = name.ok_or_else(|| invalid(&""))?;
        let checked = match name {
            KAFKA_ANONYMOUS => Err(InvalidUserName::Reserved),
            name => check_user_name(name),
        };
        checked.map_err(|error| invalid(&format_args!(": {error}")))?;
        Ok(name.to_owned())
    }

    /// Returns all of the user's groups, or fails: a partial list could evade a deny rule.
    fn groups(&self, claim: &str, is_required: bool) -> Result<Option<UserGroups>, TokenError> {
        if self.is_stored_elsewhere(claim) {
            return Err(TokenError::GroupsOmitted(claim.to_owned()));
        }
        let names = match find_claim(&self.claims, claim) {
            None | Some(Value::Null) if is_required => {
                let expected = "the user's groups (auth.oidc.require_groups_claim); request the \
                                scope that adds them";
                return Err(self.wrong_claim(claim, expected.to_owned()));
            }
            // Some providers omit an empty list, and others any list that the client has not requested.
            None | Some(Value::Null) => return Ok(None),
            Some(Value::String(name)) => Some(vec![name.as_str()]),
            Some(Value::Array(names)) => names.iter().map(Value::as_str).collect(),
            Some(Value::Bool(_) | Value::Number(_) | Value::Object(_)) => None,
        };
        let expected = "a string or a list of strings (auth.oidc.groups_claim)";
        let names = names.ok_or_else(|| self.wrong_claim(claim, expected.to_owned()))?;
        Ok(Some(UserGroups::from_names(names)?))
    }

    /// Whether the token only refers to a claim (OpenID Connect Core, 5.6.2), or has the flag that
    /// Microsoft Entra sends in place of a long list of groups.
    fn is_stored_elsewhere(&self, claim: &str) -> bool {
        let has_flag = self.claims.get("hasgroups").is_some_and(|flag| *flag != Value::Bool(false));
        (claim == "groups" && has_flag)
            || self.claims.get("_claim_names").is_some_and(|names| names.get(claim).is_some())
    }

    fn wrong_claim(&self, claim: &str, expected: String) -> TokenError {
        let found = find_claim(&self.claims, claim);
        let found = found.map_or_else(|| "missing".to_owned(), |it| excerpt(&it.to_string()));
        TokenError::Claim { claim: claim.to_owned(), found, expected }
    }
}

#[cfg(test)]
mod tests {
    use ring::rand::SystemRandom;
    use ring::signature::{EcdsaKeyPair, Ed25519KeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    const NOW_MS: i64 = 1_800_000_000_000;

    fn encode_base64(bytes: impl AsRef<[u8]>) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    fn expected() -> ExpectedClaims {
        ExpectedClaims {
            issuer: "https://id.example".into(),
            audience: "highwater".into(),
            audience_claim: "aud".into(),
            name_claim: "sub".into(),
            groups_claim: None,
            requires_groups_claim: false,
        }
    }

    fn check(
        keys: &KeySet,
        token: &str,
        expected: &ExpectedClaims,
    ) -> Result<Identity, TokenError> {
        Token::parse(token, expected)?.verify(keys, expected, NOW_MS)
    }

    fn claims() -> Value {
        json!({"iss": "https://id.example", "aud": ["a", "highwater"], "exp": 1_800_000_100, "sub": "shop"})
    }

    /// An identity provider with one key.
    struct Provider {
        pair: Ed25519KeyPair,
    }

    impl Provider {
        fn new() -> Self {
            let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
            Self { pair: Ed25519KeyPair::from_pkcs8(document.as_ref()).unwrap() }
        }

        fn keys(&self) -> KeySet {
            let x = encode_base64(self.pair.public_key());
            let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": "one", "x": x, "use": "sig"});
            KeySet::parse(json!({ "keys": [{"kty": "oct"}, key] }).to_string().as_bytes()).unwrap()
        }

        fn token(&self, header: &Value, claims: &Value) -> String {
            let signed = format!(
                "{}.{}",
                encode_base64(header.to_string()),
                encode_base64(claims.to_string())
            );
            format!("{signed}.{}", encode_base64(self.pair.sign(signed.as_bytes())))
        }

        fn check(&self, header: &Value, claims: &Value) -> Result<Identity, TokenError> {
            check(&self.keys(), &self.token(header, claims), &expected())
        }
    }

    #[test]
    fn valid_token_yields_its_user_and_expiry() {
        let provider = Provider::new();
        for header in [json!({"alg": "EdDSA", "kid": "one"}), json!({"alg": "EdDSA"})] {
            let identity = provider.check(&header, &claims()).unwrap();
            assert_eq!(
                identity,
                Identity { user: "shop".into(), groups: None, expires_at_ms: 1_800_000_160_000 }
            );
        }
        let unknown = provider.check(&json!({"alg": "EdDSA", "kid": "two"}), &claims());
        assert_eq!(unknown, Err(TokenError::UnknownKey));
    }

    #[test]
    fn invalid_headers_signatures_and_claims_are_rejected() {
        let provider = Provider::new();
        let valid_header = json!({"alg": "EdDSA", "kid": "one"});
        for header in [
            json!({"alg": "none"}),
            json!({"alg": "None", "kid": "one"}),
            json!({"alg": "HS256", "kid": "one"}),
            json!({"alg": "RS256", "kid": "one"}),
            json!({"kid": "one"}),
            json!({"alg": "EdDSA", "crit": ["b64"]}),
        ] {
            assert!(provider.check(&header, &claims()).is_err(), "{header}");
        }
        let token = provider.token(&valid_header, &claims());
        let (signed, _) = token.rsplit_once('.').unwrap();
        for wrong in [format!("{signed}."), signed.to_owned(), String::new(), "...".to_owned()] {
            assert!(check(&provider.keys(), &wrong, &expected()).is_err(), "{wrong}");
        }
        let other = Provider::new().token(&valid_header, &claims());
        assert!(check(&provider.keys(), &other, &expected()).is_err(), "signed with another key");
        for (claim, value) in [
            ("iss", json!("https://id.example.net")),
            ("iss", Value::Null),
            ("aud", json!("another")),
            ("aud", json!([])),
            ("exp", json!("1800000100")),
            ("exp", json!(1_799_999_900)),
            ("exp", Value::Null),
            ("nbf", json!(1_800_000_100)),
            ("nbf", json!("soon")),
            ("sub", json!("")),
            ("sub", json!("local")),
            ("sub", json!("anonymous")),
            ("sub", json!("ANONYMOUS")),
            ("sub", json!("*")),
            ("sub", json!("User:ada")),
            ("sub", json!(["shop"])),
        ] {
            let mut changed = claims();
            changed[claim] = value;
            assert!(provider.check(&valid_header, &changed).is_err(), "{changed}");
        }
    }

    #[test]
    fn names_may_have_colons_and_claims_may_be_nested() {
        let provider = Provider::new();
        let claims = json!({
            "iss": "https://id.example",
            "exp": 1_800_000_100,
            "client_id": "highwater",
            "sub": "system:serviceaccount:shop:billing",
            "email": "o'neil=eu@example.com",
            "kubernetes.io": {"serviceaccount": {"name": "billing"}},
            "https://example.com/id": "spiffe://example.com/ns/shop",
        });
        let token = provider.token(&json!({"alg": "EdDSA"}), &claims);
        for (name_claim, user) in [
            ("sub", "system:serviceaccount:shop:billing"),
            ("email", "o'neil=eu@example.com"),
            ("kubernetes.io.serviceaccount.name", "billing"),
            ("https://example.com/id", "spiffe://example.com/ns/shop"),
        ] {
            let (name_claim, audience_claim) = (name_claim.into(), "client_id".into());
            let expected = ExpectedClaims { name_claim, audience_claim, ..expected() };
            assert_eq!(check(&provider.keys(), &token, &expected).unwrap().user, user);
        }
    }

    /// Returns the groups of a valid token with further claims, separated by `|`.
    fn groups(claim: &str, further: &Value) -> Result<String, TokenError> {
        let (provider, mut claims) = (Provider::new(), claims());
        claims.as_object_mut().unwrap().extend(further.as_object().unwrap().clone());
        let token = provider.token(&json!({"alg": "EdDSA"}), &claims);
        let expected = ExpectedClaims { groups_claim: Some(claim.into()), ..expected() };
        let groups = check(&provider.keys(), &token, &expected)?.groups;
        Ok(groups.map_or_else(|| "unknown".to_owned(), |it| Vec::from_iter(it.names()).join("|")))
    }

    #[test]
    fn groups_are_read_in_each_providers_layout() {
        for (claim, further, expected) in [
            ("groups", json!({"groups": ["b", "/a/x", "b", "*", ""]}), "/a/x|b"),
            ("groups", json!({"groups": "CN=Domain Users,OU=x"}), "CN=Domain Users,OU=x"),
            ("groups", json!({"roles": ["a"]}), "unknown"),
            ("groups", json!({"groups": []}), ""),
            ("roles", json!({"roles": ["a"], "_claim_names": {"groups": "src1"}}), "a"),
            ("realm_access.roles", json!({"realm_access": {"roles": ["a"]}}), "a"),
            ("access.my.app.roles", json!({"access": {"my.app": {"roles": ["a"]}}}), "a"),
            ("https://example.com/roles", json!({"https://example.com/roles": ["a"]}), "a"),
            ("cognito:groups", json!({"cognito:groups": ["a"]}), "a"),
        ] {
            assert_eq!(groups(claim, &further).unwrap(), expected, "{further}");
        }
    }

    #[test]
    fn token_is_rejected_unless_all_of_its_groups_can_be_read() {
        let numbered = |count| json!({"groups": Vec::from_iter((0..count).map(|id: u32| format!("{id:036}")))});
        assert!(groups("groups", &numbered(256)).is_ok());
        for (further, expected) in [
            (numbered(257), "257 groups"),
            (json!({"groups": "g".repeat(16_385)}), "16385 bytes"),
            (json!({"groups": ["a", 7]}), "a list of strings"),
            (json!({"groups": {"a": true}}), "a list of strings"),
            (json!({"_claim_names": {"groups": "src1"}}), "out of the token"),
            (json!({"hasgroups": true}), "out of the token"),
        ] {
            let error = groups("groups", &further).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn an_error_names_the_claim_and_its_value() {
        let provider = Provider::new();
        for (claim, value, message) in [
            (
                "iss",
                json!("https://id.example/"),
                r#"'iss' is "https://id.example/"; expected "https://id.example" "#,
            ),
            ("aud", json!(["account"]), r#"'aud' is ["account"]; expected "highwater""#),
            ("exp", json!(1_700_000_000), "has expired: its claim 'exp' is 1700000000"),
            ("nbf", json!(1_900_000_000), "not yet valid: its claim 'nbf' is 1900000000"),
            ("sub", json!("a\u{1b}b"), r#"'sub' is "a\u001bb"; expected a user name"#),
            ("sub", json!("x".repeat(9_000)), "xxx...; expected a user name"),
        ] {
            let mut changed = claims();
            changed[claim] = value;
            let error = provider.check(&json!({"alg": "EdDSA"}), &changed).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
        let error = provider.check(&json!({"alg": "HS256"}), &claims()).unwrap_err();
        assert!(error.to_string().contains("'HS256'; supported are RS256, RS384"), "{error}");
    }

    #[test]
    fn every_rsa_algorithm_is_verified_with_its_own_hash() {
        let keys = KeySet::parse(include_bytes!("../../../tests/fixtures/jwt/keys.json")).unwrap();
        let tokens: Vec<&str> =
            include_str!("../../../tests/fixtures/jwt/tokens.txt").lines().collect();
        assert_eq!(tokens.len(), 6, "RS256 to RS512 and PS256 to PS512, signed by OpenSSL");
        for (token, other) in tokens.iter().zip(tokens.iter().cycle().skip(1)) {
            assert_eq!(check(&keys, token, &expected()).unwrap().user, "shop");
            let (signed, other) =
                (token.rsplit_once('.').unwrap().0, other.rsplit_once('.').unwrap().1);
            assert_eq!(
                check(&keys, &format!("{signed}.{other}"), &expected()),
                Err(TokenError::Signature)
            );
        }
    }

    #[test]
    fn elliptic_curve_keys_are_parsed() {
        let random = SystemRandom::new();
        let algorithm = &signature::ECDSA_P256_SHA256_FIXED_SIGNING;
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &random).unwrap();
        let point = pair.public_key().as_ref();
        let key = json!({"kty": "EC", "crv": "P-256", "alg": "ES256", "x": encode_base64(&point[1..33]), "y": encode_base64(&point[33..])});
        let keys = KeySet::parse(json!({ "keys": [key] }).to_string().as_bytes()).unwrap();
        let signed = format!(
            "{}.{}",
            encode_base64(r#"{"alg":"ES256"}"#),
            encode_base64(claims().to_string())
        );
        let signature = pair.sign(&random, signed.as_bytes()).unwrap();
        let token = format!("{signed}.{}", encode_base64(signature));
        assert_eq!(check(&keys, &token, &expected()).unwrap().user, "shop");
        for unusable in [r#"{"keys": []}"#, r#"{"keys": [{"kty": "oct", "k": "AA"}]}"#, "[]", ""] {
            assert!(KeySet::parse(unusable.as_bytes()).is_err(), "{unusable}");
        }
    }
}
