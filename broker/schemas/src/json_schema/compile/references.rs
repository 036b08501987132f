//! Resolves `$ref` and its dynamic variants within a document and its imports.

use std::collections::{HashMap, VecDeque};
use std::ptr;

use percent_encoding::percent_decode_str;

use super::{Compiled, Compiler, Draft, Error, Source, string, uri};
use crate::excerpt::quoted;
use crate::json::Json;
use crate::json_schema::graph::{Node, NodeId};

/// Each resource stores its absolute URI, so these two limits bound the memory for URIs.
const RESOURCES_MAX: usize = 10_000;
const URI_BYTES_MAX: usize = 1_024;

/// The name under which `$recursiveAnchor` is stored as a dynamic anchor.
const RECURSIVE_ANCHOR: &str = "";

/// An index into [`References::resources`].
pub(super) type ResourceId = usize;

/// A document, or a subschema with its own `$id`: what a fragment is relative to.
struct Resource<'a> {
    json: &'a Json,
    uri: String,
    draft: Draft,
}

struct Reference<'a> {
    /// The keyword's value.
    json: &'a Json,
    is_dynamic: bool,
    node: NodeId,
    resource: ResourceId,
}

#[derive(Default)]
pub(super) struct References<'a> {
    resources: Vec<Resource<'a>>,
    /// The resources of the current document, by URI.
    local: HashMap<String, ResourceId>,
    /// Earlier documents by the name of the import, and their resources by URI.
    by_name: HashMap<String, ResourceId>,
    by_uri: HashMap<String, ResourceId>,
    anchors: HashMap<(ResourceId, &'a str), NodeId>,
    dynamic_anchors: HashMap<&'a str, HashMap<ResourceId, NodeId>>,
    /// The members of the objects that pointers pass through, by the object's address.
    indexes: HashMap<*const Json, HashMap<&'a str, &'a Json>>,
    unresolved: VecDeque<Reference<'a>>,
    /// The references that lead to a dynamic anchor, with its name.
    dynamic: Vec<(Reference<'a>, String)>,
    /// The keyword's value for the node of each reference.
    origins: HashMap<NodeId, &'a Json>,
}

impl<'a> References<'a> {
    pub(super) fn begin_document(&mut self, json: &'a Json) -> ResourceId {
        self.by_uri.extend(self.local.drain());
        self.resources.push(Resource { json, uri: String::new(), draft: Draft::Any });
        self.resources.len() - 1
    }

    /// Lets later documents refer to a document by `name`.
    pub(super) fn export(&mut self, name: &str, document: ResourceId) {
        self.by_name.insert(uri::resolve("", uri::split_fragment(name).0), document);
    }

    /// Returns the keyword's value for the first of `nodes` that is a reference.
    pub(super) fn first_among(&self, nodes: &[NodeId]) -> Option<&'a Json> {
        nodes.iter().find_map(|node| self.origins.get(node).copied())
    }

    /// Applies a schema's `$schema` and `$id` to `source`, and records its anchors. The first of
    /// two equal identifiers wins, since some generators repeat them.
    pub(super) fn declare(&mut self, source: &mut Source<'a>) -> Compiled<'a, ()> {
        let is_root = ptr::eq(source.json, self.resources[source.resource].json);
        if let Some(uri) = source.string("$schema")?
            && (is_root || source.json.get("$id").or(source.json.get("id")).is_some())
        {
            source.draft = Draft::named(uri);
        }
        if is_root {
            self.resources[source.resource].draft = source.draft;
        }
        let is_replaced = !is_root && source.draft <= Draft::V7 && source.get("$ref").is_some();
        if let Some(json) = source.get("$id").or(source.get("id")).filter(|_| !is_replaced) {
            let (name, anchor) = uri::split_fragment(string(json)?);
            if !name.is_empty() {
                self.declare_resource(source, name, is_root, json)?;
            }
            self.anchors.entry((source.resource, anchor)).or_insert(source.id);
        }

        let dynamic = source.string("$dynamicAnchor")?;
        for anchor in source.string("$anchor")?.into_iter().chain(dynamic) {
            self.anchors.entry((source.resource, anchor)).or_insert(source.id);
        }
        let is_recursive = source.get("$recursiveAnchor") == Some(&Json::Bool(true))
            && ptr::eq(source.json, self.resources[source.resource].json);
        for anchor in dynamic.into_iter().chain(is_recursive.then_some(RECURSIVE_ANCHOR)) {
            let declarations = self.dynamic_anchors.entry(anchor).or_default();
            declarations.entry(source.resource).or_insert(source.id);
        }
        Ok(())
    }

    fn declare_resource(
        &mut self,
        source: &mut Source<'a>,
        name: &str,
        is_root: bool,
        at: &'a Json,
    ) -> Compiled<'a, ()> {
        let uri = uri::resolve(&self.resources[source.resource].uri, name);
        if uri.len() > URI_BYTES_MAX {
            return Err(Error::expected(&format!("a URI of at most {URI_BYTES_MAX} bytes"), at));
        }
        if self.resources.len() > RESOURCES_MAX {
            let message = format!("more than {RESOURCES_MAX} subschemas have their own URI");
            return Err(Error { at, message });
        }
        if is_root {
            self.resources[source.resource].uri.clone_from(&uri);
        } else {
            source.resource = self.resources.len();
            self.resources.push(Resource {
                json: source.json,
                uri: uri.clone(),
                draft: source.draft,
            });
        }
        self.local.entry(uri).or_insert(source.resource);
        Ok(())
    }

    /// Finds the resource that `name` denotes within the resource `from`.
    fn resource(&self, from: ResourceId, name: &str) -> Option<ResourceId> {
        if name.is_empty() {
            return Some(from);
        }
        let base = &self.resources[from].uri;
        let absolute = uri::resolve(base, name);
        let found = (self.local.get(&absolute))
            .or_else(|| self.by_name.get(&uri::resolve("", name)))
            .or_else(|| self.by_name.get(&absolute))
            .or_else(|| self.by_name.get(absolute.strip_prefix(&uri::directory(base))?))
            .or_else(|| self.by_uri.get(&absolute));
        found.copied()
    }

    /// Follows a JSON pointer (RFC 6901).
    fn follow(&mut self, mut json: &'a Json, pointer: &str) -> Option<&'a Json> {
        for token in pointer.split('/').skip(1) {
            json = match json {
                Json::Array(items) => items.get(token.parse::<usize>().ok()?)?,
                Json::Object(members) => {
                    let index = self.indexes.entry(ptr::from_ref(json)).or_insert_with(|| {
                        members.iter().map(|(key, value)| (key.as_str(), value)).collect()
                    });
                    index.get(token.replace("~1", "/").replace("~0", "~").as_str()).copied()?
                }
                _ => return None,
            };
        }
        Some(json)
    }
}

impl<'a> Compiler<'a> {
    /// Adds a node for each of a schema's references. Their targets are linked later.
    pub(super) fn add_references(
        &mut self,
        source: &Source<'a>,
        ids: &mut Vec<NodeId>,
    ) -> Compiled<'a, ()> {
        for keyword in ["$ref", "$dynamicRef", "$recursiveRef"] {
            let Some(json) = source.get(keyword) else { continue };
            string(json)?;
            let node = self.add(Node::All(Vec::new()));
            let (is_dynamic, resource) = (keyword != "$ref", source.resource);
            self.references.unresolved.push_back(Reference { json, is_dynamic, node, resource });
            self.references.origins.insert(node, json);
            ids.push(node);
        }
        Ok(())
    }

    /// Links one reference to its target, or returns `false` if none is left.
    pub(super) fn link_next_reference(&mut self) -> Compiled<'a, bool> {
        let Some(reference) = self.references.unresolved.pop_front() else { return Ok(false) };
        let (at, text) = (reference.json, string(reference.json)?);
        let (name, fragment) = uri::split_fragment(text);
        let resource = self.references.resource(reference.resource, name).ok_or_else(|| Error {
            at,
            message: format!(
                "{} is not part of the schema, and the registry never fetches a URL; register it \
                 under a subject, and add a reference with this name",
                quoted(name)
            ),
        })?;
        let fragment = percent_decode_str(fragment).decode_utf8_lossy().into_owned();
        let Resource { json, draft, .. } = self.references.resources[resource];
        let target = if fragment.is_empty() || fragment.starts_with('/') {
            let target = self.references.follow(json, &fragment);
            target.map(|json| self.schema_in(json, draft, resource)).transpose()?
        } else {
            let anchors: &HashMap<(ResourceId, &str), NodeId> = &self.references.anchors;
            anchors.get(&(resource, fragment.as_str())).copied()
        };
        let target = target.ok_or_else(|| Error {
            at,
            message: format!("{} does not exist; define it or correct the reference", quoted(text)),
        })?;
        self.nodes[reference.node] = Node::All(vec![target]);

        let declarations = self.references.dynamic_anchors.get(fragment.as_str());
        if reference.is_dynamic && declarations.is_some_and(|all| all.contains_key(&resource)) {
            self.references.dynamic.push((reference, fragment));
        }
        Ok(true)
    }

    /// Redirects dynamic references to the outermost resource that declares their anchor. That
    /// resource must be the same for every value: the root, or the only one.
    pub(super) fn link_dynamic_references(&mut self, root: ResourceId) -> Compiled<'a, ()> {
        for (reference, anchor) in &self.references.dynamic {
            let declarations = &self.references.dynamic_anchors[anchor.as_str()];
            if let Some(&target) = declarations.get(&root) {
                self.nodes[reference.node] = Node::All(vec![target]);
            } else if declarations.len() > 1 {
                let message = "a dynamic reference with several possible targets is not supported; \
                               declare its anchor in the root schema, or use $ref";
                return Err(Error { at: reference.json, message: message.to_owned() });
            }
        }
        Ok(())
    }
}
