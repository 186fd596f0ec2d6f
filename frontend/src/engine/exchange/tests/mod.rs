//! Conformance tests of the engine, named after requirements. They send octets and read octets.
//!
//! Each test drives an [`Engine`](crate::engine::Engine) through [`Lab`]: a scripted store says what is configured,
//! granted and committed; messages are built option by option; answers are read by the codec's own reader.

mod access;
mod adoption;
mod affinity;
mod allocations;
mod answering;
mod as_advertised;
mod catching_up;
mod classes;
mod commit_wait;
mod confirm_information;
mod corners;
mod expressions;
mod fixed;
mod fixed_among_servers;
mod forgetful;
mod gathering;
mod heirs;
mod hostile;
mod hostile_relays;
mod inquiry;
mod lab;
mod legacy;
mod lifetimes;
mod links;
mod look_up;
mod message;
mod names;
mod not_yet;
mod off_link;
mod one_answer;
mod options;
mod pd;
mod pd_exclude;
mod pd_run_down;
mod pool_options;
mod properties;
mod rebind;
mod reconfigure;
mod register;
mod relays;
mod release_decline;
mod renew;
mod replies;
mod request;
mod retransmissions;
mod sec_limits;
mod second_best;
mod service;
mod solicit;
mod trace;
mod two_relationships;
mod unheard;
mod validation;

use lab::Lab;
use message::{Answered, IaView, Msg, relayed};
