//! Writes the reference of the API from the comments of the `.proto` files, and checks that none is missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use prost::Message;
use prost_types::field_descriptor_proto::Label;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet};

/// The services that nodes speak among themselves.
const INTERNAL: [&str; 2] = ["FrontendSession", "Raft"];
/// The numbers under which a file's descriptor has its parts.
const MESSAGES: i32 = 4;
const ENUMS: i32 = 5;
const SERVICES: i32 = 6;
const MEMBERS: i32 = 2;

/// The text about a service, message or enum, and the types that it names.
#[derive(Default)]
struct Section {
    text: String,
    named: Vec<String>,
    undocumented: Vec<String>,
}

impl Section {
    fn new(name: &str, about: &str, header: &[&str]) -> Self {
        let about = if about.is_empty() { String::new() } else { format!("{about}\n\n") };
        let text = format!(
            "\n### {name}\n\n{about}| {} |\n|{}\n",
            header.join(" | "),
            " --- |".repeat(header.len())
        );
        Self { text, ..Self::default() }
    }

    fn row(&mut self, name: &str, cells: &str, comment: &str) {
        if comment.is_empty() {
            self.undocumented.push(name.to_owned());
        }
        writeln!(self.text, "| `{name}` | {cells} | {} |", comment.replace('|', "\\|")).unwrap();
    }

    fn link(&mut self, full_name: &str) -> String {
        let name = full_name.rsplit('.').next().unwrap();
        self.named.push(name.to_owned());
        format!("[{name}](#{})", name.to_lowercase())
    }

    fn type_of(&mut self, message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
        let kind = match field.type_name() {
            "" => field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase(),
            name => self.link(name),
        };
        match field.oneof_index.and_then(|at| message.oneof_decl.get(usize::try_from(at).ok()?)) {
            _ if field.label() == Label::Repeated => format!("repeated {kind}"),
            _ if field.proto3_optional() => format!("optional {kind}"),
            Some(oneof) => format!("{kind}, one of `{}`", oneof.name()),
            None => kind,
        }
    }
}

fn comment(file: &FileDescriptorProto, path: &[i32]) -> String {
    let place = file.source_code_info.iter().flat_map(|info| &info.location).find(|place| place.path == path);
    let words = place.into_iter().flat_map(|place| [place.leading_comments(), place.trailing_comments()]);
    words.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}

fn add_services(file: &FileDescriptorProto, all: &mut BTreeMap<String, Section>) {
    for (at, service) in (0..).zip(&file.service).filter(|(_, service)| !INTERNAL.contains(&service.name())) {
        let mut section = Section::new(
            service.name(),
            &comment(file, &[SERVICES, at]),
            &["RPC", "Request", "Response", "Description"],
        );
        for (place, call) in (0..).zip(&service.method) {
            let stream = if call.server_streaming() { "stream of " } else { "" };
            let cells =
                format!("{} | {stream}{}", section.link(call.input_type()), section.link(call.output_type()));
            section.row(call.name(), &cells, &comment(file, &[SERVICES, at, MEMBERS, place]));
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
        for (place, field) in (0..).zip(&message.field) {
            let cells = format!("{} | {}", field.number(), section.type_of(message, field));
            section.row(field.name(), &cells, &comment(file, &[MESSAGES, at, MEMBERS, place]));
        }
        all.insert(message.name().to_owned(), section);
    }
    for (at, kind) in (0..).zip(&file.enum_type) {
        let mut section =
            Section::new(kind.name(), &comment(file, &[ENUMS, at]), &["Value", "Number", "Description"]);
        for (place, value) in (0..).zip(&kind.value) {
            let said = Some(comment(file, &[ENUMS, at, MEMBERS, place]))
                .filter(|said| !said.is_empty() || value.number() != 0);
            section.row(value.name(), &value.number().to_string(), said.as_deref().unwrap_or("Not set."));
        }
        all.insert(kind.name().to_owned(), section);
    }
}

#[test]
fn the_reference_explains_every_call_and_field() {
    let (mut services, mut types) = (BTreeMap::new(), BTreeMap::new());
    for file in &FileDescriptorSet::decode(crate::DESCRIPTORS).unwrap().file {
        add_services(file, &mut services);
        add_types(file, &mut types);
    }
    let mut named: Vec<&String> = services.values().flat_map(|service| &service.named).collect();
    let mut public = BTreeSet::new();
    while let Some(name) = named.pop() {
        if public.insert(name) {
            named.extend(&types[name].named);
        }
    }
    types.iter().filter(|(name, _)| public.contains(name)).chain(&services).for_each(|(name, section)| {
        assert_eq!(section.undocumented, [""; 0], "these parts of {name} have no comment");
    });
    let page = format!(
        "# gRPC services and messages\n\n<!-- Generated by `make reference` from the .proto files. Do not edit. -->\n\n\
         Every RPC and field in `leasehold.v1`. The [API guide](api.md) explains how to connect and how values are \
         encoded.\n\n## Services\n{}\n## Messages and enums\n{}",
        services.values().map(|service| service.text.as_str()).collect::<String>(),
        public.iter().map(|name| types[*name].text.as_str()).collect::<String>()
    );
    // Tests run in the folder of their package.
    let path = "../docs/reference/grpc.md";
    if std::env::var_os("LEASEHOLD_WRITE_DOCS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    assert!(std::fs::read_to_string(path).unwrap() == page, "{path} is out of date: run `make reference`");
}
