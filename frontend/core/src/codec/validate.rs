//! Validation of client messages (RFC 9915 §16, §21; RFC 9686 §4.2.1).
//!
//! A message must have the options that its type requires (tests/requirements.md#messages-that-are-discarded).
//! The engine checks the Server Identifier's value and the destination address (SV-134).

use super::discard::Discard;
use super::message::{ClientMessage, MessageKind};
use super::wire::opt;
use std::net::Ipv6Addr;

/// Checks the options that the message type requires or forbids.
pub fn validate(message: &ClientMessage<'_>) -> Result<(), Discard> {
    match message.kind {
        MessageKind::Solicit | MessageKind::Confirm | MessageKind::Rebind => {
            require_client_id(message)?;
            forbid_server_id(message)
        }
        MessageKind::Request | MessageKind::Renew | MessageKind::Release | MessageKind::Decline => {
            require_client_id(message)?;
            if message.server_id.is_some() {
                Ok(())
            } else {
                Err(Discard::NoServerId)
            }
        }
        MessageKind::InformationRequest => {
            if message.ias.is_empty() {
                Ok(())
            } else {
                Err(Discard::IaInInformationRequest)
            }
        }
        MessageKind::AddrRegInform => {
            require_client_id(message)?;
            forbid_server_id(message)?;
            if message.options.first(opt::ORO).is_some() {
                return Err(Discard::OroInRegistration);
            }

            message
                .registration
                .map(|_| ())
                .ok_or(Discard::RegistrationAddress)
        }
    }
}

fn require_client_id(message: &ClientMessage<'_>) -> Result<(), Discard> {
    if message.client_id.is_some() {
        Ok(())
    } else {
        Err(Discard::NoClientId)
    }
}

fn forbid_server_id(message: &ClientMessage<'_>) -> Result<(), Discard> {
    if message.server_id.is_none() {
        Ok(())
    } else {
        Err(Discard::UnexpectedServerId)
    }
}

/// Checks that a registration was sent from the address being registered. Other messages always pass.
///
/// `sender` is the packet's source or, if relayed, the innermost peer-address.
pub fn validate_sender(message: &ClientMessage<'_>, sender: Ipv6Addr) -> Result<(), Discard> {
    match message.registration {
        Some(registration) if registration.address != sender.to_bits() => {
            Err(Discard::RegistrationSource)
        }
        _ => Ok(()),
    }
}
