//! The [`Admin`] calls for the configuration of Kafka's share groups (KIP-932).

use std::collections::BTreeMap;

use highwater_wire::v1;

use crate::admin::Admin;
use crate::error::AdminError;
use crate::unary::RetryMode;

impl Admin {
    /// Returns the keys that are set for each share group that the caller may see, by group. A
    /// configuration can exist without its group.
    pub async fn share_group_configs(
        &self,
    ) -> Result<BTreeMap<String, BTreeMap<String, String>>, AdminError> {
        let mut configs = BTreeMap::<String, _>::new();
        loop {
            let known = configs.len();
            let after = configs.keys().next_back().cloned().unwrap_or_default();
            let request = v1::ShareGroupServiceListConfigsRequest { after };
            let page = self.call(RetryMode::Always, request).await?;
            configs.extend(page.configs.into_iter().map(|it| (it.group, it.config)));
            if !page.has_more || configs.len() == known {
                return Ok(configs);
            }
        }
    }

    /// Sets and resets keys such as `share.auto.offset.reset`, even before the group exists.
    /// Returns the keys that are then set.
    pub async fn update_share_group_config(
        &self,
        group: &str,
        set: impl IntoIterator<Item = (String, String)>,
        unset: impl IntoIterator<Item = String>,
    ) -> Result<BTreeMap<String, String>, AdminError> {
        self.request_config_update(update_request(group, set, unset)).await
    }

    /// Returns what [`Admin::update_share_group_config`] would return, and changes nothing.
    pub async fn plan_share_group_config(
        &self,
        group: &str,
        set: impl IntoIterator<Item = (String, String)>,
        unset: impl IntoIterator<Item = String>,
    ) -> Result<BTreeMap<String, String>, AdminError> {
        let mut request = update_request(group, set, unset);
        request.validate_only = true;
        self.request_config_update(request).await
    }

    async fn request_config_update(
        &self,
        request: v1::ShareGroupServiceUpdateConfigRequest,
    ) -> Result<BTreeMap<String, String>, AdminError> {
        Ok(self.call(RetryMode::Always, request).await?.config)
    }
}

fn update_request(
    group: &str,
    set: impl IntoIterator<Item = (String, String)>,
    unset: impl IntoIterator<Item = String>,
) -> v1::ShareGroupServiceUpdateConfigRequest {
    let (group, set, unset) =
        (group.into(), set.into_iter().collect(), unset.into_iter().collect());
    v1::ShareGroupServiceUpdateConfigRequest { group, set, unset, validate_only: false }
}
