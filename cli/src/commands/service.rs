//! The `service` subcommands: `list`, `describe`, `watch` and `ask`.

mod ask;

use std::collections::BTreeMap;

use highwater_client::Instance;
use highwater_client::views::service::InstanceView;

use super::Session;
use crate::args::Service;
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, human_duration_ms, or_dash, table};
use crate::views::{self, ChangeView, ServiceView};

pub(crate) async fn run(session: &Session, subcommand: Service) -> Result<(), Failure> {
    match subcommand {
        Service::List { service } => {
            let instances = list_instances(session, service.as_deref()).await?;
            output::show(session.format(), &instances, |instances| instance_table(instances))
        }
        Service::Describe { name } => {
            let instances = list_instances(session, Some(&name)).await?;
            if instances.is_empty() {
                let message = format!("service '{name}' has no instances");
                return Err(Failure::new(Exit::NotFound, message)
                    .hint("'broker-cli service list' shows the registered services"));
            }
            let view = ServiceView { service: name, instances };
            output::show(session.format(), &view, |view| instance_table(&view.instances))
        }
        Service::Ask(request) => ask::run(session, request).await,
        Service::Watch { name, count } => watch(session, &name, count).await,
    }
}

async fn list_instances(
    session: &Session,
    service: Option<&str>,
) -> Result<Vec<InstanceView>, Failure> {
    let registry = session.connect().await?.registry();
    let instances = session.with_timeout("listing services", registry.list(service)).await?;
    Ok(instances.iter().map(views::instance).collect())
}

async fn watch(session: &Session, name: &str, count: Option<u64>) -> Result<(), Failure> {
    let registry = session.connect().await?.registry();
    let context = format!("watching service '{name}'");
    let mut instances = session.with_timeout(&context, registry.watch(name)).await?;
    let format = session.format();
    let mut remaining = count.unwrap_or(u64::MAX);
    let mut known = BTreeMap::new();
    let mut list = instances.current();
    loop {
        for change in changes(&mut known, &list) {
            if remaining == 0 {
                return Ok(());
            }
            remaining -= 1;
            print(format, &change)?;
        }
        if remaining == 0 {
            return Ok(());
        }
        list = match instances.changed().await {
            Some(list) => list,
            // The watch ends only when the runtime shuts down.
            None => return Ok(()),
        };
    }
}

/// Returns the differences between `known` and `list`, and replaces `known` with `list`.
fn changes(known: &mut BTreeMap<String, Instance>, list: &[Instance]) -> Vec<ChangeView> {
    let current: BTreeMap<String, Instance> =
        list.iter().map(|instance| (instance.id.clone(), instance.clone())).collect();
    let before = std::mem::replace(known, current);
    let view =
        |change, instance: &Instance| ChangeView { change, instance: views::instance(instance) };
    let removed = before.values().filter(|instance| !known.contains_key(&instance.id));
    let mut changes: Vec<_> = removed.map(|instance| view("down", instance)).collect();
    for instance in known.values() {
        match before.get(&instance.id) {
            None => changes.push(view("up", instance)),
            Some(before) if before != instance => changes.push(view("changed", instance)),
            Some(_) => {}
        }
    }
    changes
}

fn print(format: Format, change: &ChangeView) -> Result<(), Failure> {
    output::print(&output::render_item(format, change, |change| {
        let InstanceView { id, address, attributes, .. } = &change.instance;
        let address = or_dash(Some(address).filter(|text| !text.is_empty()));
        format!("{} {id} {address} {}", change.change, pairs(attributes))
    })?)
}

fn instance_table(instances: &[InstanceView]) -> String {
    table(
        &["service", "id", "address", "lease", "attributes"],
        instances.iter().map(|instance| {
            [
                instance.service.clone(),
                instance.id.clone(),
                or_dash(Some(&instance.address).filter(|text| !text.is_empty())),
                human_duration_ms(instance.lease_ms),
                pairs(&instance.attributes),
            ]
        }),
    )
}

fn pairs(attributes: &BTreeMap<String, String>) -> String {
    let pairs: Vec<String> =
        attributes.iter().map(|(key, value)| format!("{key}={value}")).collect();
    or_dash(Some(pairs.join(",")).filter(|text| !text.is_empty()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn changes_report_added_changed_and_removed_instances() {
        let instance = |id: &str, address: &str| Instance {
            service: "pricing".into(),
            id: id.into(),
            address: address.into(),
            attributes: BTreeMap::new(),
            lease: Duration::from_secs(10),
        };
        let mut known = BTreeMap::new();
        let mut describe_changes = |list: &[Instance]| -> Vec<String> {
            let changes = changes(&mut known, list);
            changes
                .iter()
                .map(|change| format!("{} {}", change.change, change.instance.id))
                .collect()
        };
        assert_eq!(describe_changes(&[instance("a", "1"), instance("b", "1")]), ["up a", "up b"]);
        assert_eq!(describe_changes(&[instance("a", "1"), instance("b", "1")]), [""; 0]);
        assert_eq!(
            describe_changes(&[instance("b", "2"), instance("c", "1")]),
            ["down a", "changed b", "up c"]
        );
        assert_eq!(describe_changes(&[]), ["down b", "down c"]);
    }
}
