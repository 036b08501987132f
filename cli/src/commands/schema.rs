//! The `schema` subcommands.

mod http;
pub(super) mod import;
pub(super) mod read;
mod source;

use highwater_client::reason;
use highwater_client::schema::{
    Definition, Deleted, EffectiveSettings, LATEST_VERSION, Mode, SchemaVersion, Schemas,
    SettingsChange, VersionFilter,
};
use serde::Serialize;

use self::import::Import;
use super::{Session, report};
use crate::args::{Schema, SchemaFile, SchemaImport};
use crate::failure::{Exit, Failure};
use crate::output::{self, Format, count, notice, or_dash, table};
use crate::schema::import_plan::{ExistingSettings, describe};
use crate::schema::{REGISTRY, file};
use crate::views::{
    RegisteredView, SchemaCheckView, SchemaDeletionView, SchemaImportView, SchemaSetting,
    SchemaSettingView, SchemaVersionView, SchemaView, SubjectView,
};

pub(crate) async fn run(session: &Session, subcommand: Schema) -> Result<(), Failure> {
    match subcommand {
        Schema::Register(schema) => register(session, &schema).await,
        Schema::Check { schema, version } => check(session, &schema, version).await,
        Schema::List { subject, prefix, deleted } => {
            let schemas = connect(session, deleted).await?;
            match subject {
                Some(subject) => list_versions(&schemas, &subject, session.format()).await,
                None => list(&schemas, &prefix.unwrap_or_default(), session.format()).await,
            }
        }
        Schema::Get { subject, version, id, deleted } => {
            let schemas = connect(session, deleted).await?;
            let (subject, version) =
                (subject.unwrap_or_default(), version.unwrap_or(LATEST_VERSION));
            let found = async {
                match id {
                    Some(key) => schemas.get(key).await,
                    None => schemas.version(&subject, version).await,
                }
            };
            show(&session.with_timeout("reading the schema", found).await?, session.format())
        }
        Schema::Compatibility { subject, set, unset } => {
            let change =
                (set.is_some() || unset).then(|| SettingsChange::default().compatibility(set));
            let settings = settings(session, subject.as_deref(), change).await?;
            let setting = SchemaSetting::Compatibility(settings.compatibility.as_str());
            let inherited = settings.own.compatibility.is_none();
            show_setting(session, subject.as_deref(), setting, inherited)
        }
        Schema::Mode { subject, set, unset, force } => {
            let change =
                (set.is_some() || unset).then(|| SettingsChange::default().mode(set).force(force));
            let settings = settings(session, subject.as_deref(), change).await?;
            let setting = SchemaSetting::Mode(settings.mode.as_str());
            show_setting(session, subject.as_deref(), setting, settings.own.mode.is_none())
        }
        Schema::Delete { subject, version, permanent, dry_run: true } => {
            preview_deletion(session, &subject, version, permanent).await
        }
        Schema::Delete { subject, version, permanent, .. } => {
            delete(session, &subject, version, permanent).await
        }
        Schema::Import(arguments) => import(session, &arguments).await,
    }
}

async fn connect(session: &Session, sees_deleted: bool) -> Result<Schemas, Failure> {
    let deleted = if sees_deleted { Deleted::Include } else { Deleted::Exclude };
    Ok(session.connect().await?.schemas().deleted(deleted))
}

/// Reads the file before it connects, so that a mistake in the command is reported first.
async fn prepare(session: &Session, schema: &SchemaFile) -> Result<(Schemas, Definition), Failure> {
    let definition = file::read(&schema.file, schema.schema_type, "--type")?;
    let schemas = session.connect().await?.schemas().normalize(schema.normalize);
    Ok((schemas, definition.references(schema.references.iter().cloned())))
}

async fn register(session: &Session, schema: &SchemaFile) -> Result<(), Failure> {
    let (schemas, definition) = prepare(session, schema).await?;
    let context = format!("registering {}", schema.file.display());
    let registered =
        session.with_timeout(&context, schemas.register(&schema.subject, &definition)).await?;
    let SchemaVersion { subject, version, id, .. } = &registered.version;
    let verb = if registered.is_new { "registered as" } else { "already registered as" };
    let summary = format!("{verb} version {version} of '{subject}', with ID {id}");
    let view = RegisteredView { version: (&registered.version).into(), new: registered.is_new };
    report(session, &view, &summary)
}

async fn check(
    session: &Session,
    schema: &SchemaFile,
    version: Option<i32>,
) -> Result<(), Failure> {
    let (schemas, definition) = prepare(session, schema).await?;
    let (subject, file) = (&schema.subject, schema.file.display());
    let checking = schemas.check(subject, &definition, version);
    let checked = session.with_timeout(&format!("checking {file}"), checking).await?;
    let view = SchemaCheckView {
        subject,
        compatible: checked.is_compatible,
        compatibility: checked.compatibility.as_str(),
        messages: &checked.messages,
    };
    let level = checked.compatibility;
    if checked.is_compatible {
        let summary = format!("{file} is compatible with '{subject}' at level {level}");
        return report(session, &view, &summary);
    }
    report(session, &view, &checked.messages.join("\n"))?;
    let message = format!("{file} is not compatible with '{subject}' at level {level}");
    Err(Failure::new(Exit::Incompatible, message))
}

/// The client applies the timeout to each page of a list.
async fn list(schemas: &Schemas, prefix: &str, format: Format) -> Result<(), Failure> {
    let subjects = schemas.subjects(prefix).await.map_err(read::failed("listing subjects"))?;
    let views: Vec<SubjectView<'_>> = subjects.iter().map(Into::into).collect();
    output::show(format, &views, |views| {
        let row = |view: &SubjectView<'_>| {
            let latest = view.latest.as_ref();
            [
                view.subject.to_owned(),
                or_dash(latest.map(|it| it.schema_type)),
                view.versions.to_string(),
                or_dash(latest.map(|it| it.version)),
                or_dash(latest.map(|it| it.id)),
                or_dash(view.compatibility),
                or_dash(view.mode),
            ]
        };
        let headings = ["subject", "type", "versions", "latest", "id", "compatibility", "mode"];
        table(&headings, views.iter().map(row))
    })
}

async fn list_versions(schemas: &Schemas, subject: &str, format: Format) -> Result<(), Failure> {
    let versions = schemas.versions(VersionFilter::subject(subject)).await;
    let versions = versions.map_err(read::failed("listing versions"))?;
    let views: Vec<SchemaVersionView<'_>> = versions.iter().map(Into::into).collect();
    output::show(format, &views, |views| {
        let row = |view: &SchemaVersionView<'_>| {
            let state = if view.deleted { "deleted" } else { "active" };
            [view.version.to_string(), view.id.to_string(), view.schema_type.into(), state.into()]
        };
        table(&["version", "id", "type", "state"], views.iter().map(row))
    })
}

/// Prints only the text to standard output, so that it can be saved as a schema file.
fn show(version: &SchemaVersion, format: Format) -> Result<(), Failure> {
    let definition = &version.definition;
    if format == Format::Table {
        let deleted = if version.is_deleted { ", soft-deleted" } else { "" };
        let name = describe(version);
        notice(&format!("{name}: {}{deleted}", definition.schema_type));
        for it in &definition.references {
            notice(&format!("reference: {}={}:{}", it.name, it.subject, it.version));
        }
    }
    output::show(format, &SchemaView::from(version), |_| {
        format!("{}\n", definition.text.trim_end())
    })
}

async fn settings(
    session: &Session,
    subject: Option<&str>,
    change: Option<SettingsChange>,
) -> Result<EffectiveSettings, Failure> {
    let schemas = session.connect().await?.schemas();
    match change {
        None => session.with_timeout("reading the settings", schemas.settings(subject)).await,
        Some(change) => {
            let changed = schemas.update_settings(subject, change);
            session.with_timeout("changing the settings", changed).await
        }
    }
}

fn show_setting(
    session: &Session,
    subject: Option<&str>,
    setting: SchemaSetting,
    inherited: bool,
) -> Result<(), Failure> {
    let (SchemaSetting::Compatibility(value) | SchemaSetting::Mode(value)) = setting;
    let view = SchemaSettingView { subject, setting, inherited };
    output::show(session.format(), &view, |_| {
        format!("{value}{}\n", if inherited { " (default)" } else { "" })
    })
}

async fn preview_deletion(
    session: &Session,
    subject: &str,
    version: Option<i32>,
    permanent: bool,
) -> Result<(), Failure> {
    let schemas = session.connect().await?.schemas();
    let schemas = schemas.deleted(if permanent { Deleted::Include } else { Deleted::Exclude });
    let listed = schemas.versions(VersionFilter::subject(subject));
    let mut versions = session.with_timeout(&format!("listing '{subject}'"), listed).await?;
    let latest = versions.last().map(|it| it.version);
    let wanted = if version == Some(LATEST_VERSION) { latest } else { version };
    versions.retain(|it| wanted.is_none_or(|number| number == it.version));
    if versions.is_empty() {
        return Err(Failure::new(Exit::NotFound, format!("'{subject}' has no such version")));
    }
    if let Some(live) = versions.iter().find(|it| permanent && !it.is_deleted) {
        let message = format!("version {} of '{subject}' is not soft-deleted", live.version);
        return Err(Failure::error(message).hint("run the command without --permanent first"));
    }
    let numbers = output::list(&Vec::from_iter(versions.iter().map(|it| it.version)));
    session.preview(&match permanent {
        true => {
            format!("removes version {numbers} of '{subject}', which may make events unreadable")
        }
        false => format!("soft-deletes version {numbers} of '{subject}'"),
    })
}

async fn delete(
    session: &Session,
    subject: &str,
    version: Option<i32>,
    permanent: bool,
) -> Result<(), Failure> {
    let schemas = session.connect().await?.schemas();
    let context = format!("deleting from '{subject}'");
    let versions = if permanent {
        let what = match version {
            None => "every version".to_owned(),
            Some(LATEST_VERSION) => "the latest version".to_owned(),
            Some(number) => format!("version {number}"),
        };
        let loss = format!("removes {what} of '{subject}', which may make events unreadable");
        session.confirm(&loss)?;
        let hint = "run the command without --permanent first";
        let deleted = session.with_timeout(&context, schemas.delete_permanently(subject, version));
        deleted.await.map_err(|failure| {
            failure
                .hint_if(reason::SUBJECT_NOT_DELETED, hint)
                .hint_if(reason::SCHEMA_VERSION_NOT_DELETED, hint)
        })?
    } else {
        session.with_timeout(&context, schemas.delete(subject, version)).await?
    };
    let verb = if permanent { "permanently deleted" } else { "soft-deleted" };
    let summary = format!("{verb} version {} of '{subject}'", output::list(&versions));
    report(session, &SchemaDeletionView { subject, versions: &versions, permanent }, &summary)
}

#[derive(Serialize)]
struct ImportReport {
    dry_run: bool,
    #[serde(flatten)]
    changes: SchemaImportView,
}

async fn import(session: &Session, arguments: &SchemaImport) -> Result<(), Failure> {
    let registry = http::Registry::new(arguments, session.timeout)?;
    let schemas = session.connect().await?.schemas();
    let planned = async {
        let (source, omitted) = source::read(&registry, arguments.drop_rules).await?;
        if source.versions.is_empty() && omitted.is_empty() {
            notice(
                "warning: the source lists no schemas; its user may lack permission to read them",
            );
        }
        let mode = source.settings_of(REGISTRY).mode.filter(|mode| *mode != Mode::ReadWrite);
        let import = Import::plan(&schemas, source, ExistingSettings::Overwrite).await?;
        Ok::<_, Failure>((import, omitted, mode))
    };
    let (import, omitted, mode) =
        planned.await.map_err(|failure| failure.context("nothing was imported"))?;
    if !arguments.dry_run {
        let applied = import.apply().await;
        applied.map_err(|failure| failure.and_hint("repeat the command to resume the import"))?;
    }
    let mut changes = import.view();
    changes.omitted.extend(omitted);
    changes.omitted.iter().for_each(|what| notice(&format!("not copied: {what}")));
    if let Some(mode) = mode {
        notice(&format!(
            "warning: the registry takes the source's mode, {mode}; to let clients register schemas: broker-cli schema mode --set READWRITE"
        ));
    }
    let verb = if arguments.dry_run { "would import" } else { "imported" };
    let summary = format!(
        "{verb} {}; {} already present; {} changed",
        count(changes.added_versions, "version"),
        changes.existing_versions,
        count(changes.changed_subjects, "subject"),
    );
    let omitted = changes.omitted.len();
    report(session, &ImportReport { dry_run: arguments.dry_run, changes }, &summary)?;
    match omitted {
        0 => Ok(()),
        _ => Err(Failure::error(format!("{} cannot be copied", count(omitted, "item")))
            .hint("events that use a schema that is left out are unreadable")),
    }
}
