//! Schema types, compatibility levels and modes, with their names and wire values.

use std::fmt;
use std::str::FromStr;

use highwater_wire::v1;

/// Defines an enum whose variants have a name in the REST API and a value on the wire.
macro_rules! named_enum {
    (
        $(#[$doc:meta])* $name:ident, $wire:ident, $what:literal {
            $($(#[$variant_doc:meta])* $variant:ident = $wire_variant:ident,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)*
        }

        impl $name {
            /// Every value.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the name that the REST API uses, in upper case.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => v1::$wire::$wire_variant.name(),)*
                }
            }

            pub(super) fn to_wire(self) -> i32 {
                i32::from(match self {
                    $(Self::$variant => v1::$wire::$wire_variant,)*
                })
            }

            pub(super) fn from_wire(wire: i32) -> Option<Self> {
                Self::ALL.iter().copied().find(|value| value.to_wire() == wire)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str(self.as_str())
            }
        }

        impl FromStr for $name {
            type Err = String;

            /// Ignores case, and accepts hyphens for underscores.
            fn from_str(text: &str) -> Result<Self, String> {
                let wire = v1::$wire::from_name(text);
                wire.and_then(|wire| Self::from_wire(wire.into())).ok_or_else(|| {
                    let names = [$(Self::$variant.as_str()),*].join(", ");
                    format!("'{}' is not a valid {}: use one of {names}", text.escape_debug(), $what)
                })
            }
        }
    };
}

named_enum! {
    /// The language of a schema.
    SchemaType, SchemaType, "schema type" {
        /// Apache Avro.
        Avro = Avro,
        /// Protocol Buffers.
        Protobuf = Protobuf,
        /// JSON Schema.
        Json = Json,
    }
}

named_enum! {
    /// What a new version of a subject must be compatible with.
    Compatibility, CompatibilityLevel, "compatibility level" {
        /// Nothing is checked.
        None = None,
        /// The new schema can read data written with the latest version.
        Backward = Backward,
        /// The new schema can read data written with every version.
        BackwardTransitive = BackwardTransitive,
        /// The latest version can read data written with the new schema.
        Forward = Forward,
        /// Every version can read data written with the new schema.
        ForwardTransitive = ForwardTransitive,
        /// Backward and forward.
        Full = Full,
        /// Backward and forward, with every version.
        FullTransitive = FullTransitive,
    }
}

named_enum! {
    /// Which changes a subject accepts.
    Mode, SchemaMode, "mode" {
        /// Versions can be registered and deleted.
        ReadWrite = Readwrite,
        /// Versions and the compatibility level cannot change.
        ReadOnly = Readonly,
        /// Versions are [imported](super::Schemas::import) with their IDs, without checks.
        Import = Import,
    }
}
