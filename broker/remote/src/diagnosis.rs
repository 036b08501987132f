//! Probes that find out whether a store works, each with one small temporary object.

use bytes::Bytes;

use crate::store::key_prefix;
use crate::{ETag, ErrorKind, Store, StoreError};

const CONTENT: &[u8] = b"Highwater wrote this object to test the store. It can be deleted.\n";

/// The result of one step of [`diagnose`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// `endpoint`, `credentials`, `bucket`, `list`, `write`, `read` or `delete`.
    pub name: &'static str,
    /// Why the step failed, if it did.
    pub error: Option<StoreError>,
}

/// Checks the endpoint, the credentials, the bucket and each permission within a directory. Omits
/// the steps that an earlier failure prevents.
pub async fn diagnose(store: &dyn Store, directory: &str) -> Vec<Check> {
    let key = format!("{}.probe-{}", key_prefix(directory), uuid::Uuid::new_v4().simple());
    // Nothing is below the key, so this is one request however large the store is.
    let list_error = store.list(&key).await.err();
    let failed = list_error.as_ref().map(|error| match error.kind {
        ErrorKind::Credentials => "credentials",
        ErrorKind::NoBucket => "bucket",
        ErrorKind::Denied => "list",
        _ => "endpoint",
    });
    let mut checks = Vec::new();
    for name in ["endpoint", "credentials", "bucket"] {
        if failed == Some(name) {
            checks.push(Check { name, error: list_error });
            return checks;
        }
        checks.push(Check { name, error: None });
    }
    checks.push(Check { name: "list", error: list_error });
    let written = store.put(&key, Bytes::from_static(CONTENT)).await;
    checks.push(Check { name: "write", error: written.clone().err() });
    if written.is_ok() {
        let error = match store.get_range(&key, 1..9).await {
            Ok(bytes) if bytes[..] == CONTENT[1..9] => None,
            Ok(_) => Some(StoreError::new(ErrorKind::Corrupt, "the store returned altered bytes")),
            Err(error) => Some(error),
        };
        checks.push(Check { name: "read", error });
    }
    checks.push(Check { name: "delete", error: store.delete(&key).await.err() });
    checks
}

/// Fails unless [`Store::put_if`] accepts both of its conditions when they hold, and rejects them
/// when they do not. Some stores ignore the headers. `key` names the temporary object, and must be
/// unique.
pub async fn check_conditional_writes(store: &dyn Store, key: &str) -> Result<(), StoreError> {
    let probe = async {
        let first = expect_success(store, key, b"\n", None).await?;
        expect_conflict(store, key, None).await?;
        if store.get_tagged(key).await?.1 != first {
            return Err(unsupported("returns different ETags from a write and a read"));
        }
        expect_success(store, key, CONTENT, Some(&first)).await?;
        expect_conflict(store, key, Some(&first)).await
    };
    let result = probe.await;
    // Credentials that may only add objects are sufficient.
    _ = store.delete(key).await;
    result
}

async fn expect_success(
    store: &dyn Store,
    key: &str,
    content: &'static [u8],
    expected: Option<&ETag>,
) -> Result<ETag, StoreError> {
    match store.put_if(key, Bytes::from_static(content), expected).await {
        Err(error) if error.kind == ErrorKind::Conflict => {}
        result => return result,
    }
    // A request that was retried conflicts with its own first attempt.
    match store.get_tagged(key).await {
        Ok((stored, etag)) if stored == content => Ok(etag),
        Err(error) if error.kind != ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Err(unsupported(&format!("rejects a correct {}", header(expected)))),
    }
}

async fn expect_conflict(
    store: &dyn Store,
    key: &str,
    expected: Option<&ETag>,
) -> Result<(), StoreError> {
    match store.put_if(key, Bytes::from_static(CONTENT), expected).await {
        Err(error) if error.kind == ErrorKind::Conflict => Ok(()),
        Err(error) => Err(error),
        Ok(_) => Err(unsupported(&format!(
            "ignores {} on writes, so concurrent commands could overwrite each other",
            header(expected)
        ))),
    }
}

fn header(expected: Option<&ETag>) -> &'static str {
    if expected.is_some() { "If-Match" } else { "If-None-Match" }
}

fn unsupported(problem: &str) -> StoreError {
    StoreError::config(format!(
        "the store {problem}; use a store with conditional writes, or a directory"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Fault, MemoryStore, Operation};

    async fn failed_steps(store: &MemoryStore) -> Vec<&'static str> {
        let checks = diagnose(store, "cluster").await;
        checks.iter().filter(|check| check.error.is_some()).map(|check| check.name).collect()
    }

    #[tokio::test]
    async fn diagnosis_names_only_the_step_that_fails() {
        let store = MemoryStore::new();
        assert!(failed_steps(&store).await.is_empty());
        assert!(store.keys().is_empty());
        for (failing, fault, step) in [
            (Operation::List, Fault::Unavailable, "endpoint"),
            (Operation::List, Fault::Denied, "list"),
            (Operation::Put, Fault::Denied, "write"),
            (Operation::Get, Fault::Denied, "read"),
            (Operation::Get, Fault::Corrupt, "read"),
            (Operation::Delete, Fault::Denied, "delete"),
        ] {
            store.set_faults(move |operation, _| (operation == failing).then_some(fault));
            assert_eq!(failed_steps(&store).await, [step]);
        }
    }

    #[tokio::test]
    async fn store_that_ignores_conditions_is_rejected() {
        let store = MemoryStore::new();
        check_conditional_writes(&store, "probe").await.unwrap();
        store.set_fault(Some(Fault::IgnoreCondition));
        let error = check_conditional_writes(&store, "probe").await.unwrap_err();
        assert!(error.message.contains("ignores If-None-Match"), "{error}");
        assert!(store.keys().is_empty());
    }
}
