//! Long runs and measurements that CI leaves out. Each has its own make target.

mod latency;
mod moving_databases;
mod nemesis;
