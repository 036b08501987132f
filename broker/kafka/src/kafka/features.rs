//! Feature flags (KIP-584): the tagged fields of ApiVersions, and UpdateFeatures.

use super::Kafka;
use super::acls::{Failure, cluster_failure, write_error};
use super::wire::{ProtocolError, Reader, THROTTLE_TIME_MS, Writer};
use crate::service::{FeatureUpdateError, Features};

const SUPPORTED_FEATURES_TAG: u32 = 0;
const FINALIZED_EPOCH_TAG: u32 = 1;
const FINALIZED_FEATURES_TAG: u32 = 2;

const INVALID_UPDATE_VERSION: i16 = 95;

/// Ends an ApiVersions response with the features, if its version has tagged fields.
pub(super) fn write_tagged_features(features: &Features, out: &mut Writer) {
    let supported = |out: &mut Writer| {
        out.list(&features.all, |out, feature| {
            out.string(feature.name);
            out.i16(*feature.supported.start());
            out.i16(*feature.supported.end());
            out.tags();
        });
    };
    let finalized = |out: &mut Writer| {
        out.list(&features.all, |out, feature| {
            let (level_max, level_min) = (feature.finalized, feature.finalized);
            out.string(feature.name);
            out.i16(level_max);
            out.i16(level_min);
            out.tags();
        });
    };
    match features.epoch {
        Some(epoch) => out.tagged_fields(&[
            (SUPPORTED_FEATURES_TAG, &supported),
            (FINALIZED_EPOCH_TAG, &|out| out.i64(epoch)),
            (FINALIZED_FEATURES_TAG, &finalized),
        ]),
        None => out.tagged(SUPPORTED_FEATURES_TAG, supported),
    }
}

struct UpdateRequest {
    /// The requested level of each feature.
    levels: Vec<(String, i16)>,
}

impl UpdateRequest {
    /// No request changes anything, so its timeout, upgrade types and dry-run flag do not matter.
    fn read(version: i16, body: &mut Reader) -> Result<Self, ProtocolError> {
        let _timeout_ms = body.i32()?;
        let levels = body.list(|body| {
            let (name, level) = (body.string()?, body.i16()?);
            // In version 0, this byte is `allow_downgrade`.
            let _upgrade_type = body.i8()?;
            body.tags().map(|()| (name, level))
        })?;
        let _validate_only = version >= 1 && body.boolean()?;
        Ok(Self { levels })
    }
}

/// As in Kafka 4, one error fails the whole request.
struct UpdateResponse {
    /// The names of the requested features.
    updated: Result<Vec<String>, Failure>,
}

impl UpdateResponse {
    fn write(&self, version: i16, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        write_error(self.updated.as_ref().err(), out);
        if version <= 1 {
            out.list(self.updated.as_deref().unwrap_or_default(), |out, name| {
                out.string(name);
                write_error(None, out);
                out.tags();
            });
        }
    }
}

impl Kafka {
    pub(super) async fn update_features(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let UpdateRequest { levels } = UpdateRequest::read(version, body)?;
        let updated = match self.service.cluster().update_features(&self.caller, &levels).await {
            Ok(()) => Ok(levels.into_iter().map(|(name, _)| name).collect()),
            Err(FeatureUpdateError::InvalidLevel(why)) => Err((INVALID_UPDATE_VERSION, why)),
            Err(FeatureUpdateError::Broker(error)) => Err(cluster_failure(error)),
        };
        UpdateResponse { updated }.write(version, out);
        Ok(())
    }
}
