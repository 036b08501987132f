//! Merges rustdoc's output for several crates, so that re-exports between them can be followed.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use rustdoc_types::{Crate, FORMAT_VERSION, Id, Item, ItemEnum, ItemKind, Module};
use serde_json::Value;

use crate::Result;

/// What identifies an item in every file. Rustdoc's IDs are valid only within one.
#[derive(PartialEq, Eq, Hash)]
enum Key {
    DefinedAt(Vec<String>, ItemKind),
    Local { file: usize, id: Id },
}

/// Returns one crate whose unnamed root contains the `public` crates. An item of an `internal`
/// crate is reachable only where a public crate re-exports it.
pub fn link(public: &[PathBuf], internal: &[PathBuf]) -> Result<Crate> {
    let crates = public.iter().chain(internal).map(|file| {
        read(file).map_err(|error| format!("cannot read {}: {error}", file.display()).into())
    });
    let mut crates: Vec<Crate> = crates.collect::<Result<_>>()?;
    let (mut index, mut paths, mut roots) = (HashMap::new(), HashMap::new(), Vec::new());
    let mut ids = HashMap::new();
    for (file, source) in crates.iter_mut().enumerate() {
        let mut translate = |id: Id| {
            let key = match source.paths.get(&id) {
                Some(summary) => Key::DefinedAt(summary.path.clone(), summary.kind),
                None => Key::Local { file, id },
            };
            let next = Id(u32::try_from(ids.len()).expect("fewer than 2^32 items"));
            let linked = *ids.entry(key).or_insert(next);
            if let Some(summary) = source.paths.get(&id) {
                paths.entry(linked).or_insert_with(|| summary.clone());
            }
            linked
        };
        roots.push(translate(source.root));
        for (id, item) in source.index.drain().filter(|(_, item)| is_own(item)) {
            let mut inner = serde_json::to_value(&item.inner)?;
            translate_ids(&mut inner, &mut translate)?;
            let id = translate(id);
            index
                .insert(id, Item { id, inner: serde_json::from_value(inner)?, docs: None, ..item });
        }
    }
    // These paths are printed only for types that users cannot name, which are free to move.
    for (_, summary) in paths.iter_mut().filter(|(id, _)| index.contains_key(id)) {
        summary.path.splice(..summary.path.len() - 1, ["_".to_owned()]);
    }

    let template = crates.pop().ok_or("no crate was given")?;
    let root = Id(u32::MAX);
    let items = roots[..public.len()].to_vec();
    let inner = ItemEnum::Module(Module { is_crate: true, items, is_stripped: false });
    index.insert(root, Item { id: root, name: None, inner, ..index[&roots[0]].clone() });
    Ok(Crate { root, index, paths, ..template })
}

fn read(file: &Path) -> Result<Crate> {
    let text = fs::read_to_string(file)?;
    if !text.contains(&format!("\"format_version\":{FORMAT_VERSION}}}")) {
        let advice = "use the pinned compiler, or update this tool's dependencies";
        return Err(format!("it is not in rustdoc's format {FORMAT_VERSION}: {advice}").into());
    }
    Ok(serde_json::from_str(&text)?)
}

/// Excludes what rustdoc copies from other crates, and the copy of a blanket impl for each type.
fn is_own(item: &Item) -> bool {
    match &item.inner {
        ItemEnum::Impl(block) => block.blanket_impl.is_none(),
        _ => item.crate_id == 0,
    }
}

/// Replaces the IDs in a serialized `ItemEnum`, which contains no other numbers.
fn translate_ids(value: &mut Value, translate: &mut impl FnMut(Id) -> Id) -> Result<()> {
    match value {
        Value::Number(_) => *value = translate(serde_json::from_value(value.take())?).0.into(),
        Value::Array(all) => all.iter_mut().try_for_each(|one| translate_ids(one, translate))?,
        Value::Object(all) => all.values_mut().try_for_each(|one| translate_ids(one, translate))?,
        _ => {}
    }
    Ok(())
}
