//! The cluster's feature level, and its capabilities as Kafka's feature flags (KIP-584).
//!
//! Clients act on these: at `transaction.version` 2, the Java producer switches protocols
//! (KIP-890). As in Kafka, a feature that the broker lacks is not listed, which means level 0.

use std::ops::RangeInclusive;

use highwater_wire::v1;

use super::ClusterService;
use crate::access::Principal;
use crate::cluster::FEATURE_LEVEL;
use crate::error::BrokerError;

/// The name of the cluster's own feature level.
const HIGHWATER_VERSION: &str = "highwater.version";

/// Kafka's features that are always on, with their levels.
const FIXED: [(&str, i16); 4] = [
    // The consumer group protocol of KIP-848.
    ("group.version", 1),
    // 4.1-IV1. Consoles derive the broker's release from it, and thereby choose admin requests.
    ("metadata.version", 27),
    // Share groups (KIP-932).
    ("share.version", 1),
    // The transaction protocol of KIP-890. Clients without it use the first one.
    ("transaction.version", 2),
];

/// Kafka's features that are always off.
const ABSENT: [&str; 3] = ["eligible.leader.replicas.version", "kraft.version", "streams.version"];

/// A feature that this node supports.
#[derive(Debug, PartialEq, Eq)]
pub struct Feature {
    pub name: &'static str,
    pub supported: RangeInclusive<i16>,
    /// The level in effect in the cluster.
    pub finalized: i16,
}

/// All supported features.
#[derive(Debug)]
pub struct Features {
    pub all: Vec<Feature>,
    /// Rises whenever a finalized level changes. `None` until the node has joined a cluster, and
    /// the finalized levels are unknown until then.
    pub epoch: Option<i64>,
}

impl Features {
    /// Returns the features of a cluster at this feature level, which is 0 if it is unknown.
    pub fn at_level(cluster_level: u32) -> Self {
        let narrow = |level: u32| i16::try_from(level).unwrap_or(i16::MAX);
        let own = Feature {
            name: HIGHWATER_VERSION,
            supported: 1..=narrow(FEATURE_LEVEL),
            finalized: narrow(cluster_level),
        };
        let fixed =
            FIXED.map(|(name, level)| Feature { name, supported: level..=level, finalized: level });
        let epoch = (cluster_level > 0).then_some(cluster_level.into());
        Self { all: fixed.into_iter().chain([own]).collect(), epoch }
    }

    /// Fails with the reason unless the feature already has this level.
    fn check_level(&self, name: &str, level: i16) -> Result<(), String> {
        let feature = self.all.iter().find(|feature| feature.name == name);
        let current = feature.map(|it| it.finalized).or(ABSENT.contains(&name).then_some(0));
        let why = match current {
            Some(current) if current == level => return Ok(()),
            None => "there is no such feature".to_owned(),
            Some(0) => "Highwater does not support this feature".to_owned(),
            Some(current) if name == HIGHWATER_VERSION => format!(
                "it is {current}, rises with 'broker-cli cluster finalize', and never falls"
            ),
            Some(current) => format!("it is fixed at {current} in this version of Highwater"),
        };
        Err(format!("cannot set {name} to {level}: {why}"))
    }
}

/// Why features were not updated.
#[derive(Debug, thiserror::Error)]
pub enum FeatureUpdateError {
    /// A feature cannot have the requested level.
    #[error("{0}")]
    InvalidLevel(String),
    #[error(transparent)]
    Broker(#[from] BrokerError),
}

impl ClusterService {
    pub fn features(&self) -> Features {
        Features::at_level(self.node.shared_view().feature_level)
    }

    pub async fn finalize_upgrade(
        &self,
        principal: &Principal,
        request: v1::FinalizeUpgradeRequest,
    ) -> Result<v1::FinalizeUpgradeResponse, BrokerError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let (from, to) = node.members().finalize(request.validate_only).await?;
        if from != to && !request.validate_only {
            let change = format!("feature level {from} -> {to}");
            self.audit_cluster_change(principal, change);
        }
        Ok(v1::FinalizeUpgradeResponse { previous_feature_level: from, feature_level: to })
    }

    /// Succeeds only if every feature already has the requested level.
    pub async fn update_features(
        &self,
        principal: &Principal,
        levels: &[(String, i16)],
    ) -> Result<(), FeatureUpdateError> {
        let node = self.authorizer.authorize_on_cluster(principal).await?;
        let features = Features::at_level(node.shared_member_view()?.feature_level);
        let checked =
            levels.iter().try_for_each(|(name, level)| features.check_level(name, *level));
        checked.map_err(FeatureUpdateError::InvalidLevel)
    }
}
