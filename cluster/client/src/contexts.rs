//! The user's contexts on disk. `contexts/NAME.toml` is a profile or a symlink to one, and `current-context` holds
//! the selected name.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use leasehold_common::bytes::hex;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_config::PACKAGE_DIR;
use leasehold_config::parser::Source;
use leasehold_proto_grpc::identity::check_name;

use crate::local_admin::LOCAL_ADMIN_MARKER;

/// Selects a context for one shell.
pub const CONTEXT_ENV: &str = "LEASEHOLD_CONTEXT";

/// The configuration directory, which need not exist.
#[derive(Debug)]
pub struct Contexts(PathBuf);

impl Contexts {
    /// `$XDG_CONFIG_HOME/leasehold`, or `~/.config/leasehold`.
    pub fn for_user() -> Result<Self, Failure> {
        let xdg = std::env::var_os("XDG_CONFIG_HOME")
            .map(PathBuf::from)
            .filter(|path| path.is_absolute());
        let dir = xdg.or_else(|| Some(std::env::home_dir()?.join(".config")));

        let no_home = || {
            Failure::other("cannot locate the directory for contexts; set HOME or XDG_CONFIG_HOME")
        };
        Ok(Self(dir.ok_or_else(no_home)?.join("leasehold")))
    }

    /// The context selected by the environment, or else by `context use`.
    pub fn selected() -> Result<Option<String>, Failure> {
        match std::env::var_os(CONTEXT_ENV).filter(|name| !name.is_empty()) {
            Some(name) => Ok(Some(name.to_string_lossy().into_owned())),
            None => Self::for_user().map_or(Ok(None), |contexts| contexts.current()),
        }
    }

    /// All context names, sorted.
    pub fn names(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.0.join("contexts"))
            .into_iter()
            .flatten()
            .flatten();
        let names = files
            .filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".toml")?.to_owned()));
        let mut names: Vec<String> = names.filter(|name| self.file(name).is_ok()).collect();
        names.sort();
        names
    }

    /// The path of a context's profile. Follows one symlink, since paths in a profile are relative to its own
    /// directory.
    pub fn profile(&self, name: &str) -> Result<PathBuf, Failure> {
        let file = self.file(name)?;
        if file.symlink_metadata().is_err() {
            let others = match self.names().join(", ") {
                names if names.is_empty() => {
                    format!("add it with `leasehold context add {name} -c PROFILE`")
                }
                names => format!("available contexts: {names}"),
            };
            let message = format!(
                "there is no context `{name}` in {}; {others}",
                self.0.display()
            );
            return Err(Failure::usage(message));
        }

        Ok(file
            .read_link()
            .map(|target| file.with_file_name("").join(target))
            .unwrap_or(file))
    }

    /// The context that `context use` chose.
    pub fn current(&self) -> Result<Option<String>, Failure> {
        let file = self.current_file();
        // A service may have no access to its `HOME`.
        if !file.exists() {
            return Ok(None);
        }

        let source =
            Source::read(&file).map_err(|errors| Failure::new(ExitKind::Configuration, errors))?;
        let name = source.text.trim();
        Ok((!name.is_empty()).then(|| name.to_owned()))
    }

    /// Replaces the file atomically, so that a concurrent command sees either the old or the new context.
    pub fn set_current(&self, name: Option<&str>) -> Result<(), Failure> {
        let file = self.current_file();
        let write = || -> io::Result<()> {
            std::fs::create_dir_all(&self.0)?;
            let mut temp = tempfile::NamedTempFile::new_in(&self.0)?;
            writeln!(temp, "{}", name.unwrap_or_default())?;
            temp.persist(&file)?;
            Ok(())
        };
        write().map_err(io_error("write", &file))
    }

    /// Adds a context. `make` creates its file, and must fail if that exists.
    pub fn add(
        &self,
        name: &str,
        make: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let file = self.file(name)?;
        std::fs::create_dir_all(self.0.join("contexts")).map_err(io_error("write", &file))?;
        make(&file).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => Failure::usage(format!(
                "context `{name}` already exists; remove it first or choose another name"
            )),
            _ => io_error("write", &file)(error),
        })
    }

    /// The directory for the profiles that `leasehold join` obtains from the cluster with this CA.
    pub fn profile_dir(&self, fingerprint: &[u8; 32]) -> PathBuf {
        self.0.join(format!("profiles/{}", hex(&fingerprint[..4])))
    }

    /// Returns the context that links to `profile`, adding it if necessary. A new context is selected only if the
    /// user's commands use no profile yet, or only the one that `join` wrote for a store machine.
    pub fn adopt(&self, cluster: &str, profile: &Path) -> Result<String, Failure> {
        let names = self.names();
        if let Some(name) = names
            .iter()
            .find(|name| self.profile(name).is_ok_and(|file| file == profile))
        {
            return Ok(name.clone());
        }

        let numbered = (2..=names.len() + 1).map(|number| format!("{cluster}-{number}"));
        let name = std::iter::once(cluster.to_owned())
            .chain(numbered)
            .find(|name| !names.contains(name))
            .unwrap_or_default();
        self.add(&name, |file| std::os::unix::fs::symlink(profile, file))?;

        let admin = Path::new(PACKAGE_DIR).join("admin");
        let has_profile =
            admin.join("key.pem").exists() && !admin.join(LOCAL_ADMIN_MARKER).exists();
        if self.current()?.is_none() && !has_profile {
            self.set_current(Some(&name))?;
        }
        Ok(name)
    }

    /// Removes a context, keeping any profile that it links to.
    pub fn remove(&self, name: &str) -> Result<(), Failure> {
        self.profile(name)?;
        let file = self.file(name)?;
        std::fs::remove_file(&file).map_err(io_error("remove", &file))
    }

    fn file(&self, name: &str) -> Result<PathBuf, Failure> {
        check_name("context name", name).map_err(Failure::usage)?;
        Ok(self.0.join("contexts").join(format!("{name}.toml")))
    }

    fn current_file(&self) -> PathBuf {
        self.0.join("current-context")
    }
}

fn io_error(verb: &'static str, file: &Path) -> impl Fn(io::Error) -> Failure + use<> {
    let file = file.display().to_string();
    move |error| Failure::other(format!("cannot {verb} {file}: {error}"))
}
