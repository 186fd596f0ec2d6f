//! The rules of docs/design/safety.md at the machine's boundary: commands in, outcomes, events and rows out.

mod adoption;
mod allowances;
mod belonging;
mod changes;
mod configuration;
mod conflicts;
mod ending;
mod forgetting;
mod formats;
mod handover;
mod heirs;
mod hosts;
mod imported;

mod lab;
mod leases;
mod names;
mod quarantine;
mod reconfigure;
mod registrations;
mod removing;
mod replicas;
mod reshaping;
mod reshaping_property;
mod restore;
mod reviving;
mod scarcity;
mod sessions;
mod spreading;
mod told_times;
mod versions;
