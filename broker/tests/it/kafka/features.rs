//! Feature flags in ApiVersions, and UpdateFeatures.

use highwater_broker::cluster::FEATURE_LEVEL;
use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;

use super::*;

const INVALID_UPDATE_VERSION: i16 = 95;

pub(super) fn update_request(feature: &str, level: i16) -> RequestKind {
    let update = FeatureUpdateKey::default().with_feature(text(feature));
    let updates = vec![update.with_max_version_level(level)];
    RequestKind::UpdateFeatures(UpdateFeaturesRequest::default().with_feature_updates(updates))
}

#[tokio::test(flavor = "multi_thread")]
async fn only_supported_features_are_reported() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let level = i16::try_from(FEATURE_LEVEL).unwrap();
    for version in [3, 4] {
        let request = versions::request(ApiKey::ApiVersions, version, Default::default());
        let response = conn.send_request(ApiKey::ApiVersions, version, request).await;
        let ResponseKind::ApiVersions(response) = response else { unreachable!() };
        let supported = response.supported_features.iter();
        assert_eq!(
            supported.map(|it| (&*it.name, it.min_version, it.max_version)).collect::<Vec<_>>(),
            [
                ("group.version", 1, 1),
                ("metadata.version", 27, 27),
                ("share.version", 1, 1),
                ("transaction.version", 2, 2),
                ("highwater.version", 1, level)
            ]
        );
        let finalized = response.finalized_features.iter().map(|it| it.max_version_level);
        assert_eq!(finalized.collect::<Vec<_>>(), [1, 27, 1, 2, level]);
        assert_eq!(response.finalized_features_epoch, i64::from(level));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn update_succeeds_only_if_the_feature_already_has_that_level() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    for (feature, level, code, why) in [
        ("group.version", 1, 0, ""),
        ("transaction.version", 2, 0, ""),
        ("share.version", 1, 0, ""),
        ("streams.version", 0, 0, ""),
        ("group.version", 0, INVALID_UPDATE_VERSION, "fixed at 1"),
        ("streams.version", 1, INVALID_UPDATE_VERSION, "does not support"),
        ("nothing", 0, INVALID_UPDATE_VERSION, "no such feature"),
        ("highwater.version", 5, INVALID_UPDATE_VERSION, "cluster finalize"),
    ] {
        for version in 0..=2 {
            let request = update_request(feature, level);
            let response = conn.send_request(ApiKey::UpdateFeatures, version, request).await;
            let ResponseKind::UpdateFeatures(response) = response else { unreachable!() };
            let message = response.error_message.unwrap_or_default();
            assert_eq!(response.error_code, code, "{feature}: {message}");
            assert!(message.contains(why), "{message}");
            assert_eq!(response.results.len(), usize::from(code == 0 && version < 2));
        }
    }
}
