//! The text of a cluster's node files and admin profiles.

use std::net::SocketAddrV6;

use leasehold_proto_grpc::identity::Role;

/// How the processes of a cluster connect to each other.
#[derive(Debug, Clone, Copy)]
pub enum Security {
    /// Mutual TLS. `dir` holds the certificates, and is relative to the node files.
    Tls {
        dir: &'static str,
        has_crl: bool,
    },
    InsecureLoopback,
}

/// What the files of one cluster have in common. Callers may append further tables to each text.
#[derive(Debug, Clone)]
pub struct NodeFiles {
    pub cluster: &'static str,
    /// The name and address of each store node that the files list.
    pub stores: Vec<(String, SocketAddrV6)>,
    pub security: Security,
}

impl NodeFiles {
    /// A store node's file. `keys` are further lines of `[store]`.
    #[must_use]
    pub fn store(&self, name: &str, listen: SocketAddrV6, keys: &str) -> String {
        let mut text = format!(
            "[store]\nname = \"{name}\"\ncluster = \"{}\"\ndata = \"{name}.data\"\nlisten = \"{listen}\"\n{keys}",
            self.cluster
        );
        for (node, address) in &self.stores {
            text += &format!("\n[[store.node]]\nname = \"{node}\"\naddress = \"{address}\"\n");
        }
        self.with_security(&text, Role::Store, name)
    }

    /// A frontend's file. `keys` are further lines of `[frontend]`.
    #[must_use]
    pub fn frontend(&self, name: &str, listen: Option<SocketAddrV6>, keys: &str) -> String {
        let mut text = format!(
            "[frontend]\nname = \"{name}\"\ncluster = \"{}\"\n",
            self.cluster
        );
        if let Some(listen) = listen {
            text += &format!(
                "listen_address = \"{}\"\nlisten_port = {}\n",
                listen.ip(),
                listen.port()
            );
        }

        // Clusters on one machine would otherwise share the default lock file.
        text += &format!(
            "store = [{}]\nlock_file = \"{name}.lock\"\n{keys}",
            self.store_list()
        );
        self.with_security(&text, Role::Frontend, name)
    }

    /// The profile of the administrator with this name.
    #[must_use]
    pub fn profile(&self, name: &str) -> String {
        self.with_security(
            &format!("[admin]\nstore = [{}]\n", self.store_list()),
            Role::Admin,
            name,
        )
    }

    fn store_list(&self) -> String {
        let addresses: Vec<String> = self
            .stores
            .iter()
            .map(|(_, a)| format!("\"{a}\""))
            .collect();
        addresses.join(", ")
    }

    fn with_security(&self, tables: &str, role: Role, name: &str) -> String {
        match self.security {
            Security::Tls { dir, has_crl } => {
                let stem = format!("{dir}/{role}-{name}");
                let crl = if has_crl {
                    format!("crl = \"{dir}/crl.pem\"\n")
                } else {
                    String::new()
                };
                format!(
                    "{tables}\n[tls]\nca = \"{dir}/ca.pem\"\ncert = \"{stem}.pem\"\nkey = \"{stem}.key\"\n{crl}"
                )
            }
            Security::InsecureLoopback => format!("insecure_loopback = true\n{tables}"),
        }
    }
}
