//! Reads a file from `.proto` source text.

use std::collections::HashSet;

use prost::Message as _;
use prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::bounds::{self, Budget};
use super::file::{self, File, Source};
use super::{Problem, edition, options, scan};
use crate::protobuf::{camel_case, qualify};

/// The maximum number of parts in an option's name. Each part nests the value one level deeper.
const OPTION_NAME_PARTS_MAX: usize = 16;

pub(super) fn read(text: &str, budget: &mut Budget) -> Result<File, Problem> {
    let lowered = edition::lower(text, budget)?;
    let text = scan::clean(lowered.as_ref().map_or(text, |it| &it.text), budget)?;
    if text.trim().is_empty() {
        return Err(Problem::new(
            "the schema has only comments; provide the text of a .proto file",
        ));
    }
    let mut proto = protox_parse::parse("", &text).map_err(|error| {
        let offset = error.span().map_or(text.trim_end().len(), |span| span.start);
        Problem::new(error.to_string()).at_offset(&text, offset)
    })?;
    let locations = proto.source_code_info.take().unwrap_or_default().location;
    let mut source = Source { locations, ..Source::default() };
    for path in &mut proto.dependency {
        *path = path.replace(scan::PATH_SEPARATOR, "/");
        source.is_nonstandard |= path.split('/').any(|part| matches!(part, "" | "." | ".."));
    }
    let option_imports = lowered.as_ref().map_or(&[][..], |it| &it.option_imports);
    let header =
        file::take_header(&mut proto, lowered.as_ref().map(|it| it.edition), option_imports)?;
    prepare_options(&mut proto, &mut source)?;
    interpret_structural_options(&mut proto);
    restore_reserved_names(&mut proto);
    file::each_message(&mut proto.message_type, &mut |message| {
        name_synthetic_oneofs(message);
        set_json_names(message);
    });

    let body = proto.encode_to_vec();
    file::each_option_list(&mut proto, |_, _, options| options.clear());
    let mut file = File { source: Some(source), ..File::new(header, proto, body) };
    bounds::check(&file.bare, budget).map_err(|problem| file.locate(problem))?;
    for (name, modifier) in lowered.into_iter().flat_map(|it| it.modifiers) {
        file.modifiers.insert(qualify(file.bare.package(), &name), modifier);
    }
    Ok(file)
}

/// Makes the options safe to link, and records in `source` what they reveal.
fn prepare_options(proto: &mut FileDescriptorProto, source: &mut Source) -> Result<(), Problem> {
    let mut parts_max = 0;
    file::each_option_list(proto, |_, path, list| {
        for option in list {
            if is_named(option, "map_entry") {
                source.written_out_entries.insert(path.to_vec());
            }
            source.uses_confluent_meta |= options::is_confluent_meta(option);
            source.is_nonstandard |= option.aggregate_value().starts_with(scan::LIST_KEY);
            parts_max = parts_max.max(option.name.len());
            // The linker takes these words only as enum values, unless the number is there too.
            match option.identifier_value() {
                "inf" => option.double_value = Some(f64::INFINITY),
                "nan" => option.double_value = Some(f64::NAN),
                _ => {}
            }
        }
    });
    if parts_max > OPTION_NAME_PARTS_MAX {
        return Err(Problem::new(format!(
            "an option's name has {parts_max} parts; use at most {OPTION_NAME_PARTS_MAX}"
        )));
    }
    Ok(())
}

fn restore_reserved_names(proto: &mut FileDescriptorProto) {
    let restore = |names: &mut Vec<String>| {
        for name in names {
            *name = name.trim_prefix(scan::RESERVED_NAME_PREFIX).to_owned();
        }
    };
    file::each_message(&mut proto.message_type, &mut |it| restore(&mut it.reserved_name));
    file::each_enum(proto, |it| restore(&mut it.reserved_name));
}

/// Names the oneofs that stand for proto3's `optional` as protoc does. The parser always calls the
/// oneof of `id` `_id`, even if the message has a field of that name.
fn name_synthetic_oneofs(message: &mut DescriptorProto) {
    let fields = || message.field.iter();
    let oneof_of = |field: &FieldDescriptorProto| usize::try_from(field.oneof_index?).ok();
    let declared_oneofs = fields().filter(|it| !it.proto3_optional()).filter_map(oneof_of);
    let mut taken: HashSet<String> = declared_oneofs
        .map(|index| message.oneof_decl[index].name())
        .chain(fields().map(|it| it.name()))
        .map(str::to_owned)
        .collect();
    // The linker rejects duplicate fields. Naming each copy would take cubic time.
    let mut seen = HashSet::new();
    for field in message.field.iter().filter(|it| it.proto3_optional() && seen.insert(it.name())) {
        let Some(index) = oneof_of(field) else { continue };
        let mut name = format!("_{}", field.name().trim_prefix('_'));
        while taken.contains(&name) {
            name.insert(0, 'X');
        }
        message.oneof_decl[index].name = Some(name.clone());
        taken.insert(name);
    }
}

/// Sets the default JSON names. The linker derives them too, but its error for two equal ones
/// quotes only a name that is set.
fn set_json_names(message: &mut DescriptorProto) {
    for field in message.field.iter_mut().filter(|it| it.json_name.is_none()) {
        field.json_name = Some(camel_case(field.name()));
    }
}

/// Sets the two options that a file cannot be linked without. The Java client writes a map as a
/// repeated message with `option map_entry = true`.
fn interpret_structural_options(proto: &mut FileDescriptorProto) {
    file::each_message(&mut proto.message_type, &mut |message| {
        if let Some(options) = &mut message.options
            && let Some(flag) = take_flag(&mut options.uninterpreted_option, "map_entry")
        {
            options.map_entry = Some(flag);
        }
    });
    file::each_enum(proto, |enumeration| {
        if let Some(options) = &mut enumeration.options
            && let Some(flag) = take_flag(&mut options.uninterpreted_option, "allow_alias")
        {
            options.allow_alias = Some(flag);
        }
    });
}

fn take_flag(options: &mut Vec<UninterpretedOption>, name: &str) -> Option<bool> {
    let index = options.iter().position(|option| is_named(option, name))?;
    let flag = options[index].identifier_value().parse().ok()?;
    options.remove(index);
    Some(flag)
}

fn is_named(option: &UninterpretedOption, name: &str) -> bool {
    matches!(option.name.as_slice(), [part] if !part.is_extension && part.name_part == name)
}
