//! The stored quotas, and the rules that select a request's quota. Both follow Kafka (KIP-55).

use highwater_wire::v1::{ClientQuota, Quota};

use crate::shared_map::SharedMap;

/// As a user or a client ID, the name of the default quota.
pub const DEFAULT_QUOTA_NAME: &str = "*";
/// Maximum length of a client ID that has its own quota.
pub const CLIENT_ID_BYTES_MAX: usize = 256;

/// Stands for the user or the client ID in a quota that does not specify one.
const UNSPECIFIED: &str = "";

/// Quotas by user and then by client ID. No inner map is empty, and every quota has a limit.
#[derive(Clone, Debug, Default)]
pub struct Quotas(SharedMap<String, SharedMap<String, Quota>>);

/// The requests that share one allowance with a given request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuotaScope {
    /// Whether each user has its own allowance.
    pub is_per_user: bool,
    pub clients: ClientScope,
}

/// The part that the client ID plays in a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientScope {
    /// The quota names the client ID.
    Named,
    /// The quota is a default, which gives each client ID its own allowance.
    Each,
    /// All client IDs share the allowance.
    All,
}

impl Quotas {
    /// Returns the limit in `field` that applies to a request, and its scope.
    ///
    /// The user's quotas precede the default user's, and those precede the quotas without a user.
    /// Within each group, the client ID precedes the default client ID, and that precedes the quota
    /// without one. The first quota that sets the limit applies, and no other. As in Kafka, an
    /// empty client ID does not match the default client ID.
    pub fn limit(
        &self,
        user: &str,
        client_id: &str,
        field: impl Fn(&Quota) -> u64,
    ) -> Option<(u64, QuotaScope)> {
        if self.0.len() == 0 {
            return None;
        }
        // Quotas carried over from Kafka use its name for clients without credentials.
        let alias = (user == "anonymous").then_some("ANONYMOUS");
        let users = [Some(user), alias, Some(DEFAULT_QUOTA_NAME), Some(UNSPECIFIED)];
        let has_id = !client_id.is_empty();
        let clients = [
            (has_id && client_id != DEFAULT_QUOTA_NAME).then_some((client_id, ClientScope::Named)),
            has_id.then_some((DEFAULT_QUOTA_NAME, ClientScope::Each)),
            Some((UNSPECIFIED, ClientScope::All)),
        ];
        users.into_iter().flatten().find_map(|user| {
            let by_client = self.0.get(user)?;
            clients.into_iter().flatten().find_map(|(client_id, clients)| {
                let limit = field(by_client.get(client_id)?);
                let scope = QuotaScope { is_per_user: user != UNSPECIFIED, clients };
                (limit > 0).then_some((limit, scope))
            })
        })
    }

    /// Returns the quota that is stored under exactly these names. Either may be empty.
    pub fn get(&self, user: &str, client_id: &str) -> Option<&Quota> {
        self.0.get(user)?.get(client_id)
    }

    /// Returns the quotas that name this user.
    pub fn of_user(&self, user: &str) -> Self {
        Self(self.0.get(user).map(|it| (user.to_owned(), it.clone())).into_iter().collect())
    }

    /// Iterates over all quotas with their client IDs, sorted by user and client ID.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Quota)> {
        let quotas = self.0.iter().flat_map(|(_, by_client)| by_client.iter());
        quotas.map(|(client_id, quota)| (client_id.as_str(), quota))
    }

    /// Returns the quotas without a client ID.
    pub fn by_user(&self) -> Vec<Quota> {
        let quotas = self.iter().filter(|(client_id, _)| *client_id == UNSPECIFIED);
        quotas.map(|(_, quota)| quota.clone()).collect()
    }

    /// Returns the quotas with a client ID.
    pub fn by_client_id(&self) -> Vec<ClientQuota> {
        let quotas = self.iter().filter(|(client_id, _)| *client_id != UNSPECIFIED);
        let message = |(client_id, quota): (&str, &Quota)| ClientQuota {
            client_id: client_id.to_owned(),
            quota: Some(quota.clone()),
        };
        quotas.map(message).collect()
    }

    /// Returns the number of quotas with a client ID.
    pub(super) fn client_quota_count(&self) -> usize {
        let count = |by_client: &SharedMap<String, Quota>| {
            by_client.len() - usize::from(by_client.contains_key(UNSPECIFIED))
        };
        self.0.iter().map(|(_, by_client)| count(by_client)).sum()
    }

    /// Stores a user's quota, or removes it if it has no limits.
    pub(super) fn set_for_user(&mut self, quota: Quota) {
        self.set(UNSPECIFIED, quota);
    }

    /// Stores a quota, or removes it if it has no limits.
    pub(super) fn set(&mut self, client_id: &str, quota: Quota) {
        let user = quota.user.clone();
        let mut by_client = self.0.remove(&user).unwrap_or_default();
        if quota == (Quota { user: user.clone(), ..Quota::default() }) {
            by_client.remove(client_id);
        } else {
            by_client.insert(client_id.to_owned(), quota);
        }
        if by_client.len() > 0 {
            self.0.insert(user, by_client);
        }
    }

    /// Removes every quota that names this user.
    pub(super) fn remove_user(&mut self, user: &str) {
        self.0.remove(user);
    }
}

#[cfg(test)]
mod tests {
    use super::ClientScope::{All, Each, Named};
    use super::*;

    fn requests(user: &str, requests_per_s: u64) -> Quota {
        Quota { user: user.into(), requests_per_s, ..Quota::default() }
    }

    fn request_limit(quotas: &Quotas, user: &str, client_id: &str) -> Option<u64> {
        quotas.limit(user, client_id, |it| it.requests_per_s).map(|(limit, _)| limit)
    }

    #[test]
    fn precedence_and_sharing_are_kafkas() {
        let order = [
            ("ada", "etl", true, Named),
            ("ada", "*", true, Each),
            ("ada", "", true, All),
            ("*", "etl", true, Named),
            ("*", "*", true, Each),
            ("*", "", true, All),
            ("", "etl", false, Named),
            ("", "*", false, Each),
        ];
        let mut quotas = Quotas::default();
        for (limit, (user, client_id, ..)) in (1..).zip(order) {
            quotas.set(client_id, requests(user, limit));
        }
        assert_eq!(quotas.client_quota_count(), 6);
        for (limit, (user, client_id, is_per_user, clients)) in (1..).zip(order) {
            let found = quotas.limit("ada", "etl", |it| it.requests_per_s);
            assert_eq!(found, Some((limit, QuotaScope { is_per_user, clients })));
            quotas.set(client_id, requests(user, 0));
        }
        assert_eq!(quotas.0.len(), 0);
    }

    #[test]
    fn each_limit_is_looked_up_separately() {
        let mut quotas = Quotas::default();
        quotas.set_for_user(Quota { connections: 2, ..requests("*", 1) });
        quotas.set("etl", Quota { publish_bytes_per_s: 3, ..requests("", 4) });
        quotas.set_for_user(requests("ada", 5));
        let limit = |field: fn(&Quota) -> u64| quotas.limit("ada", "etl", field).map(|it| it.0);
        assert_eq!(limit(|it| it.requests_per_s), Some(5));
        assert_eq!(limit(|it| it.connections), Some(2));
        assert_eq!(limit(|it| it.publish_bytes_per_s), Some(3));
        assert_eq!(limit(|it| it.consume_bytes_per_s), None);
    }

    #[test]
    fn default_client_quota_needs_a_client_id() {
        let mut quotas = Quotas::default();
        quotas.set("*", requests("", 1));
        assert_eq!(request_limit(&quotas, "ada", ""), None);
        let (_, scope) = quotas.limit("ada", "*", |it| it.requests_per_s).unwrap();
        assert_eq!(scope.clients, Each);
    }

    #[test]
    fn anonymous_callers_have_kafkas_name_too() {
        let mut quotas = Quotas::default();
        quotas.set("etl", requests("ANONYMOUS", 1));
        assert_eq!(request_limit(&quotas, "anonymous", "etl"), Some(1));
        assert_eq!(request_limit(&quotas, "ada", "etl"), None);
    }
}
