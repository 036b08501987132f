//! The steps that register schemas, change their settings and delete subjects.
//!
//! The plan is played through on a copy of the subjects, so each new version is checked against
//! the versions and the settings that will exist by then.

use std::collections::{BTreeMap, HashMap, HashSet};

use highwater_client::schema::{
    Compatibility, Definition, Guid, Mode, Reference, SchemaVersion, Settings,
};
use highwater_client::shell::printable;
use highwater_schemas::Schema;

use super::{Action, Change, Step};
use crate::failure::{Exit, Failure};
use crate::manifest::{
    Manifest, ReferenceEntry, SCHEMA_REGISTRY, SubjectEntry, VersionEntry, matches_any,
};
use crate::output::count;
use crate::schema::import_plan::is_same;
use crate::schema::{REGISTRY, Slot, Snapshot, change_to, metadata_of};

/// The registration of one version.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) subject: String,
    pub(crate) definition: Definition,
    /// The number that the version must get, since later steps may refer to it.
    pub(crate) version: i32,
    /// The level for this registration alone, and the subject's settings to restore afterwards.
    pub(crate) level: Option<(Compatibility, Settings)>,
    /// Present if the version keeps the ID that its entry states.
    pub(crate) kept_id: Option<KeptId>,
    /// The highest ID that any step keeps. It is reserved first, so that no other schema takes one.
    pub(crate) reserved_id: Option<i32>,
}

/// What importing a version with its ID needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeptId {
    pub(crate) id: i32,
    pub(crate) guid: Option<Guid>,
    /// The subject's settings, and those of the whole registry.
    pub(crate) settings: Settings,
    pub(crate) registry: Settings,
}

struct Planner<'a> {
    manifest: &'a Manifest,
    declared: &'a BTreeMap<String, SubjectEntry>,
    /// The cluster as it is after `steps`. Planned versions have the ID 0.
    state: Snapshot,
    /// The level that applies if neither a subject nor the registry has one.
    default_level: Compatibility,
    /// The version numbers of each subject's entries that are already planned.
    numbers: BTreeMap<&'a str, Vec<i32>>,
    /// A version for each ID that exists or that a step keeps.
    ids: HashMap<i32, Slot>,
    steps: Vec<Step>,
}

impl Step {
    /// Plans the declared subjects. `state` has them, their settings and whatever they refer to;
    /// with `prunes`, or if an entry has an ID, it has every subject.
    pub(crate) fn subjects(
        manifest: &Manifest,
        state: Snapshot,
        default_level: Compatibility,
        prunes: bool,
    ) -> Result<Vec<Self>, Failure> {
        let (declared, (numbers, steps)) = (&manifest.subjects, Default::default());
        let ids = state.versions.iter().map(|(slot, it)| (it.id, slot.clone())).collect();
        let mut planner = Planner { manifest, declared, state, default_level, numbers, ids, steps };
        let registry = manifest.schema_registry.iter().map(|entry| (REGISTRY, entry));
        let subjects = declared.iter().map(|(name, entry)| (name.as_str(), entry));
        let scopes: Vec<_> = registry.chain(subjects).collect();
        // A mode that rejects registrations is set after them, and the registry's last of all.
        for (subject, entry) in &scopes {
            let current = planner.state.settings_of(subject);
            let mut wanted = entry.applied_to(current);
            if planner.effective_mode(subject, wanted) != Mode::ReadWrite {
                wanted.mode = current.mode;
            }
            planner.set(subject, wanted)?;
        }
        planner.plan_versions()?;
        planner.reserve_ids();
        if prunes {
            planner.prune(&manifest.prune.subjects);
        }
        for (subject, entry) in scopes.iter().rev() {
            planner.set(subject, entry.applied_to(planner.state.settings_of(subject)))?;
        }
        Ok(planner.steps)
    }
}

fn resource(subject: &str) -> String {
    match subject {
        REGISTRY => SCHEMA_REGISTRY.to_owned(),
        _ => format!("subject {}", printable(subject)),
    }
}

impl<'a> Planner<'a> {
    fn effective_mode(&self, subject: &str, own: Settings) -> Mode {
        let inherited = self.state.settings_of(REGISTRY).mode.filter(|_| subject != REGISTRY);
        own.mode.or(inherited).unwrap_or(Mode::ReadWrite)
    }

    fn set(&mut self, subject: &str, wanted: Settings) -> Result<(), Failure> {
        fn difference<T: PartialEq + ToString>(
            key: &str,
            from: Option<T>,
            to: Option<T>,
        ) -> Option<String> {
            let text = |it: &Option<T>| it.as_ref().map_or("the default".to_owned(), T::to_string);
            (from != to).then(|| format!("{key}: {} -> {}", text(&from), text(&to)))
        }
        let current = self.state.settings_of(subject);
        let level = difference("compatibility", current.compatibility, wanted.compatibility);
        let normalize = difference("normalize", current.normalize, wanted.normalize);
        let is_frozen =
            [current, wanted].iter().all(|it| self.effective_mode(subject, *it) == Mode::ReadOnly);
        if is_frozen && (level.is_some() || normalize.is_some()) {
            return Err(
                not_writable(Mode::ReadOnly).context(&self.manifest.context(&resource(subject)))
            );
        }
        let how = [level, normalize, difference("mode", current.mode, wanted.mode)];
        let how = how.into_iter().flatten().collect::<Vec<_>>().join(", ");
        if !how.is_empty() {
            self.state.set_settings(subject, wanted);
            let subject_name = Some(subject.to_owned()).filter(|it| it != REGISTRY);
            let action = Action::SetSchemaSettings(subject_name, change_to(wanted));
            self.steps.push(Step::new(Change::Alter, resource(subject), how, action));
        }
        Ok(())
    }

    /// Plans every entry after its predecessor and after the entries that it refers to.
    fn plan_versions(&mut self) -> Result<(), Failure> {
        let declared = self.declared;
        let mut pending: Vec<_> =
            declared.iter().filter(|(_, it)| !it.versions.is_empty()).collect();
        while let Some(&(first, _)) = pending.first() {
            let mut has_progressed = false;
            for &(subject, entry) in &pending {
                while let Some(version) = entry.versions.get(self.planned(subject).len())
                    && version.references.iter().all(|it| self.is_ready(it))
                {
                    let position = self.planned(subject).len() + 1;
                    let key = format!("versions[{}]", position - 1);
                    let origin = self.manifest.origin(&resource(subject), &key);
                    let context =
                        format!("{origin}planning entry {position} of subject '{subject}'");
                    let is_last = position == entry.versions.len();
                    let number = self.plan_version(subject, version, is_last);
                    let number = number.map_err(|failure| failure.context(&context))?;
                    self.numbers.entry(subject).or_default().push(number);
                    has_progressed = true;
                }
            }
            if !has_progressed {
                let origin = self.manifest.origin(&resource(first), "versions");
                let message =
                    format!("{origin}the references of subject '{first}' lead into a cycle");
                return Err(Failure::usage(message));
            }
            pending.retain(|(subject, entry)| self.planned(subject).len() < entry.versions.len());
        }
        Ok(())
    }

    /// Lets the first registration reserve the kept IDs, and those that their registry may have
    /// used besides.
    fn reserve_ids(&mut self) {
        let registrations = self.steps.iter_mut().filter_map(|step| match &mut step.action {
            Action::RegisterSchema(registration) => Some(registration),
            _ => None,
        });
        let mut registrations: Vec<_> = registrations.collect();
        let highest = registrations.iter().filter_map(|it| Some(it.kept_id?.id)).max();
        if let Some(first) = registrations.first_mut() {
            first.reserved_id = highest;
        }
    }

    /// Whether an ID is unused, or belongs to this schema.
    fn may_keep(&self, id: i32, guid: Option<Guid>, stored: &Definition) -> bool {
        let removed = self.state.used_ids.removed.get(&id);
        let current = self.ids.get(&id).map(|slot| &self.state.versions[slot].definition);
        current.is_none_or(|it| is_same(it, stored))
            && removed.zip(guid).is_none_or(|(it, guid)| it.guid == guid)
    }

    fn planned(&self, subject: &str) -> &[i32] {
        self.numbers.get(subject).map_or(&[], Vec::as_slice)
    }

    /// Returns the position of the entry that a reference names, if the files declare it. An entry
    /// without a `version` is numbered one above its predecessor.
    fn position_of(&self, reference: &ReferenceEntry) -> Option<usize> {
        let entries = &self.declared.get(&reference.subject)?.versions;
        let Some(wanted) = reference.version else { return entries.len().checked_sub(1) };
        let mut label = 0_i32;
        entries.iter().position(|entry| {
            label = entry.version.unwrap_or(label.saturating_add(1));
            label == wanted
        })
    }

    fn is_ready(&self, reference: &ReferenceEntry) -> bool {
        self.position_of(reference).is_none_or(|at| at < self.planned(&reference.subject).len())
    }

    fn resolve(&self, reference: &ReferenceEntry) -> Result<Reference, Failure> {
        let ReferenceEntry { name, subject, version } = reference;
        let declared = self.position_of(reference).map(|at| self.planned(subject)[at]);
        let latest =
            || self.state.versions_of(subject).rfind(|it| !it.is_deleted).map(|it| it.version);
        let version = declared.or(*version).or_else(latest).ok_or_else(|| {
            Failure::usage(format!("it refers to subject '{subject}', which has no versions"))
        })?;
        Ok(Reference::new(name, subject, version))
    }

    /// Returns the number that the entry has or gets in the registry.
    fn plan_version(
        &mut self,
        subject: &'a str,
        entry: &VersionEntry,
        is_last: bool,
    ) -> Result<i32, Failure> {
        let references: Result<Vec<_>, _> =
            entry.references.iter().map(|it| self.resolve(it)).collect();
        let definition = entry.definition()?.references(references?);
        let (own, registry) = (self.state.settings_of(subject), self.state.settings_of(REGISTRY));
        let normalizes = own.normalize.or(registry.normalize) == Some(true);
        let identity = entry.identity()?;
        let existing = self.find(subject, entry, &definition, normalizes, is_last);
        // Entries with IDs stay separate versions, even if they differ only in metadata or order.
        if let Some(existing) = existing.filter(|it| it.id != 0 || identity.is_none()) {
            let is_new = |number: &i32| self.state.versions[&(subject.to_owned(), *number)].id == 0;
            if existing.id != 0 && self.planned(subject).iter().any(is_new) {
                let number = existing.version;
                let message = format!("it is version {number}, but an entry before it is new");
                return Err(Failure::usage(message).hint(
                    "a registered version cannot change: add a new one at the end of 'versions'",
                ));
            }
            return Ok(existing.version);
        }
        let mode = self.effective_mode(subject, own);
        if mode != Mode::ReadWrite {
            return Err(not_writable(mode));
        }
        let mut schema = self.state.parse(&definition).map_err(Failure::usage)?;
        let next = self
            .state
            .versions_of(subject)
            .next_back()
            .map_or(1, |it| it.version.saturating_add(1));
        let mut stored = definition.clone();
        stored.text = schema.text();
        let wanted = entry.version.unwrap_or(next);
        let kept_id =
            identity.filter(|(id, guid)| wanted >= next && self.may_keep(*id, *guid, &stored));
        let kept_id = kept_id.map(|(id, guid)| KeptId { id, guid, settings: own, registry });
        // Only an import accepts a legacy schema, and only a registration inherits metadata.
        if kept_id.is_none() {
            schema = self.state.parse_new(&definition).map_err(Failure::usage)?;
            stored.text = if normalizes { schema.normalized_text() } else { schema.text() };
            let latest = self.state.versions_of(subject).rfind(|it| !it.is_deleted);
            stored.metadata = stored.metadata.or_else(|| latest?.definition.metadata.clone());
        }
        let number = if kept_id.is_some() { wanted } else { next };
        let usual_level =
            own.compatibility.or(registry.compatibility).unwrap_or(self.default_level);
        let level = entry.compatibility.map_or(usual_level, |it| it.0);
        let reasons = self.state.incompatibilities((subject, number), &schema, level);
        let reasons = reasons.map_err(Failure::error)?;
        if !reasons.is_empty() {
            let message = format!("it is not compatible at level {level}: {}", reasons.join("; "));
            return Err(Failure::new(Exit::Incompatible, message)
                .hint("for a deliberate break, give the entry 'compatibility: NONE'"));
        }
        let mut how = format!("version {number}, {}", definition.schema_type);
        how.extend(entry.file.iter().map(|file| format!(", from {}", file.display())));
        how.extend((level != usual_level).then(|| format!(", checked at level {level}")));
        how.extend(entry.id.map(|id| match kept_id {
            Some(_) => format!(", ID {id}"),
            None => format!(", with a new ID because ID {id} or its version is taken"),
        }));
        self.ids.extend(kept_id.map(|kept| (kept.id, (subject.to_owned(), number))));
        self.state.insert(SchemaVersion::new(subject, number, 0, stored));
        let level = (level != usual_level).then_some((level, own));
        let registration = Registration {
            subject: subject.to_owned(),
            definition,
            version: number,
            level,
            kept_id,
            reserved_id: None,
        };
        let action = Action::RegisterSchema(Box::new(registration));
        self.steps.push(Step::new(Change::Add, resource(subject), how, action));
        Ok(number)
    }

    /// Returns the version that makes an entry's registration unnecessary.
    fn find(
        &self,
        subject: &str,
        entry: &VersionEntry,
        wanted: &Definition,
        normalizes: bool,
        is_last: bool,
    ) -> Option<&SchemaVersion> {
        let has_references = |found: &Definition| {
            let mut pairs = entry.references.iter().zip(&wanted.references);
            found.references.len() == wanted.references.len()
                && pairs.all(|(declared, wanted)| {
                    // Only the last entry follows the latest version of a subject that it uses.
                    let is_any_version = declared.version.is_none() && !is_last;
                    found.references.iter().any(|it| {
                        (&it.name, &it.subject) == (&wanted.name, &wanted.subject)
                            && (is_any_version || it.version == wanted.version)
                    })
                })
        };
        let latest =
            self.state.versions_of(subject).rfind(|it| !it.is_deleted).map(|it| it.version);
        let is_self_contained =
            wanted.references.is_empty() && self.state.parse_new(wanted).is_ok();
        let metadata = metadata_of(wanted)?;
        let candidates = self.state.versions_of(subject).rev().filter(|version| {
            let found = &version.definition;
            // A soft-deleted version stays deleted if it is only history.
            let counts = !version.is_deleted || (!is_last && latest > Some(version.version));
            counts
                && found.schema_type == wanted.schema_type
                && metadata_of(found).is_some_and(|it| metadata.matches(it, version.version))
                && (is_self_contained || has_references(found))
        });
        let mut candidates: Vec<_> = candidates.collect();
        candidates.sort_by_key(|it| Some(it.id) != entry.id);

        // The entry, parsed with each list of references. An equal text spares parsing the others.
        let mut parsed: HashMap<&[Reference], Option<Schema>> = HashMap::new();
        for version in &candidates {
            let references = references_for(wanted, version);
            let schema = parsed.entry(references).or_insert_with(|| {
                let definition = Definition::new(wanted.schema_type, &wanted.text);
                self.state.parse(&definition.references(references.iter().cloned())).ok()
            });
            if schema.as_ref().is_some_and(|it| it.text() == version.definition.text) {
                return Some(version);
            }
        }
        // An entry with an unused ID is imported even beside an equivalent version.
        if !normalizes && entry.id.is_some_and(|id| !self.ids.contains_key(&id)) {
            return None;
        }
        parsed.values_mut().for_each(|it| *it = it.take().and_then(|it| it.submitted(false).ok()));
        let ranked = candidates.into_iter().filter_map(|version| {
            let schema = parsed[references_for(wanted, version)].as_ref()?;
            let likeness =
                schema.likeness(&self.state.parse(&version.definition).ok()?, normalizes)?;
            likeness.prevents_registration(normalizes).then_some((likeness, version))
        });
        ranked.min_by_key(|(likeness, _)| *likeness).map(|(_, version)| version)
    }

    /// Soft-deletes the matching subjects that are not declared and that nothing else uses, each
    /// after those that refer to it.
    fn prune(&mut self, patterns: &[String]) {
        loop {
            let live = || self.state.versions.values().filter(|it| !it.is_deleted);
            let used: HashSet<&str> = live()
                .flat_map(|it| {
                    it.definition.references.iter().filter(move |to| to.subject != it.subject)
                })
                .map(|reference| &*reference.subject)
                .collect();
            let mut unused: BTreeMap<String, usize> = BTreeMap::new();
            for SchemaVersion { subject, .. } in live() {
                let is_kept = self.declared.contains_key(subject) || used.contains(&**subject);
                if !is_kept && matches_any(patterns, subject) {
                    *unused.entry(subject.clone()).or_default() += 1;
                }
            }
            if unused.is_empty() {
                return;
            }
            self.state.versions.retain(|slot, _| !unused.contains_key(&slot.0));
            self.steps.extend(unused.into_iter().map(|(subject, versions)| {
                let mut how = format!("soft-deletes {}", count(versions, "version"));
                if self.state.settings_of(&subject) != Settings::default() {
                    how += ", and resets its settings";
                }
                Step::new(Change::Remove, resource(&subject), how, Action::DeleteSubject(subject))
            }));
        }
    }
}

/// Returns the references with which `wanted` is compared to `version`: those of the version, unless
/// it has written out their types.
fn references_for<'v>(wanted: &Definition, version: &'v SchemaVersion) -> &'v [Reference] {
    if wanted.references.is_empty() { &[] } else { &version.definition.references }
}

fn not_writable(mode: Mode) -> Failure {
    Failure::usage(format!("the mode is {mode}")).hint("declare 'mode: READWRITE' to change it")
}
