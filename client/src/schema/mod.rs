//! The schema registry: versioned Avro, Protobuf and JSON schemas, and events that name theirs.
//!
//! An event type with an [`EventSchema`] is published in the wire format of Confluent's
//! serializers, so services in other languages can read it. A [worker](crate::worker) also passes
//! their events to the type's handler.
//!
//! ```no_run
//! use highwater_client::event::Event;
//! use highwater_client::schema::EventSchema;
//!
//! const ORDER: EventSchema = EventSchema::protobuf(
//!     r#"syntax = "proto3"; package shop; message OrderPlaced { string order_id = 1; }"#,
//!     "shop.OrderPlaced",
//! );
//!
//! #[derive(Clone, PartialEq, prost::Message, Event)]
//! #[event(name = "order.placed", key = "order_id", format = "protobuf", schema = ORDER)]
//! struct OrderPlaced {
//!     #[prost(string, tag = "1")]
//!     order_id: String,
//! }
//!
//! # async fn run(client: highwater_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! let orders = client.producer("orders").build();
//! orders.publish(&OrderPlaced { order_id: "o-1".into() }).await?.await?;
//! let registered = client.schemas().latest("orders-value").await?;
//! println!("version {} has ID {}", registered.version, registered.id);
//! # Ok(()) }
//! ```
//!
//! [`Schemas`] manages the registry itself.

mod cache;
mod enums;
mod event_schema;
mod message_indexes;
mod publish;
mod registry;
mod routing;
mod types;
mod used_ids;

pub(crate) use cache::PrefixCache;
pub use enums::{Compatibility, Mode, SchemaType};
pub use event_schema::{EventSchema, SchemaImport};
pub use highwater_wire::schema::{
    Framed, Guid, KEY_SCHEMA_HEADER, LATEST_VERSION, SchemaKey, VALUE_SCHEMA_HEADER,
};
pub(crate) use publish::Framing;
pub use registry::{Schemas, SettingsChange, VersionFilter};
pub(crate) use routing::SchemaRoutes;
pub use types::{
    CompatibilityCheck, Definition, Deleted, EffectiveSettings, Reference, Registered,
    SchemaVersion, Settings, Subject,
};
pub use used_ids::{RemovedSchema, UsedIds};

use bytes::Bytes;

use crate::record::Event;

impl Event {
    /// Returns the value with the schema that its prefix or its [header](VALUE_SCHEMA_HEADER)
    /// names. A binary value that happens to begin with a zero byte also looks like this.
    pub fn framed_value(&self) -> Option<Framed<'_>> {
        Framed::parse(self.last_header(VALUE_SCHEMA_HEADER), self.value.as_deref()?)
    }

    /// Returns the key with its schema, like [`framed_value`](Self::framed_value).
    pub fn framed_key(&self) -> Option<Framed<'_>> {
        Framed::parse(self.last_header(KEY_SCHEMA_HEADER), self.key.as_deref()?)
    }

    fn last_header(&self, name: &str) -> Option<&[u8]> {
        self.headers.iter().rfind(|header| header.key == name)?.value.as_deref()
    }

    /// Returns the value without the schema's ID and the message indexes. Neither JSON nor a
    /// Protobuf message can begin with a zero byte, so a plain value is returned unchanged.
    pub(crate) fn unframed_value(&self, schema_type: SchemaType) -> Result<Option<Bytes>, String> {
        let (Some(value), Some(framed)) = (&self.value, self.framed_value()) else {
            return Ok(self.value.clone());
        };
        let data = match schema_type {
            SchemaType::Protobuf if framed.header_suffix.is_empty() => {
                message_indexes::split(framed.data)?.1
            }
            _ => framed.data,
        };
        Ok(Some(value.slice_ref(data)))
    }
}
