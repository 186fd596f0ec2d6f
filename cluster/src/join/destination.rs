//! The files that a join writes.
//!
//! New keys stay in a staging directory until all files are in place. The store accepts a used token again for the
//! same key, so an interrupted join can be repeated.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use leasehold_client::LOCAL_ADMIN_MARKER;
use leasehold_common::exit::Failure;
use leasehold_proto::v1;
use leasehold_proto_grpc::files;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::signer::{SIGNER_FILE, new_key, signing_request};
use leasehold_proto_grpc::text;
use leasehold_proto_grpc::tls::{Material, TlsError, TlsFiles, key_hash};
use leasehold_proto_grpc::token::Token;
use rcgen::KeyPair;

use crate::setup::node_files::{create_private_dir, write_error};

/// Identifies the token that the certificate beside it came from.
const TOKEN_ID_FILE: &str = "token.id";

pub(super) struct Destination<'t> {
    pub(super) dir: PathBuf,
    pub(super) token: &'t Token,
    staging: PathBuf,
    /// Whether an earlier run left keys, for which the token may have been used.
    is_resumed: bool,
    /// A store node and a frontend share the viewer profile.
    _lock: File,
}

impl<'t> Destination<'t> {
    pub(super) fn open(dir: PathBuf, token: &'t Token) -> Result<Self, Failure> {
        let lock = fs::create_dir_all(&dir).and_then(|()| File::open(&dir));
        let lock = lock
            .and_then(|file| file.lock().map(|()| file))
            .map_err(|e| write_error(&dir, &e))?;
        let staging = dir.join(format!(".join-{}", token.role));
        Ok(Self {
            is_resumed: staging.exists(),
            staging,
            dir,
            token,
            _lock: lock,
        })
    }

    /// The node file or profile.
    pub(super) fn file(&self, role: Role) -> PathBuf {
        self.dir.join(format!("{role}.toml"))
    }

    fn credential(&self, role: Role, name: &str) -> PathBuf {
        self.dir.join(role.as_str()).join(name)
    }

    pub(super) fn material(&self, role: Role) -> Result<Material, TlsError> {
        let [ca, cert, key] =
            ["ca.pem", "cert.pem", "key.pem"].map(|name| self.credential(role, name));
        Material::load(&TlsFiles {
            ca,
            cert,
            key,
            crl: None,
        })
    }

    /// Whether an earlier run with this token has written all files.
    pub(super) fn is_complete(&self) -> bool {
        let id = fs::read_to_string(self.credential(self.token.role, TOKEN_ID_FILE));
        id.is_ok_and(|id| id == self.token.id()) && self.file(self.token.role).exists()
    }

    /// Existing credentials are replaced only by a token for their name and CA. Any admin token of that CA replaces the
    /// local administrator.
    pub(super) fn check_replaceable(&self) -> Result<(), Failure> {
        let Token {
            role,
            name,
            ca_hash,
            ..
        } = self.token;
        let file = self.file(*role);
        let in_the_way = |path: &Path, remedy: &str| {
            Err(Failure::other(format!(
                "{} already exists and will not be overwritten; {remedy}",
                path.display()
            )))
        };
        let move_away = "move it away, or choose another directory with --dir";

        // Without the file, only a key can be in the way, and an interrupted join may have written
        // that.
        if file.symlink_metadata().is_err() {
            let key = self.credential(*role, "key.pem");
            return if key.exists() && !self.is_resumed {
                in_the_way(&key, move_away)
            } else {
                Ok(())
            };
        }

        let text = text::read_lossy(&file).map_err(|error| write_error(&file, &error))?;
        match self.material(*role) {
            _ if !text.contains(&format!("{role}/cert.pem")) => in_the_way(&file, move_away),
            Ok(old) if old.cas().iter().all(|ca| key_hash(ca) != Some(*ca_hash)) => in_the_way(
                &self.credential(*role, "cert.pem"),
                "it is from another CA than the token. Delete it if this cluster's CA was replaced",
            ),
            _ if self.credential(*role, LOCAL_ADMIN_MARKER).exists() => Ok(()),
            Ok(old) if name.as_deref() != Some(old.identity().name()) => {
                let create = format!(
                    "leasehold token create --role {role} --name {}",
                    old.identity().name()
                );
                in_the_way(
                    &file,
                    &format!("to replace only its certificate, use a token from `{create}`"),
                )
            }
            Err(_) if name.is_none() => in_the_way(&file, move_away),
            _ => Ok(()),
        }
    }

    /// Whether this machine lacks a viewer profile, or has one that this join revokes.
    pub(super) fn needs_viewer(&self) -> bool {
        let Token { role, name, .. } = self.token;
        let owner = self
            .material(Role::Viewer)
            .ok()
            .and_then(|viewer| viewer.identity().node());
        let is_own =
            owner.is_some_and(|node| node.role() == *role && Some(node.name()) == name.as_deref());
        let is_absent =
            !self.file(Role::Viewer).exists() && !self.credential(Role::Viewer, "key.pem").exists();
        role.is_node() && (is_absent || is_own || self.staged_key(Role::Viewer).exists())
    }

    fn staged_key(&self, role: Role) -> PathBuf {
        self.staging.join(format!("{role}.key"))
    }

    /// Returns the staged key in PEM, creating it if necessary.
    fn key(&self, role: Role) -> Result<String, Failure> {
        let path = self.staged_key(role);
        if !path.exists() {
            create_private_dir(&self.staging)?;
            files::sync_parent(&self.staging).map_err(|error| write_error(&self.dir, &error))?;
            write(&path, &new_key().map_err(Failure::other)?.serialize_pem())?;
        }
        fs::read_to_string(&path).map_err(|error| write_error(&path, &error))
    }

    pub(super) fn signing_request(&self, role: Role) -> Result<Vec<u8>, Failure> {
        KeyPair::from_pem(&self.key(role)?)
            .and_then(|key| signing_request(&key))
            .map_err(Failure::other)
    }

    /// Writes the credentials of the token's role or of its viewer, and `text` unless that file exists.
    pub(super) fn install(
        &self,
        role: Role,
        joined: &v1::Joined,
        text: &str,
    ) -> Result<(), Failure> {
        let v1::ClusterFiles { ca, crl, .. } = joined.cluster_files.clone().unwrap_or_default();
        let key = self.key(role)?;
        let id = self.token.id();

        let mut contents = vec![("ca.pem", &ca), ("crl.pem", &crl), ("key.pem", &key)];
        if role == self.token.role {
            contents.extend([
                ("cert.pem", &joined.certificate),
                (SIGNER_FILE, &joined.signer),
                (TOKEN_ID_FILE, &id),
            ]);
        } else {
            contents.push(("cert.pem", &joined.viewer_certificate));
        }

        create_private_dir(&self.dir.join(role.as_str()))?;
        for (name, content) in contents {
            if !content.is_empty() {
                write(&self.credential(role, name), content)?;
            }
        }

        let marker = self.credential(role, LOCAL_ADMIN_MARKER);
        if marker.exists() {
            fs::remove_file(&marker).map_err(|error| write_error(&marker, &error))?;
        }

        if self.file(role).exists() {
            Ok(())
        } else {
            write(&self.file(role), text)
        }
    }

    /// Cleans up after a refusal.
    pub(super) fn discard_unused_keys(&self) {
        if !self.is_resumed {
            self.remove_staging();
        }
    }

    pub(super) fn remove_staging(&self) {
        // A leftover is private, and the next run removes it.
        let _ = fs::remove_dir_all(&self.staging);
    }
}

pub(super) fn write(path: &Path, text: &str) -> Result<(), Failure> {
    files::replace(path, text).map_err(|error| write_error(path, &error))
}
