//! Conversions for the reconfigure secret and Reconfigure commands.

use super::{ConvertError, required};
use crate::reconfigure::{ReconfigureCommand, ReconfigureScope, ReconfigureSecret};
use crate::types::{Duid, LinkId, PoolId};
use crate::v1;
use crate::v1::reconfigure_whom::Whom;

impl From<&ReconfigureSecret> for v1::ReconfigureSecret {
    fn from(secret: &ReconfigureSecret) -> Self {
        Self { octets: secret.expose().to_vec() }
    }
}

impl TryFrom<&v1::ReconfigureSecret> for ReconfigureSecret {
    type Error = ConvertError;

    fn try_from(raw: &v1::ReconfigureSecret) -> Result<Self, ConvertError> {
        let bytes = raw.octets.as_slice().try_into();
        bytes.map(Self::new).map_err(|_| ConvertError::SecretLength("reconfigure_secret", raw.octets.len()))
    }
}

impl From<&ReconfigureScope> for v1::ReconfigureWhom {
    fn from(whom: &ReconfigureScope) -> Self {
        let whom = match whom {
            ReconfigureScope::Client(duid) => Whom::Duid(duid.as_bytes().to_vec()),
            ReconfigureScope::Link(link) => Whom::Link(link.0),
            ReconfigureScope::Pool(pool) => Whom::Pool(pool.0),
            ReconfigureScope::Everyone => Whom::Everyone(true),
        };
        Self { whom: Some(whom) }
    }
}

impl TryFrom<&v1::ReconfigureWhom> for ReconfigureScope {
    type Error = ConvertError;

    fn try_from(raw: &v1::ReconfigureWhom) -> Result<Self, ConvertError> {
        Ok(match required(raw.whom.as_ref(), "whom")? {
            Whom::Duid(duid) => Self::Client(Duid::new(duid)?),
            Whom::Link(link) => Self::Link(LinkId(*link)),
            Whom::Pool(pool) => Self::Pool(PoolId(*pool)),
            Whom::Everyone(_) => Self::Everyone,
        })
    }
}

impl From<&ReconfigureCommand> for v1::ReconfigureOrder {
    fn from(command: &ReconfigureCommand) -> Self {
        Self {
            whom: Some((&command.scope).into()),
            message: v1::ReconfigureMessage::from(command.message).into(),
            number: command.number,
            replay: command.replay,
        }
    }
}

impl TryFrom<&v1::ReconfigureOrder> for ReconfigureCommand {
    type Error = ConvertError;

    fn try_from(raw: &v1::ReconfigureOrder) -> Result<Self, ConvertError> {
        Ok(Self {
            scope: required(raw.whom.as_ref(), "whom")?.try_into()?,
            message: raw.message.try_into()?,
            number: raw.number,
            replay: raw.replay,
        })
    }
}
