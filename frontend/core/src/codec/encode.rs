//! Message encoding (RFC 9915 §8, §9, §21).
//!
//! Options are appended in call order to a reusable buffer, and each length is filled in when its option is closed. A
//! write that exceeds the caller's limit fails.
//!
//! dhcproto 0.15 sorts options, writes wrong lengths for User Class and Vendor Class, and cannot put a Reply in a
//! Relay-reply.

use smallvec::SmallVec;

use super::ia::{ADDRESS_LEN_BITS, IaKind, LeaseTimes, Timers, ia_option_code, prefix_mask};
use super::message::TransactionId;
use super::relay::RelayHeader;
use super::wire::{RELAY_LEVELS_MAX, opt};

/// Option code and length, in bytes.
const OPTION_HEADER_LEN: usize = 4;
/// Maximum nesting depth: one Relay Message per relay level, an IA, a lease, a container inside it, and some
/// headroom.
const OPEN_OPTIONS_MAX: usize = RELAY_LEVELS_MAX + 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    #[error("message exceeds {limit_bytes} bytes; send fewer options")]
    MessageTooLong { limit_bytes: usize },
    #[error("option {code} is too long ({len_bytes} bytes, maximum 65535); shorten its value")]
    OptionTooLong { code: u16, len_bytes: usize },
    #[error("prefix length {len_bits} exceeds 128")]
    BadPrefixLength { len_bits: u8 },
    #[error("cannot close an option: none is open")]
    NoOpenOption,
    /// [`Writer::finish`] was called inside an option.
    #[error("{open} options were opened but not closed")]
    OpenOption { open: usize },
    #[error("options are nested more than {OPEN_OPTIONS_MAX} levels deep")]
    NestedTooDeep,
}

/// Writes one message into a borrowed buffer.
///
/// The buffer never exceeds the limit. After an error its contents are incomplete and must not be sent.
#[derive(Debug)]
pub struct Writer<'b> {
    out: &'b mut Vec<u8>,
    limit_bytes: usize,
    /// The data offset of each open option, outermost first.
    open: SmallVec<usize, 8>,
}

impl<'b> Writer<'b> {
    /// Clears `out`, keeping its capacity, and starts a message.
    ///
    /// `limit_bytes` applies to the whole message, including relay levels (SV-113).
    pub fn new(out: &'b mut Vec<u8>, limit_bytes: usize) -> Self {
        out.clear();
        Self {
            out,
            limit_bytes,
            open: SmallVec::new(),
        }
    }

    /// Returns the encoded message. Fails if an option is still open.
    pub fn finish(self) -> Result<&'b [u8], EncodeError> {
        if self.open.is_empty() {
            Ok(self.out)
        } else {
            Err(EncodeError::OpenOption {
                open: self.open.len(),
            })
        }
    }

    /// Bytes written so far.
    pub fn len(&self) -> usize {
        self.out.len()
    }

    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    fn remaining_bytes(&self) -> usize {
        self.limit_bytes.saturating_sub(self.out.len())
    }

    /// Appends raw bytes, such as an inner message or the data of an open option.
    pub fn raw(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        if bytes.len() > self.remaining_bytes() {
            return Err(EncodeError::MessageTooLong {
                limit_bytes: self.limit_bytes,
            });
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    /// Writes a client or server message header. `kind` is one of [`super::wire::msg`].
    pub fn message(&mut self, kind: u8, transaction_id: TransactionId) -> Result<(), EncodeError> {
        let [x0, x1, x2] = transaction_id.0;
        self.raw(&[kind, x0, x1, x2])
    }

    /// Writes a Relay-forward or Relay-reply header. `kind` is one of [`super::wire::msg`].
    pub fn relay_header(&mut self, kind: u8, header: &RelayHeader) -> Result<(), EncodeError> {
        self.raw(&[kind, header.hop_count])?;
        self.raw(&header.link_address.octets())?;
        self.raw(&header.peer_address.octets())
    }

    /// Opens an option. Everything written until the matching [`Writer::end_option`] becomes its data.
    pub fn begin_option(&mut self, code: u16) -> Result<(), EncodeError> {
        if self.open.len() == OPEN_OPTIONS_MAX {
            return Err(EncodeError::NestedTooDeep);
        }

        // The length is a placeholder until `end_option` fills it in.
        let [code_hi, code_lo] = code.to_be_bytes();
        self.raw(&[code_hi, code_lo, 0, 0])?;
        self.open.push(self.out.len());
        Ok(())
    }

    /// Closes the innermost option and fills in its length. Fails if none is open or it exceeds 65,535 bytes.
    pub fn end_option(&mut self) -> Result<(), EncodeError> {
        let data_start = self.open.pop().ok_or(EncodeError::NoOpenOption)?;
        let len_bytes = self.out.len() - data_start;

        let header = &mut self.out[data_start - OPTION_HEADER_LEN..data_start];
        let code = u16::from_be_bytes([header[0], header[1]]);
        let len =
            u16::try_from(len_bytes).map_err(|_| EncodeError::OptionTooLong { code, len_bytes })?;
        header[2..].copy_from_slice(&len.to_be_bytes());
        Ok(())
    }

    /// Writes a complete option.
    pub fn option(&mut self, code: u16, data: &[u8]) -> Result<(), EncodeError> {
        let len_bytes = data.len();
        let len =
            u16::try_from(len_bytes).map_err(|_| EncodeError::OptionTooLong { code, len_bytes })?;
        if OPTION_HEADER_LEN + len_bytes > self.remaining_bytes() {
            return Err(EncodeError::MessageTooLong {
                limit_bytes: self.limit_bytes,
            });
        }

        self.out
            .extend_from_slice([code, len].map(u16::to_be_bytes).as_flattened());
        self.out.extend_from_slice(data);
        Ok(())
    }

    pub fn option_u8(&mut self, code: u16, value: u8) -> Result<(), EncodeError> {
        self.option(code, &[value])
    }

    pub fn option_u16(&mut self, code: u16, value: u16) -> Result<(), EncodeError> {
        self.option(code, &value.to_be_bytes())
    }

    /// Writes a list of option codes, as in Option Request or Echo Request.
    pub fn code_list(&mut self, code: u16, codes: &[u16]) -> Result<(), EncodeError> {
        self.begin_option(code)?;
        for listed in codes {
            self.raw(&listed.to_be_bytes())?;
        }
        self.end_option()
    }

    /// Writes a Status Code option. `code` is one of [`super::wire::status`]; `text` is human-readable and may be
    /// empty.
    pub fn status_code(&mut self, code: u16, text: &str) -> Result<(), EncodeError> {
        self.begin_option(opt::STATUS_CODE)?;
        self.raw(&code.to_be_bytes())?;
        self.raw(text.as_bytes())?;
        self.end_option()
    }

    /// Opens an IA. Write its leases and status, then call [`Writer::end_option`].
    pub fn begin_ia(&mut self, kind: IaKind, iaid: u32, timers: Timers) -> Result<(), EncodeError> {
        self.begin_option(ia_option_code(kind))?;
        self.raw(
            [iaid, timers.t1_secs, timers.t2_secs]
                .map(u32::to_be_bytes)
                .as_flattened(),
        )
    }

    /// Opens an IA Address. Write its options, then call [`Writer::end_option`].
    pub fn begin_ia_address(
        &mut self,
        address: u128,
        times: LeaseTimes,
    ) -> Result<(), EncodeError> {
        self.begin_option(opt::IA_ADDR)?;
        self.raw(&address.to_be_bytes())?;
        self.raw(
            [times.preferred_secs, times.valid_secs]
                .map(u32::to_be_bytes)
                .as_flattened(),
        )
    }

    /// Opens an IA Prefix, clearing its host bits (PD-02). Write its options, then call [`Writer::end_option`].
    ///
    /// Fails if `len_bits` exceeds 128.
    pub(crate) fn begin_ia_prefix(
        &mut self,
        prefix: u128,
        len_bits: u8,
        times: LeaseTimes,
    ) -> Result<(), EncodeError> {
        if len_bits > ADDRESS_LEN_BITS {
            return Err(EncodeError::BadPrefixLength { len_bits });
        }

        self.begin_option(opt::IA_PREFIX)?;
        self.raw(
            [times.preferred_secs, times.valid_secs]
                .map(u32::to_be_bytes)
                .as_flattened(),
        )?;
        self.raw(&[len_bits])?;
        self.raw(&(prefix & prefix_mask(len_bits)).to_be_bytes())
    }

    /// Writes an IA Address without options.
    pub fn ia_address(&mut self, address: u128, times: LeaseTimes) -> Result<(), EncodeError> {
        self.begin_ia_address(address, times)?;
        self.end_option()
    }

    /// Writes an IA Prefix without options, clearing its host bits (PD-02). Fails if `len_bits` exceeds 128.
    pub fn ia_prefix(
        &mut self,
        prefix: u128,
        len_bits: u8,
        times: LeaseTimes,
    ) -> Result<(), EncodeError> {
        self.begin_ia_prefix(prefix, len_bits, times)?;
        self.end_option()
    }
}
