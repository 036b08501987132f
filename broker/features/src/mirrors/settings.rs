//! Translates a source topic's effective settings into those of its copy.

use highwater_wire::batch::LARGE_RECORD_BYTES_MAX;
use highwater_wire::typed::excerpt;

use super::source::SourceSetting;
use super::target::Settings;
use crate::cluster::topic_config::{self, TOPIC_KEYS, TopicConfig};

const CLEANUP_POLICY: &str = "cleanup.policy";
const SIZE_LIMIT: &str = "max.message.bytes";
/// The most unsupported settings that are reported for one topic.
const UNSUPPORTED_MAX: usize = 16;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Translation {
    pub(super) settings: Settings,
    /// The settings that the copy lacks, as `KEY=VALUE`.
    pub(super) unsupported: Vec<String>,
}

/// Fails if the copy could not keep records for as long as the source does.
pub(super) fn translate(source: &[SourceSetting]) -> Result<Translation, String> {
    if !source.iter().any(|it| it.name == CLEANUP_POLICY) {
        return Err(format!("the source does not report its {CLEANUP_POLICY}"));
    }
    let mut translation = Translation::default();
    for SourceSetting { name, value, is_default, is_topic_override } in source {
        let key = TOPIC_KEYS.iter().find(|key| key.name == name);
        // This cluster's defaults must never replace these. Kafka also reports them as defaults if a
        // broker sets them in another unit, such as `log.retention.hours`.
        let is_retention = key.is_some_and(|key| key.decides_retention);
        let is_implied = !is_topic_override && key.is_some_and(|key| key.default_value == value);
        if topic_config::is_local(name) || is_implied || (*is_default && !is_retention) {
            continue;
        }
        // Redpanda reports -1 if it never deletes tombstones.
        let keeps_tombstones = name == "delete.retention.ms" && value == "-1";
        let supported = if keeps_tombstones { i64::MAX.to_string() } else { value.clone() };
        let mut setting = Settings::from([(name.clone(), supported)]);
        match topic_config::check_and_normalize(&mut setting) {
            Ok(()) => translation.settings.append(&mut setting),
            Err(error) if is_retention => return Err(error.to_string()),
            Err(_) => {
                if name == SIZE_LIMIT {
                    translation.settings.insert(name.clone(), LARGE_RECORD_BYTES_MAX.to_string());
                }
                if translation.unsupported.len() < UNSUPPORTED_MAX {
                    translation.unsupported.push(excerpt(&format!("{name}={value}")));
                }
            }
        }
    }
    topic_config::check_combination(&translation.settings).map_err(|error| error.to_string())?;
    Ok(translation)
}

/// Turns compaction off, for a copy that cannot have it. Returns whether it was on.
///
/// Superseded records then stay. A source that only compacts deletes nothing by age or size.
pub(super) fn remove_compaction(settings: &mut Settings) -> bool {
    let config = TopicConfig::read(settings);
    if config.compact {
        settings.remove(CLEANUP_POLICY);
    }
    if config.compact && !config.delete {
        settings.insert("retention.ms".to_owned(), "-1".to_owned());
        settings.remove("retention.bytes");
    }
    config.compact
}

/// Returns the keys to set and to unset. This cluster's own settings stay.
pub(super) fn difference(current: &Settings, mut wanted: Settings) -> (Settings, Vec<String>) {
    let is_obsolete = |key: &&String| !topic_config::is_local(key) && !wanted.contains_key(*key);
    let unset = current.keys().filter(is_obsolete).cloned().collect();
    wanted.retain(|key, value| current.get(key) != Some(&*value));
    (wanted, unset)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn setting(name: &str, value: &str, is_default: bool) -> SourceSetting {
        let (name, value) = (name.to_owned(), value.to_owned());
        SourceSetting { name, value, is_default, is_topic_override: !is_default }
    }

    fn settings<const N: usize>(pairs: [(&str, &str); N]) -> Settings {
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
    }

    #[test]
    fn effective_settings_are_copied_and_unsupported_ones_reported() {
        let translation = translate(&[
            setting(CLEANUP_POLICY, "delete", true),
            setting("retention.ms", "2592000000", true),
            setting("segment.bytes", "1073741824", true),
            setting("compression.type", "uncompressed", false),
            setting("min.insync.replicas", "3", false),
            setting(SIZE_LIMIT, "104857600", false),
            setting("vendor.mode", "a\nb", false),
        ]);
        let settings = settings([
            ("retention.ms", "2592000000"),
            ("compression.type", "none"),
            (SIZE_LIMIT, "20971520"),
        ]);
        let unsupported = vec!["max.message.bytes=104857600".into(), "vendor.mode=a?b".into()];
        assert_eq!(translation, Ok(Translation { settings, unsupported }));
    }

    #[test]
    fn tombstones_that_the_source_never_deletes_are_kept() {
        let source =
            [setting(CLEANUP_POLICY, "compact", false), setting("delete.retention.ms", "-1", true)];
        let settings = translate(&source).unwrap().settings;
        assert_eq!(settings["delete.retention.ms"], i64::MAX.to_string());
    }

    #[test]
    fn unknown_retention_never_becomes_the_default() {
        translate(&[]).unwrap_err();
        translate(&[setting(CLEANUP_POLICY, "archive", false)]).unwrap_err();
    }

    #[test]
    fn copy_without_compaction_deletes_no_more_than_its_source() {
        let mut only = settings([(CLEANUP_POLICY, "compact"), ("retention.bytes", "1")]);
        let mut both = settings([(CLEANUP_POLICY, "compact,delete"), ("retention.ms", "1")]);
        assert!(remove_compaction(&mut only) && remove_compaction(&mut both));
        assert_eq!(only, settings([("retention.ms", "-1")]));
        assert!(!remove_compaction(&mut both));
        assert_eq!(both, settings([("retention.ms", "1")]));
    }

    #[test]
    fn settings_of_this_cluster_are_not_unset() {
        let current = settings([("remote.storage.enable", "true"), ("a", "1"), ("b", "1")]);
        let changes = difference(&current, settings([("b", "1"), ("c", "2")]));
        assert_eq!(changes, (settings([("c", "2")]), vec!["a".to_owned()]));
    }
}
