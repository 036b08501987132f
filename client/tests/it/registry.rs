//! Tests the service registry against real brokers: registration, lease expiry and leader failover.
#![expect(clippy::disallowed_methods, reason = "the tests spawn real tasks")]

use std::sync::Arc;
use std::time::Duration;

use highwater_client::{Client, Instance, Instances, NewInstance, Registration, reason};
use highwater_proto::v1;
use highwater_proto::v1::registry_service_client::RegistryServiceClient;
use highwater_testing::{Broker, Cluster, soon, until};
use parking_lot::Mutex;
use tonic::transport::Endpoint;

const SERVICE: &str = "pricing";
const LEASE: Duration = Duration::from_secs(2);

fn instance_at(address: &str) -> NewInstance {
    NewInstance::at(address).attribute("requests", "pricing.requests").lease(LEASE)
}

async fn announce(client: &Client, address: &str) -> Registration {
    let registry = client.registry();
    soon("announcing", registry.announce(SERVICE, instance_at(address))).await.unwrap()
}

async fn watch(client: &Client) -> Instances {
    let registry = client.registry();
    soon("watching", registry.watch(SERVICE)).await.unwrap()
}

fn addresses(instances: &[Instance]) -> Vec<&str> {
    let mut addresses: Vec<_> =
        instances.iter().map(|instance| instance.address.as_str()).collect();
    addresses.sort_unstable();
    addresses
}

/// Waits until the watcher lists exactly the `expected` addresses.
async fn wait_for_addresses(instances: &mut Instances, expected: &[&str]) {
    let waiting = async {
        while addresses(&instances.current()) != expected {
            instances.changed().await.expect("the client's runtime is running");
        }
    };
    soon(format_args!("the addresses {expected:?}"), waiting).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_are_listed_from_registration_to_deregistration() {
    let broker = Broker::start().await;
    let (here, there) = (broker.client().await, broker.client().await);
    let mut seen = watch(&there).await;
    assert!(seen.current().is_empty() && seen.pick().is_none());
    let first = announce(&here, "h1").await;
    assert!(first.is_held());
    let found = soon("an instance", seen.wait_for_any()).await.unwrap();
    assert_eq!((found.id.as_str(), found.address.as_str(), found.lease), (first.id(), "h1", LEASE));
    assert_eq!(found.attribute("requests"), Some("pricing.requests"));
    // This lease outlasts the test, so only dropping the registration can remove the instance.
    let long = instance_at("h2").lease(Duration::from_secs(3_600));
    let second = here.registry().announce(SERVICE, long).await.unwrap();
    wait_for_addresses(&mut seen, &["h1", "h2"]).await;
    // `pick` is round robin.
    assert_ne!(seen.pick().unwrap().address, seen.pick().unwrap().address);
    let other = here.registry().announce("billing", NewInstance::default()).await.unwrap();
    let listed = |service| {
        let there = there.clone();
        async move { soon("listing", there.registry().list(service)).await.unwrap() }
    };
    assert_eq!(addresses(&listed(Some(SERVICE)).await), ["h1", "h2"]);
    assert_eq!(listed(None).await.len(), 3);
    assert!(listed(Some("nobody")).await.is_empty());

    soon("closing", first.close()).await.unwrap();
    assert_eq!(addresses(&listed(Some(SERVICE)).await), ["h2"]);
    wait_for_addresses(&mut seen, &["h2"]).await;
    drop(second);
    wait_for_addresses(&mut seen, &[]).await;
    drop(other);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crashed_instance_is_removed_when_its_lease_expires() {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let mut seen = watch(&client).await;
    let survivor = announce(&client, "survivor").await;
    // A separate runtime simulates a separate process.
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let servers = broker.servers();
    let victim = runtime.spawn(async move {
        let client = Client::connect(&servers).await.unwrap();
        client.registry().announce(SERVICE, instance_at("victim")).await.unwrap()
    });
    let victim = soon("announcing", victim).await.unwrap();
    wait_for_addresses(&mut seen, &["survivor", "victim"]).await;
    // Renewals keep the instances registered beyond their lease duration.
    tokio::time::sleep(LEASE + LEASE / 2).await;
    assert_eq!(addresses(&seen.current()), ["survivor", "victim"]);
    runtime.shutdown_background();
    drop(victim);
    wait_for_addresses(&mut seen, &["survivor"]).await;
    until("the survivor's lease", || async { survivor.is_held() }).await;
    broker.stop().await;
}

/// Records every list that a watcher receives.
fn record(mut instances: Instances) -> Arc<Mutex<Vec<Vec<String>>>> {
    let lists = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&lists);
    tokio::spawn(async move {
        loop {
            let list = instances.current();
            recorded.lock().push(list.iter().map(|instance| instance.address.clone()).collect());
            if instances.changed().await.is_none() {
                return;
            }
        }
    });
    lists
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_survive_a_metadata_leader_failure() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client().await;
    let registration = announce(&client, "h1").await;
    let watchers = [cluster.client().await, cluster.client().await, cluster.client().await];
    let mut recorded = Vec::new();
    for watcher in &watchers {
        recorded.push(record(watch(watcher).await));
    }
    let leader = || async {
        let info = soon("asking", client.admin().cluster_info()).await;
        info.ok().and_then(|info| info.metadata_leader)
    };
    let mut old = None;
    until("a metadata leader", || async { leader().await.is_some() }).await;
    for _ in 0..2 {
        let leads = leader().await.expect("the metadata group has a leader");
        assert_ne!(Some(leads), old);
        old = Some(leads);
        // The initial nodes have the IDs 1, 2 and 3, in this order.
        let index = usize::try_from(leads).unwrap() - 1;
        cluster.kill(index).await;
        until("another leader", || async { leader().await.is_some_and(|now| now != leads) }).await;
        // Wait longer than a lease.
        tokio::time::sleep(LEASE + LEASE / 2).await;
        until("a renewal", || async { registration.is_held() }).await;
        cluster.start_node(index).await;
    }
    for lists in &recorded {
        assert_eq!(*lists.lock(), [["h1"]], "the instance must stay listed throughout");
    }
    // The watchers have reconnected to live nodes.
    let second = announce(&client, "h2").await;
    for lists in &recorded {
        until("the second instance", || async {
            lists.lock().last().is_some_and(|list| list.len() == 2)
        })
        .await;
    }
    drop((registration, second));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_instance_registers_again() {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let registration = announce(&client, "h1").await;
    let mut seen = watch(&client).await;
    wait_for_addresses(&mut seen, &["h1"]).await;
    // Deregister the instance, as if its lease had expired.
    let endpoint = Endpoint::from_shared(format!("http://{}", broker.servers())).unwrap();
    let mut raw = RegistryServiceClient::new(endpoint.connect_lazy());
    let (service, id) = (SERVICE.to_owned(), registration.id().to_owned());
    let request = v1::RegistryServiceDeregisterRequest { service, id };
    raw.deregister(request).await.unwrap();
    let next = soon("a change", seen.changed()).await.unwrap();
    if !next.is_empty() {
        // A slow watcher may see the removal and the re-registration as one change.
        assert_eq!(addresses(&next), ["h1"]);
    }
    wait_for_addresses(&mut seen, &["h1"]).await;
    assert_eq!(seen.current()[0].id, registration.id());
    // Watchers may see the registration before the instance gets its response.
    until("the lease being held", || async { registration.is_held() }).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disconnected_instance_detects_the_lost_lease_and_recovers() {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let registration = announce(&client, "h1").await;
    let mut seen = watch(&client).await;
    broker.faults().refuse();
    until("the lease being lost", || async { !registration.is_held() }).await;
    // While disconnected, the watcher keeps the last known list.
    assert_eq!(addresses(&seen.current()), ["h1"]);
    broker.faults().clear();
    until("the lease being held", || async { registration.is_held() }).await;
    wait_for_addresses(&mut seen, &["h1"]).await;
    // The watch resumes too.
    let second = announce(&client, "h2").await;
    wait_for_addresses(&mut seen, &["h1", "h2"]).await;
    soon("closing", second.close()).await.unwrap();
    wait_for_addresses(&mut seen, &["h1"]).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_arguments_are_permanent_errors_and_connection_failures_retriable() {
    let broker = Broker::start().await;
    let builder = Client::builder().servers(broker.servers());
    let client = builder.request_timeout(Duration::from_millis(300)).connect().await.unwrap();
    let registry = client.registry();
    let bad = [
        registry.announce("no spaces", instance_at("h")).await.unwrap_err(),
        registry
            .announce(SERVICE, instance_at("h").lease(Duration::from_millis(10)))
            .await
            .unwrap_err(),
        registry.announce(SERVICE, instance_at("h").lease(Duration::ZERO)).await.unwrap_err(),
        registry.announce(SERVICE, instance_at(&"h".repeat(300))).await.unwrap_err(),
        registry.watch("").await.unwrap_err(),
        registry.list(Some("no spaces")).await.unwrap_err(),
    ];
    for error in bad {
        assert_eq!(error.reason(), reason::INVALID_ARGUMENT, "{error}");
        assert!(!error.is_retriable() && !error.may_have_been_written(), "{error}");
    }
    let registration = registry.announce(SERVICE, instance_at("h1")).await.unwrap();
    broker.faults().refuse();
    let announcing = soon("the call failing", registry.announce(SERVICE, instance_at("h2"))).await;
    assert!(announcing.unwrap_err().is_retriable());
    let error = soon("the call failing", registry.watch(SERVICE)).await.unwrap_err();
    assert!(error.is_retriable() && !error.may_have_been_written(), "{error}");
    let error = soon("the call failing", registration.close()).await.unwrap_err();
    assert!(error.is_retriable(), "{error}");
    broker.stop().await;
}
