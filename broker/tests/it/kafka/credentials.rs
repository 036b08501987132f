//! Passwords and ACLs, changed through Kafka's administrative requests.

use std::num::NonZeroU32;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest,
};
use ring::pbkdf2;

use super::sasl::{PASSWORD_MECHANISMS, Sasl};
use super::*;
use crate::access::{PASSWORD, SecuredBroker};

const SHA_256: i8 = 1;
pub(crate) const SHA_512: i8 = 2;

/// Builds a request that sets passwords for the mechanisms in `set` and deletes the credentials of
/// those in `deleted`.
pub(crate) fn alter_scram_request(
    user: &str,
    set: &[(i8, &str)],
    deleted: &[i8],
) -> (ApiKey, RequestKind) {
    let upsertion = |&(mechanism, password): &(i8, &str)| {
        let (algorithm, mut salted) = match mechanism {
            SHA_256 => (pbkdf2::PBKDF2_HMAC_SHA256, vec![0; 32]),
            _ => (pbkdf2::PBKDF2_HMAC_SHA512, vec![0; 64]),
        };
        let iterations = NonZeroU32::new(4_096).unwrap();
        pbkdf2::derive(algorithm, iterations, b"salt", password.as_bytes(), &mut salted);
        ScramCredentialUpsertion::default()
            .with_name(text(user))
            .with_mechanism(mechanism)
            .with_iterations(4_096)
            .with_salt("salt".into())
            .with_salted_password(salted.into())
    };
    let deletion = |mechanism: &i8| {
        ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(*mechanism)
    };
    let request = AlterUserScramCredentialsRequest::default()
        .with_upsertions(set.iter().map(upsertion).collect())
        .with_deletions(deleted.iter().map(deletion).collect());
    (ApiKey::AlterUserScramCredentials, RequestKind::AlterUserScramCredentials(request))
}

async fn as_admin(secured: &SecuredBroker) -> KafkaConnection {
    let mut conn = KafkaConnection::connect_to(&secured.broker).await;
    assert_eq!(conn.log_in("ada", PASSWORD).await, 0);
    conn
}

/// Changes the credentials of "shop", and returns the error code.
async fn alter_scram(admin: &mut KafkaConnection, set: &[(i8, &str)], deleted: &[i8]) -> i16 {
    let (key, request) = alter_scram_request("shop", set, deleted);
    let ResponseKind::AlterUserScramCredentials(response) =
        admin.send_request(key, 0, request).await
    else {
        unreachable!()
    };
    assert_eq!(response.results.len(), 1, "one result for each user");
    response.results[0].error_code
}

/// Logs in as "shop" with PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512. Returns a connection for each
/// mechanism that accepts `password`.
async fn sessions(secured: &SecuredBroker, password: &str) -> [Option<KafkaConnection>; 3] {
    let mut sessions = [None, None, None];
    for (session, mechanism) in sessions.iter_mut().zip(PASSWORD_MECHANISMS) {
        let mut sasl = Sasl::start(&secured.broker, mechanism, 1).await;
        *session = sasl.log_in("shop", password).await.ok().map(|()| sasl.conn);
    }
    sessions
}

async fn accepted_by_mechanism(secured: &SecuredBroker, password: &str) -> [bool; 3] {
    sessions(secured, password).await.map(|session| session.is_some())
}

async fn assert_ends(session: Option<KafkaConnection>) {
    let read = soon("the session's end", session.unwrap().stream.read(&mut [0])).await;
    assert_eq!(read.unwrap_or(0), 0);
}

#[tokio::test]
async fn password_change_for_one_mechanism_revokes_the_old_password_for_all() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &[]).await;
    let mut admin = as_admin(&secured).await;
    let old_sessions = sessions(&secured, PASSWORD).await;

    assert_eq!(alter_scram(&mut admin, &[(SHA_512, "second")], &[]).await, 0);
    assert_eq!(accepted_by_mechanism(&secured, PASSWORD).await, [false; 3]);
    assert_eq!(accepted_by_mechanism(&secured, "second").await, [true, false, true]);
    futures::future::join_all(old_sessions.map(assert_ends)).await;

    assert_eq!(alter_scram(&mut admin, &[(SHA_256, "second")], &[]).await, 0);
    assert_eq!(accepted_by_mechanism(&secured, "second").await, [true; 3]);
}

#[tokio::test]
async fn both_mechanisms_are_set_together_and_deleted_separately() {
    let secured = SecuredBroker::start().await;
    let mut admin = as_admin(&secured).await;
    assert_eq!(alter_scram(&mut admin, &[(SHA_512, "both"), (SHA_256, "both")], &[]).await, 0);
    let [_, by_256, by_512] = sessions(&secured, "both").await;
    assert_eq!(alter_scram(&mut admin, &[(SHA_256, "twice")], &[SHA_256]).await, 92);
    assert_eq!(alter_scram(&mut admin, &[], &[SHA_256]).await, 0);
    assert_eq!(alter_scram(&mut admin, &[], &[SHA_256]).await, 91);
    assert_ends(by_256).await;
    assert_eq!(by_512.unwrap().produce("orders", 1, batch(&["still here"])).await.0, 29);
    assert_eq!(accepted_by_mechanism(&secured, "both").await, [true, false, true]);
}

#[tokio::test]
async fn invalid_acls_fail_individually_and_deletion_returns_the_removed_acls() {
    let secured = SecuredBroker::start().await;
    let mut admin = as_admin(&secured).await;
    let valid = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("orders"))
        .with_resource_pattern_type(3)
        .with_principal(text("User:shop"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    let creations = vec![
        valid.clone().with_operation(4),
        valid.clone().with_permission_type(1),
        valid.clone().with_resource_pattern_type(2),
        valid.clone().with_operation(-3),
        valid.clone().with_resource_type(4),
        valid.clone().with_resource_name(text("")),
        valid.with_principal(text("shop")),
    ];
    let request = RequestKind::CreateAcls(CreateAclsRequest::default().with_creations(creations));
    let ResponseKind::CreateAcls(created) =
        admin.send_request(ApiKey::CreateAcls, 3, request).await
    else {
        unreachable!()
    };
    let codes: Vec<i16> = created.results.iter().map(|result| result.error_code).collect();
    assert_eq!(codes, [0, 42, 42, 42, 42, 42, 42]);

    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(Some(text("User:shop")))
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let filters = vec![filter.clone().with_operation(0), filter];
    let request = RequestKind::DeleteAcls(DeleteAclsRequest::default().with_filters(filters));
    let ResponseKind::DeleteAcls(deleted) =
        admin.send_request(ApiKey::DeleteAcls, 3, request).await
    else {
        unreachable!()
    };
    let results = deleted.filter_results.iter().map(|result| {
        (result.error_code, result.matching_acls.iter().map(|acl| acl.operation).collect())
    });
    assert_eq!(results.collect::<Vec<(i16, Vec<i8>)>>(), [(42, vec![]), (0, vec![4])]);
}
