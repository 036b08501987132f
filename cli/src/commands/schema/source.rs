//! Reads a whole registry through Confluent's REST API.

use std::collections::BTreeSet;
use std::str::FromStr;

use futures::stream::{self, StreamExt, TryStreamExt};
use highwater_client::schema::{Definition, Guid, Reference, SchemaType, SchemaVersion, Settings};
use highwater_schemas::confluent::{self, LISTED_MAX, VersionBody};

use super::http::Registry;
use crate::failure::Failure;
use crate::schema::import_plan::describe;
use crate::schema::{REGISTRY, Snapshot};

/// The number of subjects that are read concurrently.
const CONCURRENT_SUBJECTS: usize = 8;

/// What was read for one subject, or for the registry itself.
#[derive(Default)]
struct Part {
    versions: Vec<SchemaVersion>,
    /// Includes the versions that are left out.
    highest_id: i32,
    settings: Settings,
    omitted: Vec<String>,
}

struct Reader<'a> {
    registry: &'a Registry,
    source: confluent::Reader<'a, Registry>,
    drops_rules: bool,
}

/// Returns the registry's default context, and a description of everything that is left out.
pub(super) async fn read(
    registry: &Registry,
    drops_rules: bool,
) -> Result<(Snapshot, Vec<String>), Failure> {
    let reader = Reader { registry, source: confluent::Reader(registry), drops_rules };
    let (in_contexts, subjects): (Vec<_>, Vec<_>) =
        reader.subjects().await?.into_iter().partition(|name| name.starts_with(":."));
    let mut contexts = reader.source.contexts().await?;
    contexts.extend(in_contexts.iter().filter_map(|name| Some(name.split(':').nth(1)?.to_owned())));
    contexts.remove(".");

    let mut global = Part::default();
    reader.read_settings(&mut global, "", "the registry").await?;
    let parts: Vec<Part> = stream::iter(&subjects)
        .map(|subject| reader.subject(subject))
        .buffered(CONCURRENT_SUBJECTS)
        .try_collect()
        .await?;

    let (mut snapshot, mut omitted) = (Snapshot::default(), global.omitted);
    omitted
        .extend(contexts.iter().map(|name| format!("context '{name}': Highwater has no contexts")));
    for (subject, mut part) in subjects.iter().zip(parts) {
        // Some registries return the global mode for a subject that has none of its own.
        part.settings.mode = part.settings.mode.filter(|mode| Some(*mode) != global.settings.mode);
        snapshot.set_settings(subject, part.settings);
        part.versions.into_iter().for_each(|version| snapshot.insert(version));
        omitted.extend(part.omitted);
        snapshot.used_ids.highest = snapshot.used_ids.highest.max(part.highest_id);
    }
    let mut highest = reader.source.highest_id(snapshot.used_ids.highest).await?;
    // A context has IDs of its own, and its events must not be read with another schema.
    let mut in_contexts = stream::iter(&in_contexts)
        .map(|subject| reader.subject(subject))
        .buffered(CONCURRENT_SUBJECTS);
    while let Some(part) = in_contexts.try_next().await? {
        highest = highest.max(part.highest_id);
    }
    snapshot.used_ids.highest = highest;
    snapshot.set_settings(REGISTRY, global.settings);
    Ok((snapshot, omitted))
}

impl Reader<'_> {
    /// Lists the subjects. A registry that caps the list also accepts `offset`; others ignore it.
    async fn subjects(&self) -> Result<BTreeSet<String>, Failure> {
        let mut subjects: BTreeSet<String> = self.registry.get("/subjects?deleted=true").await?;
        while (1..=LISTED_MAX).contains(&subjects.len()) {
            let known = subjects.len();
            let path = format!("/subjects?deleted=true&offset={known}");
            subjects.extend(self.registry.get::<Vec<String>>(&path).await?);
            if subjects.len() == known {
                break;
            }
        }
        match subjects.len() > LISTED_MAX {
            true => Err(Failure::error(format!("the source has over {LISTED_MAX} subjects"))),
            false => Ok(subjects),
        }
    }

    async fn subject(&self, subject: &str) -> Result<Part, Failure> {
        // In this order, a version that is registered meanwhile is not taken for a deleted one.
        let all = self.source.version_numbers(subject, true).await?;
        let live = self.source.version_numbers(subject, false).await?.unwrap_or_default();
        let mut part = Part::default();
        let Some(all) = all else {
            part.omitted
                .push(format!("subject '{subject}': the source lists it, but not its versions"));
            return Ok(part);
        };
        for number in all {
            let Some(body) = self.source.version(subject, number).await? else {
                let missing =
                    format!("version {number} of '{subject}': the source does not return it");
                part.omitted.push(missing);
                continue;
            };
            part.highest_id = part.highest_id.max(body.id);
            let references = self.source.references(&body, |_| None).await?;
            match self.version(subject, number, &body, references) {
                Ok(mut version) => {
                    version.is_deleted = !live.contains(&number);
                    part.versions.push(version);
                }
                Err(omitted) => part.omitted.push(omitted),
            }
        }
        self.read_settings(&mut part, subject, &format!("'{subject}'")).await?;
        Ok(part)
    }

    fn version(
        &self,
        subject: &str,
        number: i32,
        body: &VersionBody,
        references: Vec<confluent::Reference>,
    ) -> Result<SchemaVersion, String> {
        let references =
            references.into_iter().map(|it| Reference::new(it.name, it.subject, it.version));
        let definition = Definition::new(SchemaType::Avro, &body.schema)
            .references(references)
            .metadata(body.metadata().map(str::to_owned));
        let mut version = SchemaVersion::new(subject, number, body.id, definition);
        version.guid = body.guid.as_deref().and_then(Guid::parse);
        let parsed =
            body.type_name().parse().map_err(|why| format!("{}: {why}", describe(&version)))?;
        version.definition.schema_type = parsed;
        if body.has_rule_set() && !self.drops_rules {
            let why = "it has a rule set; --drop-rules copies it without its rules";
            return Err(format!("{}: {why}", describe(&version)));
        }
        Ok(version)
    }

    /// Reads the settings of `subject`, or of the registry if it is empty. `scope` names it.
    async fn read_settings(
        &self,
        part: &mut Part,
        subject: &str,
        scope: &str,
    ) -> Result<(), Failure> {
        let (settings, mode) =
            (self.source.settings(subject).await?, self.source.mode(subject).await?);
        let omitted = &mut part.omitted;
        part.settings.compatibility = named(settings.compatibility, scope, omitted);
        part.settings.mode = named(mode, scope, omitted);
        part.settings.normalize = settings.normalize;
        let rules = settings.rules.iter().filter(|_| !self.drops_rules);
        for name in settings.unsupported.iter().chain(rules) {
            omitted.push(format!("the setting {name} of {scope}: Highwater does not have it"));
        }
        Ok(())
    }
}

/// Parses a level or a mode, and notes one that Highwater does not have.
fn named<T: FromStr<Err = String>>(
    name: Option<String>,
    scope: &str,
    omitted: &mut Vec<String>,
) -> Option<T> {
    name?.parse().map_err(|why| omitted.push(format!("a setting of {scope}: {why}"))).ok()
}
