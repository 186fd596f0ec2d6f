//! `leasehold init`: generates a site's certificates, node files and initial network file.

mod arguments;
mod files;
mod network;
mod prompts;
mod site;
mod start;

#[cfg(test)]
mod tests;

use std::fs;
use std::path::Path;

use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_config::PACKAGE_DIR;

use crate::setup::node_files::write_error;
use crate::setup::services::require_systemd;
pub(crate) use arguments::InitCommand;
use site::Site;

/// Runs `leasehold init`.
///
/// # Errors
///
/// Fails rather than overwrite a file. Invalid settings leave no files behind.
pub(crate) fn run(mut command: InitCommand) -> Result<(), Failure> {
    let dir = command.dir.clone().unwrap_or_else(|| PACKAGE_DIR.into());
    if command.if_missing && has_site(&dir) {
        if command.start {
            start::start_existing(&dir)?;
        }
        return output::print(format_args!(
            "Nothing was changed in {}, because it already has a site. To change settings, edit its files. To apply \
             the network file, run `leasehold network apply FILE`.",
            dir.display()
        ));
    }

    ensure_unused(&dir, &command)?;
    if command.prefix.is_none()
        && command.network.is_none()
        && let Some(mut terminal) = output::terminal()
    {
        prompts::prompt(&mut command, &mut terminal, &mut std::io::stdin().lock())?;
    }

    let site = Site::from_command(&command).map_err(Failure::usage)?;
    if command.start {
        require_systemd()?;
    }

    write(&site, &dir)?;
    output::print(site.summary(&dir))?;
    if command.start {
        start::start(&site, &dir)
    } else {
        output::print(site.next_steps(&dir))
    }
}

/// Any one of the three is enough, because the CA or the other machines' files may have been moved away.
fn has_site(dir: &Path) -> bool {
    let has = |name| dir.join(name).exists();
    has("admin.toml") && (has("store.toml") || has("authority") || has("machines"))
}

fn ensure_unused(dir: &Path, command: &InitCommand) -> Result<(), Failure> {
    match files::TOP_LEVEL
        .iter()
        .filter(|name| command.network.is_none() || **name != network::GENERATED_FILE)
        .map(|name| dir.join(name))
        .find(|path| path.symlink_metadata().is_ok())
    {
        Some(path) => Err(Failure::other(format!(
            "{} already exists and will not be overwritten; edit the existing site's files, or choose \
                 another directory with --dir",
            path.display()
        ))),
        None => Ok(()),
    }
}

/// Writes the files to a staging directory and moves them into place once validated.
fn write(site: &Site, dir: &Path) -> Result<(), Failure> {
    let failed = |error: std::io::Error| write_error(dir, &error);
    fs::create_dir_all(dir).map_err(failed)?;
    let staging = tempfile::Builder::new()
        .prefix(".init-")
        .tempdir_in(dir)
        .map_err(failed)?;

    // A single-machine site outside the package directory is a trial, and keeps its data in its own directory.
    let is_packaged =
        dir == Path::new(PACKAGE_DIR) || site.stores.iter().any(|node| node.host.is_some());
    files::write(site, staging.path(), is_packaged)?;
    sync_tree(staging.path()).map_err(failed)?;

    for name in files::TOP_LEVEL {
        let staged = staging.path().join(name);
        if staged.exists() {
            fs::rename(staged, dir.join(name)).map_err(failed)?;
        }
    }
    fs::File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(failed)
}

/// Syncs a file, or a directory with its contents, so that a power cut cannot leave a site with empty files.
fn sync_tree(path: &Path) -> std::io::Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            sync_tree(&entry?.path())?;
        }
    }
    fs::File::open(path)?.sync_all()
}
