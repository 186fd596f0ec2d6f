//! Generates the Protobuf messages with a pure-Rust compiler, so that no `protoc` is needed on the machine.

use std::error::Error;
use std::fs;
use std::path::PathBuf;

/// High-volume message fields that are generated as raw bytes. The wire format is unchanged. See `lease/direct`.
const KEPT_ENCODED: [(&str, &str); 7] = [
    ("AuditRecord", "previous_hosts"),
    ("StoreEvent", "lease"),
    ("SessionBatch", "updates"),
    ("LoadChunk", "leases"),
    ("LoadChunk", "hosts"),
    ("StoreEvent", "host"),
    ("ReservationRow", "reservation"),
];
/// Descriptor type number of `bytes`.
const TYPE_BYTES: i32 = 12;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    // Release builds must not be able to switch off safety rules: see src/sabotage.rs.
    println!("cargo:rustc-check-cfg=cfg(sabotage)");
    if std::env::var("PROFILE")? == "debug" {
        println!("cargo:rustc-cfg=sabotage");
    }
    let mut files: Vec<PathBuf> = fs::read_dir("proto/leasehold/v1")?
        .map(|entry| entry.map(|e| e.path()))
        .collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|e| e == "proto"));
    files.sort();
    let mut descriptors = protox::compile(&files, ["proto"])?;
    // The descriptor set feeds the gRPC reflection service.
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("OUT_DIR is set by cargo")?);
    fs::write(
        out.join("descriptors.bin"),
        prost::Message::encode_to_vec(&descriptors),
    )?;
    for (message, field) in KEPT_ENCODED {
        let messages = descriptors
            .file
            .iter_mut()
            .flat_map(|file| &mut file.message_type);
        let mut fields = messages
            .filter(|found| found.name() == message)
            .flat_map(|found| &mut found.field);
        let found = fields
            .find(|found| found.name() == field)
            .ok_or("a field of KEPT_ENCODED does not exist")?;
        found.r#type = Some(TYPE_BYTES);
        found.type_name = None;
    }
    let encoded = KEPT_ENCODED.map(|(message, field)| format!(".leasehold.v1.{message}.{field}"));
    prost_build::Config::new()
        // Without boxing, every lease event would be as large as a whole configuration.
        .boxed(".leasehold.v1.StoreEvent.body.network")
        .boxed(".leasehold.v1.StoreEvent.body.network_difference")
        .boxed(".leasehold.v1.ChangeNetwork.difference")
        .boxed(".leasehold.v1.StoreEvent.body.registration")
        .boxed(".leasehold.v1.StoreEvent.unexpanded")
        .boxed(".leasehold.v1.SearchResult.record.lease")
        .boxed(".leasehold.v1.SearchResult.record.host")
        .boxed(".leasehold.v1.SearchResult.record.registration")
        .boxed(".leasehold.v1.Command.body.credentials")
        .boxed(".leasehold.v1.Command.body.swap_host")
        .boxed(".leasehold.v1.Command.body.journal_batch")
        .boxed(".leasehold.v1.Host.answer")
        .boxed(".leasehold.v1.HeldLease.info")
        .boxed(".leasehold.v1.FileAuthor.hardware")
        .boxed(".leasehold.v1.Hello.journal")
        .boxed(".leasehold.v1.Hello.saved")
        .boxed(".leasehold.v1.Hello.working_set")
        .boxed(".leasehold.v1.Inquiry.referral")
        .boxed(".leasehold.v1.BatchOutcome.unseen")
        .boxed(".leasehold.v1.SessionBatch.handover")
        .bytes(encoded.iter().map(String::as_str).chain([
            ".leasehold.v1.RaftEntry.payload",
            ".leasehold.v1.VersionRow.network",
        ]))
        // These may contain secrets. `src/redact.rs` has their `Debug` implementations (SEC-07).
        .skip_debug([
            ".leasehold.v1.ReconfigureSecret",
            ".leasehold.v1.BackupPiece",
            ".leasehold.v1.OldRow",
            ".leasehold.v1.CreateTokenAnswer",
            ".leasehold.v1.InstallSignerRequest",
            ".leasehold.v1.JoinRequest",
            ".leasehold.v1.Joined",
            ".leasehold.v1.RaftEntry",
            ".leasehold.v1.RaftDeflatedEntries",
            ".leasehold.v1.RaftSnapshotChunk",
            ".leasehold.v1.RaftSnapshotRow",
        ])
        // Embedded in validated types that need `Eq`, which prost omits for messages with repeated message fields.
        .type_attribute(".leasehold.v1.TraceEvent", "#[derive(Eq)]")
        .type_attribute(".leasehold.v1.TraceIa", "#[derive(Eq)]")
        .type_attribute(".leasehold.v1.TraceReport", "#[derive(Eq)]")
        .type_attribute(".leasehold.v1.UnservedReport", "#[derive(Eq)]")
        // Written to network files.
        .type_attribute(".leasehold.v1.Zone", "#[derive(serde::Serialize)]")
        .field_attribute(
            ".leasehold.v1.Zone.key",
            "#[serde(skip_serializing_if = \"String::is_empty\")]",
        )
        .type_attribute(
            ".leasehold.v1.OptionDefinition",
            "#[derive(serde::Serialize)]",
        )
        .field_attribute(
            ".leasehold.v1.OptionDefinition.enterprise",
            "#[serde(skip_serializing_if = \"Option::is_none\")]",
        )
        .compile_fds(descriptors)?;
    Ok(())
}
