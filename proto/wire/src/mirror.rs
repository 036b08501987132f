//! Summaries of a mirror's description, so that the CLI, the HTTP API and the console agree.

use crate::v1::{Mirror, MirrorVerification, MirroredTopic, MirroredTopicState};

impl MirroredTopicState {
    /// Returns the name that users see.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unspecified => "unknown",
            Self::Mirroring => "mirroring",
            Self::Failed => "failed",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
        }
    }
}

impl Mirror {
    /// Returns the topics that have not stopped.
    pub fn read_only_topics(&self) -> impl Iterator<Item = &MirroredTopic> {
        self.topics.iter().filter(|it| it.state() != MirroredTopicState::Stopped)
    }

    /// Whether every topic has stopped, and no more will be added.
    pub fn is_stopped(&self) -> bool {
        !self.is_discovering && self.read_only_topics().next().is_none()
    }

    /// Returns the total lag of the read-only topics; `None` if there are none, or if the lag of
    /// one is unknown.
    pub fn lag(&self) -> Option<u64> {
        let lags = self.read_only_topics().map(|it| it.lag);
        lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
    }

    /// Returns the share of the read-only topics' offsets that is here. It is 100 only without lag.
    pub fn copied_percent(&self) -> Option<u8> {
        let copied: u128 = self.read_only_topics().map(|it| u128::from(it.copied_offsets)).sum();
        let total = copied + u128::from(self.lag()?);
        u8::try_from((copied * 100).checked_div(total).unwrap_or(100)).ok()
    }

    /// Returns `stopped`; `degraded` if a problem needs attention; `catching-up` until there is a
    /// recovery point; or else `mirroring`.
    pub fn state_name(&self) -> &'static str {
        if self.is_stopped() {
            "stopped"
        } else if self.problems.iter().any(|it| it.is_blocking) {
            "degraded"
        } else if self.recovery_point_ms.is_none() {
            "catching-up"
        } else {
            "mirroring"
        }
    }
}

impl MirrorVerification {
    /// Returns `incomplete` if something is missing, `unknown` if it may be, or else `complete`.
    pub fn result_name(&self) -> &'static str {
        let has = |severity: &str| self.findings.iter().any(|finding| finding.severity == severity);
        if has("missing") {
            "incomplete"
        } else if has("unknown") {
            "unknown"
        } else {
            "complete"
        }
    }
}

#[cfg(test)]
mod tests {
    use MirroredTopicState::{Failed, Mirroring, Stopped};

    use super::*;

    fn progress(topics: &[(MirroredTopicState, u64, Option<u64>)]) -> (Option<u64>, Option<u8>) {
        let topics = topics.iter().map(|&(state, copied_offsets, lag)| MirroredTopic {
            state: state.into(),
            copied_offsets,
            lag,
            ..Default::default()
        });
        let mirror = Mirror { topics: topics.collect(), ..Default::default() };
        (mirror.lag(), mirror.copied_percent())
    }

    #[test]
    fn unknown_lag_is_never_zero() {
        assert_eq!(progress(&[]), (None, None));
        assert_eq!(progress(&[(Mirroring, 5, Some(0)), (Mirroring, 5, None)]), (None, None));
        assert_eq!(progress(&[(Failed, 5, None), (Mirroring, 5, Some(0))]), (None, None));
    }

    #[test]
    fn progress_is_complete_only_without_lag() {
        assert_eq!(progress(&[(Mirroring, 0, Some(0))]), (Some(0), Some(100)));
        assert_eq!(progress(&[(Mirroring, u64::MAX, Some(1))]), (Some(1), Some(99)));
        assert_eq!(progress(&[(Mirroring, 1, Some(3)), (Stopped, 9, None)]), (Some(3), Some(25)));
    }
}
