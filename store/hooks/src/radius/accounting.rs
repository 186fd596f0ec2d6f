//! Accounting-Requests (RFC 2866 and 2869).

use leasehold_proto::v1::{self, ChangeKind};

use super::client::Client;
use super::config::RadiusConfig;
use super::packet::{ACCOUNTING_REQUEST, Attributes, USER_PASSWORD};
use super::request::{
    CHAP_PASSWORD, CLASS, DELEGATED_IPV6_PREFIX, FRAMED_IPV6_ADDRESS, REPLY_MESSAGE, STATE,
    add_nas, describe_client,
};
use crate::error::Failure;
use crate::event::Accounting;

const ACCT_STATUS_TYPE: u8 = 40;
const ACCT_DELAY_TIME: u8 = 41;
const ACCT_SESSION_ID: u8 = 44;
const ACCT_SESSION_TIME: u8 = 46;
const ACCT_TERMINATE_CAUSE: u8 = 49;
const EVENT_TIMESTAMP: u8 = 55;

/// RFC 2866 §4.1.
const FORBIDDEN: [u8; 4] = [USER_PASSWORD, CHAP_PASSWORD, REPLY_MESSAGE, STATE];

/// Values of Acct-Status-Type.
const START: u32 = 1;
const STOP: u32 = 2;
const INTERIM_UPDATE: u32 = 3;

/// Values of Acct-Terminate-Cause.
const USER_REQUEST: u32 = 1;
const TIMED_OUT: u32 = 5;
const ADMIN_RESET: u32 = 6;
const USER_ERROR: u32 = 17;

pub(crate) async fn account(client: &Client, accounting: &Accounting) -> Result<(), Failure> {
    let now_ms = u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0);
    let attributes = record(&client.config, accounting, now_ms);
    client
        .exchange(ACCOUNTING_REQUEST, &attributes)
        .await
        .map(drop)
}

pub(super) fn record(config: &RadiusConfig, accounting: &Accounting, now_ms: u64) -> Attributes {
    let session = &accounting.session;
    let user = session.user.clone().unwrap_or_else(|| v1::RadiusUser {
        name: config.user_name.of(&accounting.client),
        ..Default::default()
    });

    // A server's pool keeps a prefix only while records match the request that it accepted.
    let mut client = accounting.client.clone();
    let mut login_name = &user.name;
    if let Some(login) = &user.login {
        client.mac.clone_from(&login.mac);
        login_name = &login.name;
    }

    let mut attributes = describe_client(config, &user.name, &client);
    // The server would not recognise a session of release 0.4.0 with further attributes.
    if session.start_number != 0 {
        add_nas(&mut attributes, config, login_name);
    }

    let own = describe_session(accounting, now_ms);
    attributes.retain(|(kind, _)| {
        !FORBIDDEN.contains(kind) && own.iter().all(|(other, _)| other != kind)
    });
    attributes.extend(own);
    attributes.extend(user.class.into_iter().map(|class| (CLASS, class)));
    attributes
}

fn describe_session(accounting: &Accounting, now_ms: u64) -> Attributes {
    let Accounting {
        session,
        is_start,
        unix_ms,
        prefix,
        ..
    } = accounting;
    let cause = match accounting.change {
        ChangeKind::Ended => Some(ADMIN_RESET),
        ChangeKind::Released => Some(USER_REQUEST),
        ChangeKind::Expired => Some(TIMED_OUT),
        ChangeKind::Declined => Some(USER_ERROR),
        _ => None,
    };
    let status = match cause {
        Some(_) => STOP,
        None if *is_start => START,
        None => INTERIM_UPDATE,
    };

    let secs = |ms: u64| u32::try_from(ms / 1000).unwrap_or(u32::MAX);
    let numbers = [
        (ACCT_STATUS_TYPE, Some(status)),
        (EVENT_TIMESTAMP, Some(secs(*unix_ms))),
        (ACCT_DELAY_TIME, Some(secs(now_ms.saturating_sub(*unix_ms)))),
        (
            ACCT_SESSION_TIME,
            (!is_start).then(|| secs(unix_ms.saturating_sub(session.start_unix_ms))),
        ),
        (ACCT_TERMINATE_CAUSE, cause),
    ];
    let mut attributes = Vec::from_iter(
        numbers
            .into_iter()
            .filter_map(|(kind, number)| Some((kind, number?.to_be_bytes().to_vec()))),
    );

    let id = format!(
        "{:016x}-{}-{}",
        session.cluster_id, session.index, session.place
    );
    attributes.push((ACCT_SESSION_ID, id.into_bytes()));

    let address = prefix.bits().to_be_bytes();
    attributes.push(if prefix.is_address() {
        (FRAMED_IPV6_ADDRESS, address.to_vec())
    } else {
        (
            DELEGATED_IPV6_PREFIX,
            [&[0, prefix.len_bits()], &address[..]].concat(),
        )
    });
    attributes
}
