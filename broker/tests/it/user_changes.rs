//! Changes of users that must fail instead of silently doing something else.

use crate::access::{Guarded, PASSWORD};

#[tokio::test]
async fn a_withdrawal_fails_unless_the_permission_is_gone() {
    let guarded = Guarded::start().await;
    guarded.user("shop", &["consume topic orders.*", "consume topic orders.eu"]).await;
    let admin = guarded.local.admin();
    let withdraw = async |right: &str| {
        admin.withdraw("shop", &right.parse().unwrap()).await.map_err(|error| error.to_string())
    };
    for (right, parts) in [
        ("consume topic orders.us", ["nothing was changed", "'consume topic orders.*'"]),
        ("consume topic orders.eu", ["was removed", "'consume topic orders.*'"]),
        ("publish topic orders.eu", ["nothing was changed", "has no rule"]),
    ] {
        let error = withdraw(right).await.unwrap_err();
        assert!(parts.iter().all(|part| error.contains(part)), "{error}");
    }
    withdraw("consume topic orders.*").await.unwrap();
    assert!(admin.users().await.unwrap()[1].rights.is_empty());
}

#[tokio::test]
async fn setting_a_password_does_not_create_a_user() {
    let guarded = Guarded::start().await;
    let admin = guarded.local.admin();
    let error = admin.set_password("shop", PASSWORD).await.unwrap_err();
    assert!(error.to_string().contains("there is no user 'shop'"), "{error}");
    admin.grant("shop", &"see cluster".parse().unwrap()).await.unwrap();
    admin.set_password("shop", PASSWORD).await.unwrap();
}
