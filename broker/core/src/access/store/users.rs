//! The stored users, by name and by the ids of their API keys.

use std::sync::Arc;

use highwater_wire::internal::{KeyImage, UserImage};

use crate::shared_map::SharedMap;

/// The stored users. Clones share their entries, so the cost of a change does not depend on the
/// number of other users.
#[derive(Clone, Debug, Default)]
pub struct Users {
    by_name: SharedMap<Arc<str>, Arc<UserImage>>,
    /// The name of each key's owner, by key id.
    key_owners: SharedMap<Arc<str>, Arc<str>>,
}

impl Users {
    pub fn get(&self, name: &str) -> Option<&UserImage> {
        self.by_name.get(name).map(|user| &**user)
    }

    /// All users, by name.
    pub fn values(&self) -> impl Iterator<Item = &UserImage> {
        self.by_name.iter().map(|(_, user)| &**user)
    }

    /// The API key with this id, and its owner.
    pub fn key(&self, id: &str) -> Option<(&UserImage, &KeyImage)> {
        let owner = self.get(self.key_owners.get(id)?)?;
        Some((owner, owner.keys.iter().find(|key| key.id == id)?))
    }

    /// Adds a user, or replaces the one of that name.
    pub(super) fn insert(&mut self, user: UserImage) {
        self.remove(&user.name);
        let name: Arc<str> = user.name.as_str().into();
        for key in &user.keys {
            self.key_owners.insert(key.id.as_str().into(), Arc::clone(&name));
        }
        self.by_name.insert(name, Arc::new(user));
    }

    pub(super) fn remove(&mut self, name: &str) {
        let Some(user) = self.by_name.remove(name) else { return };
        for key in &user.keys {
            self.key_owners.remove(key.id.as_str());
        }
    }
}
