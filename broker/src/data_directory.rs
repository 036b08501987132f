//! Stops a node from starting empty because its data directory has moved up or down a level.

use std::path::Path;

use highwater_storage::{Disk, Identity};

use crate::cluster::StartError;

/// Fails if `dir` has no node's data, but a directory above it or directly in it has.
pub(crate) fn check_not_nested(disk: &dyn Disk, dir: &Path) -> Result<(), StartError> {
    // Opening the directory reports its errors.
    let (Ok(None), Ok(dir)) = (Identity::load(disk, dir), std::path::absolute(dir)) else {
        return Ok(());
    };
    let names = disk.list(&dir).unwrap_or_default();
    // A member that has lost only that file restores it.
    if names.iter().any(|name| name == "groups") {
        return Ok(());
    }
    // `ancestors` takes `..` for a name, so it would return directories that are not above.
    let above = dir.ancestors().take_while(|it| it.file_name().is_some()).filter_map(Path::parent);
    let above = above.map(Path::to_owned);
    let has_data = |other: &Path| matches!(Identity::load(disk, other), Ok(Some(identity)) if !identity.cluster_id.is_empty());
    let Some(other) = above.chain(names.iter().map(|name| dir.join(name))).find(|it| has_data(it))
    else {
        return Ok(());
    };
    let why = format!(
        "{} has no data, but {} has a node's; use that directory, or move its files here. For a new node, choose a directory that neither contains it nor is inside it",
        dir.display(),
        other.display()
    );
    Err(StartError::Config { key: "node.data_dir", why })
}

#[cfg(test)]
mod tests {
    use highwater_storage::RealDisk;

    use super::*;

    #[test]
    fn empty_directory_is_rejected_only_above_or_below_a_nodes_data() {
        let (root, disk) = (tempfile::tempdir().unwrap(), RealDisk::new());
        let data = root.path().join("volume/data");
        std::fs::create_dir_all(&data).unwrap();
        let (cluster_id, incarnation) = ("cluster".to_owned(), "first".to_owned());
        Identity { cluster_id, node_id: 1, incarnation, boot_counter: 1 }
            .store(&disk, &data)
            .unwrap();
        for (dir, is_accepted) in [
            ("volume/data", true),
            ("volume/other", true),
            ("volume/data/../other", true),
            ("volume", false),
            ("volume/data/highwater/1", false),
        ] {
            assert_eq!(
                check_not_nested(&disk, &root.path().join(dir)).is_ok(),
                is_accepted,
                "{dir}"
            );
        }
    }
}
