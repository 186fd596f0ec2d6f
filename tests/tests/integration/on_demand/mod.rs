//! Long runs and measurements that CI leaves out. Each has its own make target.

mod latency;
mod migration_databases;
mod nemesis;
