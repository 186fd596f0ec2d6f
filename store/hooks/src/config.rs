//! The settings of hooks and lookups, which come only from the node's own file.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use hyper::Uri;
use serde::{Deserialize, Serialize};

use crate::event::EventType;
use crate::radius::RadiusConfig;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookConfig {
    pub name: String,
    pub events: Vec<EventType>,
    /// Empty for all links.
    pub links: Vec<String>,
    /// Empty for all pools and fixed leases.
    pub pools: Vec<String>,
    /// The time limit for one attempt. With RADIUS, it applies to each server.
    pub timeout: Duration,
    /// The maximum number of simultaneous attempts.
    pub concurrency: usize,
    /// The size above which the oldest pending events are dropped.
    pub queue_bytes: u64,
    pub target: Target,
}

impl HookConfig {
    /// Whether this is a script written for Kea.
    #[must_use]
    pub fn is_kea(&self) -> bool {
        matches!(&self.target, Target::Program(program) if program.kea)
    }

    /// Whether the leases of one Reply are delivered together.
    #[must_use]
    pub fn groups_events(&self) -> bool {
        matches!(&self.target, Target::Program(program) if program.kea && !program.one_lease_per_call)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Webhook(WebhookConfig),
    Program(ProgramConfig),
    /// RADIUS accounting.
    Radius(RadiusConfig),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LookupConfig {
    pub name: String,
    /// The time limit for one request. With RADIUS, it applies to each server.
    pub timeout: Duration,
    /// The maximum number of simultaneous requests.
    pub concurrency: usize,
    /// The interval at which each stored answer is requested again, if at all.
    pub refresh: Option<Duration>,
    pub answers_max: usize,
    pub target: LookupTarget,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LookupTarget {
    Http(WebhookConfig),
    Radius(RadiusConfig),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookConfig {
    pub url: Url,
    pub secret_file: PathBuf,
    /// Replaces the system's trusted CAs.
    pub ca: Option<PathBuf>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramConfig {
    pub path: PathBuf,
    pub args: Vec<String>,
    pub read: Vec<PathBuf>,
    pub write: Vec<PathBuf>,
    /// Calls the program as Kea's `run_script` hook does.
    pub kea: bool,
    /// With `kea`, reports each lease as if it had its own Reply.
    pub one_lease_per_call: bool,
    /// The node's keys and data. The program does not run if an allowed path overlaps one of these.
    pub protected: Vec<PathBuf>,
}

/// An HTTP or HTTPS URL. Many services put a secret in the path, so errors and `Debug` never show it.
#[derive(Clone, PartialEq, Eq)]
pub struct Url(pub(crate) Uri);

impl Url {
    #[must_use]
    pub fn is_https(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }

    /// The URL with only `/` after its host and port, which are no secret.
    #[must_use]
    pub fn origin(&self) -> String {
        let scheme = self.0.scheme_str().unwrap_or_default();
        let authority = self.0.authority().map_or("", |it| it.as_str());
        format!("{scheme}://{authority}/")
    }

    #[must_use]
    pub fn expose(&self) -> String {
        self.0.to_string()
    }
}

impl FromStr for Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            |why: &str| format!("{why}; write a URL such as \"https://[2001:db8::1]:8443/leases\"");

        let uri = Uri::from_str(text).map_err(|error| invalid(&error.to_string()))?;
        let (Some("http" | "https"), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(invalid("must start with https:// or http://"));
        };
        if authority.as_str().contains('@') {
            return Err(
                "must not contain a user name or password; let the receiver verify the signature"
                    .to_owned(),
            );
        }

        // `Uri` treats an invalid port as absent.
        let has_port = authority.as_str() != authority.host();
        if authority.host().is_empty()
            || has_port && authority.port_u16().is_none_or(|port| port == 0)
        {
            return Err(invalid("invalid host or port"));
        }
        Ok(Self(uri))
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Url(..)")
    }
}
