//! The console's sessions, by the hash of their secret.

use std::sync::Arc;

use bytes::Bytes;
use highwater_wire::internal::SessionImage;

use crate::shared_map::SharedMap;

/// A further login ends the user's oldest session.
const SESSIONS_PER_USER_MAX: usize = 16;
/// A further login ends the cluster's oldest session.
const SESSIONS_MAX: usize = 10_000;
/// The most bytes of groups in all sessions. A further login ends the oldest sessions with groups.
const GROUPS_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Debug, Default)]
pub struct Sessions(SharedMap<Bytes, Arc<SessionImage>>);

impl Sessions {
    /// Returns the session with this hash, unless it has ended or expired.
    pub fn get(&self, secret_hash: &[u8], now_ms: i64) -> Option<&SessionImage> {
        self.0.get(secret_hash).map(|it| &**it).filter(|it| now_ms < it.expires_at_ms)
    }

    /// All sessions, by hash. Expired ones remain until the next login.
    pub fn values(&self) -> impl Iterator<Item = &SessionImage> {
        self.0.iter().map(|(_, session)| &**session)
    }

    pub(super) fn start(&mut self, new: &SessionImage) {
        self.end_all(|old| old.expires_at_ms <= new.created_at_ms || old == new);
        self.end_oldest(SESSIONS_PER_USER_MAX, |old| old.user == new.user);
        self.end_oldest(SESSIONS_MAX, |_| true);
        self.0.insert(new.secret_hash.clone(), Arc::new(new.clone()));
        while self.values().map(groups_bytes).sum::<usize>() > GROUPS_BYTES_MAX {
            self.end_oldest(1, |old| groups_bytes(old) > 0);
        }
    }

    pub(super) fn end(&mut self, secret_hash: &[u8]) {
        self.0.remove(secret_hash);
    }

    pub(super) fn end_all(&mut self, is_selected: impl Fn(&SessionImage) -> bool) {
        let selected = self.values().filter(|it| is_selected(it)).map(|it| it.secret_hash.clone());
        selected.collect::<Vec<_>>().iter().for_each(|hash| self.end(hash));
    }

    /// Ends the oldest of the selected sessions if there are `count_max` of them.
    fn end_oldest(&mut self, count_max: usize, is_selected: impl Fn(&SessionImage) -> bool) {
        let selected = || self.values().filter(|it| is_selected(it));
        let oldest = selected().min_by_key(|it| it.created_at_ms).map(|it| it.secret_hash.clone());
        if let Some(hash) = oldest.filter(|_| selected().count() >= count_max) {
            self.end(&hash);
        }
    }
}

fn groups_bytes(session: &SessionImage) -> usize {
    session.groups.iter().flat_map(|groups| &groups.principals).map(String::len).sum()
}

impl FromIterator<SessionImage> for Sessions {
    fn from_iter<I: IntoIterator<Item = SessionImage>>(sessions: I) -> Self {
        Self(sessions.into_iter().map(|it| (it.secret_hash.clone(), Arc::new(it))).collect())
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::internal::SessionGroups;
    use proptest::prelude::*;

    use super::*;

    fn session(number: u16, user: u8, created_at_ms: i64, lifetime_ms: i64) -> SessionImage {
        SessionImage {
            secret_hash: number.to_be_bytes().to_vec().into(),
            user: user.to_string(),
            created_at_ms,
            expires_at_ms: created_at_ms + lifetime_ms,
            credential: None,
            groups: None,
        }
    }

    proptest! {
        /// Each step is a login with a lifetime, and possibly the logout of an earlier session.
        #[test]
        fn valid_sessions_are_the_newest_of_each_user_that_have_not_ended(
            steps in prop::collection::vec((0..2_u8, 1..200_i64, prop::option::weighted(0.2, 0..100_u16)), 0..100),
        ) {
            let (mut sessions, mut model) = (Sessions::default(), Vec::<SessionImage>::new());
            for (number, (user, lifetime_ms, logout)) in (0..).zip(steps) {
                let now_ms = i64::from(number);
                let new = session(number, user, now_ms, lifetime_ms);
                sessions.start(&new);
                sessions.start(&new);
                model.retain(|old| now_ms < old.expires_at_ms);
                if model.iter().filter(|old| old.user == new.user).count() == SESSIONS_PER_USER_MAX {
                    model.remove(model.iter().position(|old| old.user == new.user).unwrap());
                }
                model.push(new);
                if let Some(hash) = logout.map(u16::to_be_bytes) {
                    sessions.end(&hash);
                    model.retain(|old| old.secret_hash != hash[..]);
                }
                sessions = sessions.values().cloned().collect();
                let valid = (0..=number).filter_map(|it| sessions.get(&it.to_be_bytes(), now_ms + 1));
                let expected = model.iter().filter(|it| now_ms + 1 < it.expires_at_ms);
                prop_assert!(valid.eq(expected));
            }
        }
    }

    #[test]
    fn groups_of_all_sessions_are_limited() {
        let mut sessions = Sessions::default();
        sessions.start(&session(0, 0, 0, 100));
        for user in 1..=3 {
            let groups = Some(SessionGroups { principals: vec!["g".repeat(GROUPS_BYTES_MAX / 2)] });
            sessions
                .start(&SessionImage { groups, ..session(user.into(), user, user.into(), 100) });
        }
        assert!(sessions.values().map(|session| session.user.as_str()).eq(["0", "2", "3"]));
    }

    #[test]
    fn login_ends_the_oldest_session_of_a_full_cluster() {
        let numbers = 0..u16::try_from(SESSIONS_MAX).unwrap();
        let mut sessions: Sessions = numbers.map(|it| session(it, 1, it.into(), 1 << 20)).collect();
        sessions.start(&session(u16::MAX, 2, 1 << 15, 1));
        assert_eq!(sessions.values().count(), SESSIONS_MAX);
        assert!(sessions.get(&[0, 0], 0).is_none() && sessions.get(&[0, 1], 0).is_some());
    }
}
