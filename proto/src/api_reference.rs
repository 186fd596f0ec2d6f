//! Generates the API reference from the `.proto` comments and checks that everything is documented.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use prost::Message;
use prost_types::field_descriptor_proto::Label;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};

/// Services that only Leasehold itself calls, omitted from the reference.
const INTERNAL: [&str; 3] = ["FrontendSession", "Raft", "Recovery"];
/// Descriptor field numbers, used in source location paths.
const MESSAGES: i32 = 4;
const ENUMS: i32 = 5;
const SERVICES: i32 = 6;
const MEMBERS: i32 = 2;

/// Documentation of a service, message or enum, and the types it references.
#[derive(Default)]
struct Section {
    text: String,
    referenced: Vec<String>,
    undocumented: Vec<String>,
}

impl Section {
    fn new(name: &str, description: &str, header: &[&str]) -> Self {
        let description = if description.is_empty() {
            String::new()
        } else {
            format!("{description}\n\n")
        };
        let text = format!(
            "\n### {name}\n\n{description}| {} |\n|{}\n",
            header.join(" | "),
            " --- |".repeat(header.len())
        );
        Self {
            text,
            ..Self::default()
        }
    }

    fn row(&mut self, name: &str, cells: &str, comment: &str) {
        if comment.is_empty() {
            self.undocumented.push(name.to_owned());
        }
        writeln!(
            self.text,
            "| `{name}` | {cells} | {} |",
            comment.replace('|', "\\|")
        )
        .unwrap();
    }

    fn link(&mut self, full_name: &str) -> String {
        let name = full_name.rsplit('.').next().unwrap();
        self.referenced.push(name.to_owned());
        format!("[{name}](#{})", name.to_lowercase())
    }

    fn type_of(&mut self, message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
        let kind = match field.type_name() {
            "" => field
                .r#type()
                .as_str_name()
                .trim_start_matches("TYPE_")
                .to_lowercase(),
            name => self.link(name),
        };
        match field
            .oneof_index
            .and_then(|at| message.oneof_decl.get(usize::try_from(at).ok()?))
        {
            _ if field.label() == Label::Repeated => format!("repeated {kind}"),
            _ if field.proto3_optional() => format!("optional {kind}"),
            Some(oneof) => format!("{kind}, one of `{}`", oneof.name()),
            None => kind,
        }
    }
}

fn comment(file: &FileDescriptorProto, path: &[i32]) -> String {
    let location = file
        .source_code_info
        .iter()
        .flat_map(|info| &info.location)
        .find(|location| location.path == path);
    let comments = location
        .into_iter()
        .flat_map(|location| [location.leading_comments(), location.trailing_comments()]);
    comments
        .flat_map(str::split_whitespace)
        .collect::<Vec<_>>()
        .join(" ")
}

fn add_services(file: &FileDescriptorProto, all: &mut BTreeMap<String, Section>) {
    for (at, service) in (0..)
        .zip(&file.service)
        .filter(|(_, service)| !INTERNAL.contains(&service.name()))
    {
        let mut section = Section::new(
            service.name(),
            &comment(file, &[SERVICES, at]),
            &["RPC", "Request", "Response", "Description"],
        );
        for (member, method) in (0..).zip(&service.method) {
            let stream = if method.server_streaming() {
                "stream of "
            } else {
                ""
            };
            let cells = format!(
                "{} | {stream}{}",
                section.link(method.input_type()),
                section.link(method.output_type())
            );
            section.row(
                method.name(),
                &cells,
                &comment(file, &[SERVICES, at, MEMBERS, member]),
            );
        }
        all.insert(service.name().to_owned(), section);
    }
}

fn add_types(file: &FileDescriptorProto, all: &mut BTreeMap<String, Section>) {
    for (at, message) in (0..).zip(&file.message_type) {
        let mut section = Section::new(
            message.name(),
            &comment(file, &[MESSAGES, at]),
            &["Field", "Number", "Type", "Description"],
        );
        for (member, field) in (0..).zip(&message.field) {
            let cells = format!("{} | {}", field.number(), section.type_of(message, field));
            section.row(
                field.name(),
                &cells,
                &comment(file, &[MESSAGES, at, MEMBERS, member]),
            );
        }
        all.insert(message.name().to_owned(), section);
    }
    for (at, kind) in (0..).zip(&file.enum_type) {
        let mut section = Section::new(
            kind.name(),
            &comment(file, &[ENUMS, at]),
            &["Value", "Number", "Description"],
        );
        for (member, value) in (0..).zip(&kind.value) {
            let text = Some(comment(file, &[ENUMS, at, MEMBERS, member]))
                .filter(|text| !text.is_empty() || value.number() != 0);
            section.row(
                value.name(),
                &value.number().to_string(),
                text.as_deref().unwrap_or("Not set."),
            );
        }
        all.insert(kind.name().to_owned(), section);
    }
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "compares or rewrites the page in the manual"
)]
fn reference_documents_every_rpc_and_field() {
    let mut services = BTreeMap::new();
    let mut types = BTreeMap::new();
    for file in &FileDescriptorSet::decode(crate::DESCRIPTORS).unwrap().file {
        add_services(file, &mut services);
        add_types(file, &mut types);
    }

    let mut referenced: Vec<&String> = services
        .values()
        .flat_map(|service| &service.referenced)
        .collect();
    let mut public = BTreeSet::new();
    while let Some(name) = referenced.pop() {
        if public.insert(name) {
            referenced.extend(&types[name].referenced);
        }
    }
    for (name, section) in types
        .iter()
        .filter(|(name, _)| public.contains(name))
        .chain(&services)
    {
        assert_eq!(
            section.undocumented, [""; 0],
            "these parts of {name} have no comment"
        );
    }

    let page = format!(
        "# gRPC services and messages\n\n<!-- Generated by `make reference` from the .proto files. Do not edit. -->\n\n\
         Every RPC and field in `leasehold.v1`. The [API guide](api.md) explains how to connect and how values are \
         encoded.\n\n## Services\n{}\n## Messages and enums\n{}",
        services
            .values()
            .map(|service| service.text.as_str())
            .collect::<String>(),
        public
            .iter()
            .map(|name| types[*name].text.as_str())
            .collect::<String>()
    );

    // Tests run in the package directory.
    let path = "../docs/reference/grpc.md";
    if std::env::var_os("LEASEHOLD_WRITE_DOCS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(
        std::fs::read_to_string(path).unwrap() == page,
        "{path} is out of date: run `make reference`"
    );
}
