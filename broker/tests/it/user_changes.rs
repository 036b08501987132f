//! Tests that a change to users or quotas is applied exactly as requested, or fails.

use highwater_client::Quota;

use crate::access::{PASSWORD, SecuredBroker};

#[tokio::test]
async fn revoking_a_permission_fails_if_no_rule_matches_or_another_still_grants_it() {
    let secured = SecuredBroker::start().await;
    secured.user("shop", &["consume topic orders.*", "consume topic orders.eu"]).await;
    let admin = secured.local.admin();
    let revoke = async |permission: &str| {
        admin
            .withdraw("shop", &permission.parse().unwrap())
            .await
            .map_err(|error| error.to_string())
    };
    for (permission, parts) in [
        ("consume topic orders.us", ["nothing was changed", "'consume topic orders.*'"]),
        ("consume topic orders.eu", ["was removed", "'consume topic orders.*'"]),
        ("publish topic orders.eu", ["nothing was changed", "has no rule"]),
    ] {
        let error = revoke(permission).await.unwrap_err();
        assert!(parts.iter().all(|part| error.contains(part)), "{error}");
    }
    revoke("consume topic orders.*").await.unwrap();
    assert!(admin.users().await.unwrap()[1].rights.is_empty());
}

#[tokio::test]
async fn setting_a_password_does_not_create_a_user() {
    let secured = SecuredBroker::start().await;
    let admin = secured.local.admin();
    let error = admin.set_password("shop", PASSWORD).await.unwrap_err();
    assert!(error.to_string().contains("there is no user 'shop'"), "{error}");
    admin.grant("shop", &"see cluster".parse().unwrap()).await.unwrap();
    admin.set_password("shop", PASSWORD).await.unwrap();
}

#[tokio::test]
async fn setting_some_limits_of_a_quota_keeps_the_others() {
    let secured = SecuredBroker::start().await;
    let admin = secured.local.admin();
    let (mut first, mut second) = (Quota::new("shop"), Quota::new("shop"));
    (first.connections, second.requests_per_s) = (Some(5), Some(7));
    admin.set_quota(&first).await.unwrap();
    admin.set_quota_limits(&second, &["requests_per_s"]).await.unwrap();
    for invalid in [&["calls"][..], &["\n"], &[]] {
        admin.set_quota_limits(&Quota::new("shop"), invalid).await.unwrap_err();
    }
    second.connections = Some(5);
    assert_eq!(admin.quotas().await.unwrap(), [second]);
}
