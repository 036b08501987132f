//! [`EventSchema`]: the schema that an event type is published with.

use super::enums::SchemaType;

/// The schema of an event type: the value of `#[event(schema = ...)]`.
///
/// The first `publish` to a topic registers it, or looks it up if
/// [`auto_register_schemas`](crate::ClientBuilder::auto_register_schemas) is off. The client does
/// not check that the Rust type matches the schema.
#[derive(Clone, Copy, Debug)]
pub struct EventSchema {
    pub(super) source: Source,
    pub(super) imports: &'static [SchemaImport],
    subject: &'static str,
}

/// The forms in which an event type supplies its schema.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source {
    Json { text: &'static str },
    Protobuf { text: &'static str, message: &'static str },
    Descriptors { set: &'static [u8], message: &'static str },
}

impl EventSchema {
    const fn new(source: Source) -> Self {
        Self { source, imports: &[], subject: "{topic}-value" }
    }

    /// Uses a JSON Schema.
    pub const fn json(text: &'static str) -> Self {
        Self::new(Source::Json { text })
    }

    /// Uses a message of a `.proto` file. `message` is its full name, such as `shop.OrderPlaced`.
    pub const fn protobuf(text: &'static str, message: &'static str) -> Self {
        Self::new(Source::Protobuf { text, message })
    }

    /// Uses a message of an encoded `FileDescriptorSet`, as `prost-build` writes to its
    /// `file_descriptor_set_path`. The set also supplies the imported files.
    pub const fn descriptors(set: &'static [u8], message: &'static str) -> Self {
        Self::new(Source::Descriptors { set, message })
    }

    /// Supplies the files that the text imports. Protobuf's well-known types need none.
    #[must_use]
    pub const fn imports(self, imports: &'static [SchemaImport]) -> Self {
        Self { imports, ..self }
    }

    /// Sets the subject, in which `{topic}` stands for the topic. Default: `{topic}-value`.
    ///
    /// Event types that share a topic but not a schema need a subject each, such as
    /// `{topic}-shop.OrderPlaced`.
    #[must_use]
    pub const fn subject(self, subject: &'static str) -> Self {
        Self { subject, ..self }
    }

    pub(super) fn subject_for(&self, topic: &str) -> String {
        self.subject.replace("{topic}", topic)
    }

    pub(super) fn schema_type(&self) -> SchemaType {
        self.message().map_or(SchemaType::Json, |_| SchemaType::Protobuf)
    }

    /// Returns the full name of the Protobuf message.
    pub(super) fn message(&self) -> Option<&'static str> {
        match self.source {
            Source::Json { .. } => None,
            Source::Protobuf { message, .. } | Source::Descriptors { message, .. } => {
                Some(message.trim_start_matches('.'))
            }
        }
    }
}

/// A file that a schema imports. Its name is also its subject, as with Confluent's serializers.
#[derive(Clone, Copy, Debug)]
pub struct SchemaImport {
    pub(super) name: &'static str,
    pub(super) text: &'static str,
    pub(super) imports: &'static [SchemaImport],
}

impl SchemaImport {
    /// Creates an import. `name` is a Protobuf import path, or the URL in a JSON Schema `$ref`.
    pub const fn new(name: &'static str, text: &'static str) -> Self {
        Self { name, text, imports: &[] }
    }

    /// Supplies the files that this one imports.
    #[must_use]
    pub const fn imports(self, imports: &'static [SchemaImport]) -> Self {
        Self { imports, ..self }
    }
}
