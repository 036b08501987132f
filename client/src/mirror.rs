//! Mirrors, which copy topics from Kafka or another Highwater cluster at the same offsets.
//!
//! Changes need `admin` on the cluster. A pattern is a topic name, or a prefix followed by `*`. The
//! types serialize to the JSON of the HTTP API.

use std::collections::BTreeMap;

use highwater_wire::v1;
pub use highwater_wire::views::mirror::{
    Mirror, MirrorFinding, MirrorProblem, MirrorVerification, MirroredPartition, MirroredTopic,
};

use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::RetryMode;

impl Admin {
    /// Starts to copy from the source `name`. Fails if a matching topic exists in this cluster.
    pub async fn create_mirror(
        &self,
        name: &str,
        patterns: &[String],
    ) -> Result<Mirror, AdminError> {
        let request =
            v1::CreateMirrorRequest { name: name.to_owned(), patterns: patterns.to_vec() };
        self.call_waiting(request).await.map(described)
    }

    /// Replaces a mirror's patterns. Topics that are already mirrored stay mirrored.
    pub async fn alter_mirror(
        &self,
        name: &str,
        patterns: &[String],
    ) -> Result<Mirror, AdminError> {
        let request = v1::AlterMirrorRequest { name: name.to_owned(), patterns: patterns.to_vec() };
        self.call(RetryMode::Always, request).await.map(described)
    }

    /// Describes all mirrors, without their partitions.
    pub async fn list_mirrors(&self) -> Result<Vec<Mirror>, AdminError> {
        let listed = self.call(RetryMode::Always, v1::ListMirrorsRequest {}).await?;
        Ok(listed.mirrors.into_iter().map(Mirror::from).collect())
    }

    /// Describes one mirror.
    pub async fn describe_mirror(&self, name: &str) -> Result<Mirror, AdminError> {
        let request = v1::DescribeMirrorRequest { name: name.to_owned() };
        self.call(RetryMode::Always, request).await.map(described)
    }

    /// Compares the matching topics with the source, as a switch does, and stops nothing; no patterns
    /// means all topics.
    pub async fn verify_mirror(
        &self,
        name: &str,
        patterns: &[String],
    ) -> Result<MirrorVerification, AdminError> {
        self.call_waiting(verify_request(name, patterns)).await.map(MirrorVerification::from)
    }

    /// Like [`Self::verify_mirror`], but uses the mirror's latest comparison instead of waiting for
    /// the source. After a switch, this returns what the switch found.
    pub async fn latest_mirror_verification(
        &self,
        name: &str,
        patterns: &[String],
    ) -> Result<MirrorVerification, AdminError> {
        let mut request = verify_request(name, patterns);
        request.use_latest = true;
        self.call_waiting(request).await.map(MirrorVerification::from)
    }

    /// Makes the matching topics writable without loss; no patterns means all topics. It fails and
    /// changes nothing unless the source is idle and fully copied within the request timeout.
    pub async fn promote_mirror(
        &self,
        name: &str,
        patterns: &[String],
    ) -> Result<Mirror, AdminError> {
        let request =
            v1::PromoteMirrorRequest { name: name.to_owned(), patterns: patterns.to_vec() };
        self.call_waiting(request).await.map(described)
    }

    /// Makes the matching topics writable as they are; no patterns means all topics. What the source
    /// committed after [`Mirror::recovery_point_ms`] may be missing.
    pub async fn fail_over_mirror(
        &self,
        name: &str,
        patterns: &[String],
    ) -> Result<Mirror, AdminError> {
        let request =
            v1::FailoverMirrorRequest { name: name.to_owned(), patterns: patterns.to_vec() };
        self.call_waiting(request).await.map(described)
    }

    /// Deletes a mirror whose topics have all stopped. The topics stay.
    pub async fn delete_mirror(&self, name: &str) -> Result<(), AdminError> {
        let request = v1::DeleteMirrorRequest { name: name.to_owned() };
        self.call(RetryMode::IfNotApplied, request).await.map(|_| ())
    }

    /// Returns the mirror of each read-only topic that the caller may see.
    pub async fn read_only_topics(&self) -> Result<BTreeMap<String, String>, AdminError> {
        Ok(self.call(RetryMode::Always, v1::ListReadOnlyTopicsRequest {}).await?.mirrors)
    }
}

fn verify_request(name: &str, patterns: &[String]) -> v1::VerifyMirrorRequest {
    v1::VerifyMirrorRequest {
        name: name.to_owned(),
        patterns: patterns.to_vec(),
        ..Default::default()
    }
}

fn described(response: v1::MirrorResponse) -> Mirror {
    response.mirror.unwrap_or_default().into()
}
