//! Decides which gRPC stubs are generated, and into which crate.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use prost_build::{Method, Service, ServiceGenerator};

use crate::INTERNAL_PACKAGE;

const PUBLIC_PACKAGE: &str = "highwater.v1";

/// The services whose generated clients `highwater-client` calls. These go into `highwater-wire`.
const USED_BY_THE_CLIENT: [&str; 6] = [
    "AskService",
    "AuditService",
    "ClusterService",
    "GroupService",
    "RegistryService",
    "ShareGroupService",
];

/// The only internal services with a stub: the broker's tests call them. The broker itself
/// dispatches by path.
const USED_BY_TESTS: [&str; 3] = ["NodeService", "RaftTransportService", "RelayService"];

/// The services with a server stub, which the client's tests implement.
const FAKED_BY_TESTS: [&str; 3] = ["ClusterService", "ConsumerService", "ProducerService"];

/// Generates the stubs, and collects those of `highwater-proto`.
#[derive(Clone, Default)]
pub struct Stubs {
    by_package: Rc<RefCell<BTreeMap<String, String>>>,
}

impl Stubs {
    /// Returns the code of `package` that belongs in `highwater-proto`.
    pub fn take(&self, package: &str) -> String {
        self.by_package.borrow_mut().remove(package).unwrap_or_default()
    }
}

impl ServiceGenerator for Stubs {
    fn generate(&mut self, service: Service, wire_crate: &mut String) {
        let mut by_package = self.by_package.borrow_mut();
        let proto_crate = by_package.entry(service.package.clone()).or_default();
        let name = service.proto_name.as_str();
        if service.package == INTERNAL_PACKAGE {
            if USED_BY_TESTS.contains(&name) {
                write_client(&service, proto_crate);
            }
            return;
        }
        if service.package == PUBLIC_PACKAGE {
            write_methods(&service, wire_crate);
        }
        if USED_BY_THE_CLIENT.contains(&name) {
            write_client(&service, wire_crate);
        } else {
            write_client(&service, proto_crate);
        }
        if FAKED_BY_TESTS.contains(&name) {
            write_server(&service, proto_crate);
        }
    }
}

/// Implements `Unary` for the request of each unary method.
fn write_methods(service: &Service, code: &mut String) {
    let is_unary = |method: &&Method| !method.client_streaming && !method.server_streaming;
    for Method { proto_name, input_type, output_type, .. } in service.methods.iter().filter(is_unary) {
        let path = format!("/{}.{}/{proto_name}", service.package, service.proto_name);
        code.push_str(&format!(
            "impl crate::Unary for {input_type} {{ const PATH: &'static str = {path:?}; type Response = {output_type}; }}"
        ));
    }
}

fn write_client(service: &Service, code: &mut String) {
    let builder = tonic_prost_build::configure().build_server(false);
    builder.service_generator().generate(service.clone(), code);
}

/// Default bodies let a fake omit methods. With them, tonic would box every response stream.
fn write_server(service: &Service, code: &mut String) {
    let has_response_stream = service.methods.iter().any(|method| method.server_streaming);
    let builder = tonic_prost_build::configure().build_client(false);
    let builder = builder.generate_default_stubs(!has_response_stream);
    builder.service_generator().generate(service.clone(), code);
}
