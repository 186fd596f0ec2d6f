//! `leasehold config enable-backups`: gives an existing store node the schedule that a new one gets.

use std::path::Path;

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::parser::Source;
use leasehold_config::{ConfigErrors, PACKAGE_DIR};
use leasehold_proto_grpc::files;

use super::StoreFile;
use crate::setup::node_files::{backup_dir, backup_table};
use crate::setup::services;

pub(super) fn run(file: &Path) -> Result<(), Failure> {
    let invalid = |errors: ConfigErrors| Failure::new(ExitKind::Configuration, errors);
    let source = Source::read(file).map_err(invalid)?;
    let name = file.display();

    if StoreFile::from_source(&source)
        .map_err(invalid)?
        .process
        .backup
        .is_some()
    {
        return output::print(format_args!(
            "Nothing was changed, because {name} already has a [backup] table."
        ));
    }

    let is_packaged = std::path::absolute(file).is_ok_and(|path| path.starts_with(PACKAGE_DIR));
    let dir = backup_dir(is_packaged);
    let text = format!("{}\n{}", source.text.trim_end(), backup_table(dir));
    StoreFile::from_source(&source.with_text(&text)).map_err(invalid)?;
    files::replace(file, &text)
        .map_err(|error| Failure::other(format!("cannot write to {name}: {error}")))?;

    output::print(format_args!(
        "Added [backup] to {name}: hourly backups in {}.",
        source.resolve(dir).display()
    ))?;

    if !is_packaged || services::require_systemd().is_err() {
        return output::print("If the node is running, send it SIGHUP.");
    }
    if !services::reload_store() {
        return Err(Failure::other(
            "the store node was not reloaded; check `journalctl -u leasehold-store`, then run `systemctl reload leasehold-store`",
        ));
    }
    Ok(())
}
