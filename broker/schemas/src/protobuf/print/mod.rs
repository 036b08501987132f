//! Prints a linked file as `.proto` source.
//!
//! The text depends only on the descriptor, so source and descriptor print alike.

mod message;
mod names;
mod options;
mod range_options;

use std::collections::HashMap;

use prost_reflect::{EnumDescriptor, MessageDescriptor, ServiceDescriptor};

use self::message::Scope;
use self::names::Names;
use self::options::quote;
use self::range_options::RangeOptions;
use super::parse::{Linked, Problem, Visibility, is_proto3};
use super::types::Enum;
use crate::limits::SCHEMA_BYTES_MAX;

/// The order of imports, fields, enum values and ranges. Messages always keep their positions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Declared,
    Sorted,
}

/// Fails if an option has no name, or if the text is too large to be parsed again.
pub(super) fn file(linked: &Linked, order: Order) -> Result<String, Problem> {
    let mut printer = Printer {
        out: String::new(),
        depth: 0,
        order,
        is_proto3: is_proto3(&linked.file),
        names: Names::new(&linked.file),
        range_options: RangeOptions::new(&linked.file),
        enums: HashMap::new(),
        problem: None,
    };
    printer.file(linked);
    printer.problem.map_or(Ok(printer.out), Err)
}

struct Printer {
    out: String,
    depth: usize,
    order: Order,
    is_proto3: bool,
    names: Names,
    range_options: RangeOptions,
    /// The enums that options have used so far, by full name.
    enums: HashMap<String, Enum>,
    /// The first problem. Once it is set, `out` stops growing.
    problem: Option<Problem>,
}

impl Printer {
    fn file(&mut self, Linked { file, dependencies }: &Linked) {
        let syntax = if self.is_proto3 { "proto3" } else { "proto2" };
        self.line(&format!("syntax = \"{syntax}\";"));
        let package = file.package_name();
        if !package.is_empty() {
            self.line(&format!("package {package};"));
        }
        self.gap();
        for dependency in self.ordered(dependencies, |&it| it) {
            let modifier = match dependency.visibility {
                Visibility::Private => "",
                Visibility::Public => "public ",
                Visibility::Weak => "weak ",
            };
            self.line(&format!("import {modifier}{};", quote(&dependency.path)));
        }
        self.gap();
        self.option_statements(package, &file.options());
        self.finish_scope(Scope::of_file(file));
        file.services().for_each(|service| self.service(&service));
        self.remove_gap();
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        let (name, proto) = (enumeration.full_name(), enumeration.enum_descriptor_proto());
        self.open(&format!("enum {}", enumeration.name()));
        self.option_statements(name, &enumeration.options());
        let ranges = proto.reserved_range.iter().map(|it| (it.start(), it.end()));
        self.reserved(ranges, i32::MAX, &proto.reserved_name);
        // The first value is the default, so it stays first.
        let (first, rest) = proto.value.split_at(1);
        for value in first.iter().chain(self.ordered(rest, |it| it.number())) {
            self.start(&format!("{} = {}", value.name(), value.number()));
            let linked = value.options.as_ref().and(enumeration.get_value_by_name(value.name()));
            self.option_list(name, &[], linked.map(|it| it.options()));
            self.push(";\n");
        }
        self.close();
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        self.open(&format!("service {}", service.name()));
        self.option_statements(service.full_name(), &service.options());
        for method in service.methods() {
            let parameter = |message: MessageDescriptor, is_stream| {
                let name = self.message_name(service.full_name(), &message);
                if is_stream { format!("stream {name}") } else { name }
            };
            let input = parameter(method.input(), method.is_client_streaming());
            let output = parameter(method.output(), method.is_server_streaming());
            let signature = format!("rpc {}({input}) returns ({output})", method.name());
            let options = method.options();
            if prost::Message::encoded_len(&options) == 0 {
                self.line(&format!("{signature};"));
            } else {
                self.open(&signature);
                self.option_statements(method.full_name(), &options);
                self.close();
            }
        }
        self.close();
    }

    /// Prints the `reserved` statements. The ranges are inclusive.
    fn reserved(&mut self, ranges: impl Iterator<Item = (i32, i32)>, max: i32, names: &[String]) {
        let ranges = self.ordered(ranges, |&it| it).into_iter().map(|it| range(it, max)).collect();
        let names = self.ordered(names, |&it| it).into_iter().map(|it| quote(it)).collect();
        let lists: [Vec<String>; 2] = [ranges, names];
        for list in lists.iter().filter(|list| !list.is_empty()) {
            self.line(&format!("reserved {};", list.join(", ")));
        }
        self.gap();
    }

    fn message_name(&self, scope: &str, message: &MessageDescriptor) -> String {
        self.names.shortest(scope, message.full_name(), message.package_name())
    }

    fn ordered<T, K: Ord>(
        &self,
        items: impl IntoIterator<Item = T>,
        key: impl FnMut(&T) -> K,
    ) -> Vec<T> {
        let mut items: Vec<T> = items.into_iter().collect();
        if self.order == Order::Sorted {
            items.sort_by_key(key);
        }
        items
    }

    fn open(&mut self, head: &str) {
        self.gap();
        self.start(head);
        self.open_brace();
    }

    fn open_brace(&mut self) {
        self.push(" {\n");
        self.depth += 1;
    }

    fn close(&mut self) {
        self.remove_gap();
        self.depth -= 1;
        if self.out.ends_with("{\n") {
            self.out.pop();
            self.push("}\n");
        } else {
            self.line("}");
        }
        self.gap();
    }

    /// Adds a blank line, unless one is there or a block has just opened.
    fn gap(&mut self) {
        if !self.out.ends_with("\n\n") && !self.out.ends_with("{\n") {
            self.push("\n");
        }
    }

    fn remove_gap(&mut self) {
        if self.out.ends_with("\n\n") {
            self.out.pop();
        }
    }

    fn line(&mut self, text: &str) {
        self.start(text);
        self.push("\n");
    }

    fn start(&mut self, text: &str) {
        self.push(&"  ".repeat(self.depth));
        self.push(text);
    }

    fn push(&mut self, text: &str) {
        if self.problem.is_some() {
            return;
        }
        if self.out.len() + text.len() > SCHEMA_BYTES_MAX {
            self.problem = Some(Problem::too_large(format!(
                "the schema has more than {SCHEMA_BYTES_MAX} bytes as formatted .proto source; \
                 move some of its messages to an imported file"
            )));
        } else {
            self.out.push_str(text);
        }
    }
}

/// Returns an inclusive range as source text.
fn range((start, end): (i32, i32), max: i32) -> String {
    match end {
        _ if end == start => start.to_string(),
        _ if end == max => format!("{start} to max"),
        _ => format!("{start} to {end}"),
    }
}
