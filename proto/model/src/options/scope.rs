//! Encoded option values, set on the network, a link, a pool, a class or a host, and their inheritance (OP-05).

use super::catalogue::{VENDOR_OPTS, enterprise_of};
use leasehold_proto::v1::{self, OptionPath};
use std::borrow::Cow;

/// One instance of an option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OptionValue {
    pub code: u16,
    /// Its data, without code and length.
    pub data: Vec<u8>,
    /// Whether it is sent even to clients that do not ask for it (SV-202).
    pub forced: bool,
}

impl OptionValue {
    /// `None` if the code is out of range.
    pub(crate) fn from_wire(raw: &v1::DhcpOption) -> Option<Self> {
        Some(Self {
            code: u16::try_from(raw.code).ok()?,
            data: raw.data.clone(),
            forced: raw.forced,
        })
    }

    /// The code and, for Vendor Class and Vendor Opts, the enterprise number (OP-02). A value overrides those of
    /// lower precedence with the same key.
    #[must_use]
    pub fn key(&self) -> (u16, u32) {
        (self.code, enterprise_of(self.code, &self.data).unwrap_or(0))
    }
}

/// The options of one scope.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// In file order.
    pub values: Vec<OptionValue>,
    /// What the scope does not inherit.
    pub unset: Vec<OptionPath>,
    pub computed: Vec<v1::ComputedOption>,
}

impl Options {
    pub const NONE: Self = Self {
        values: Vec::new(),
        unset: Vec::new(),
        computed: Vec::new(),
    };

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty() && self.unset.is_empty() && self.computed.is_empty()
    }

    /// `None` if the scope is empty.
    #[must_use]
    pub fn to_wire(&self) -> Option<v1::DhcpOptions> {
        let wire = |o: &OptionValue| v1::DhcpOption {
            code: o.code.into(),
            data: o.data.clone(),
            forced: o.forced,
        };
        (!self.is_empty()).then(|| v1::DhcpOptions {
            options: self.values.iter().map(wire).collect(),
            unset: self.unset.clone(),
            computed: self.computed.clone(),
            ..Default::default()
        })
    }

    /// Adds what this scope inherits from one of lower precedence. An overridden option stays forced. `merge` is the
    /// setting `merge_vendor_options`. Computed options are not inherited; evaluate them first.
    #[must_use]
    pub fn inherit(&self, below: &Self, merge: bool) -> Self {
        let mut values = self.values.clone();
        for inherited in &below.values {
            let key = inherited.key();
            let data = |own| {
                inherit_data(
                    key,
                    own,
                    &self.unset,
                    Some(Cow::from(&inherited.data)),
                    merge,
                )
            };

            let mut is_overridden = false;
            for (own, value) in self
                .values
                .iter()
                .zip(&mut values)
                .filter(|(own, _)| own.key() == key)
            {
                value.data = data(Some(&own.data[..])).unwrap_or_default().into_owned();
                value.forced |= inherited.forced;
                is_overridden = true;
            }

            if !is_overridden && let Some(data) = data(None) {
                values.push(OptionValue {
                    data: data.into_owned(),
                    ..*inherited
                });
            }
        }

        Self {
            values,
            unset: [&self.unset[..], &below.unset].concat(),
            computed: self.computed.clone(),
        }
    }
}

/// The data of one option in a scope that has the value `own` and the list `unset`. Allocates only if it combines or
/// removes vendor sub-options.
#[must_use]
pub fn inherit_data<'a>(
    key: (u16, u32),
    own: Option<&'a [u8]>,
    unset: &[OptionPath],
    inherited: Option<Cow<'a, [u8]>>,
    merge: bool,
) -> Option<Cow<'a, [u8]>> {
    let (option_code, enterprise) = key;
    let is_vendor_opts = option_code == VENDOR_OPTS;
    let is_unset = |sub_option| unset.iter().any(|path| path.covers(key, sub_option));

    let is_replaced = own.is_some() && !(merge && is_vendor_opts);
    let inherited = match inherited {
        Some(inherited) if !is_replaced && !is_unset(None) => inherited,
        _ => return own.map(Cow::Borrowed),
    };

    let loses_sub_option =
        || is_vendor_opts && sub_options(&inherited).any(|(code, _)| is_unset(Some(code)));
    if own.is_none() && (unset.is_empty() || !loses_sub_option()) {
        return Some(inherited);
    }

    let mut data = Vec::with_capacity(inherited.len() + own.map_or(0, <[u8]>::len));
    data.extend(enterprise.to_be_bytes());
    // Validation ensures that both lists are in code order.
    let mut remaining = sub_options(own.unwrap_or_default()).peekable();
    for (code, bytes) in sub_options(&inherited).filter(|(code, _)| !is_unset(Some(*code))) {
        while let Some((_, earlier)) = remaining.next_if(|(own, _)| *own < code) {
            data.extend(earlier);
        }
        if remaining.peek().is_none_or(|(own, _)| *own != code) {
            data.extend(bytes);
        }
    }
    for (_, bytes) in remaining {
        data.extend(bytes);
    }

    // An inherited option is dropped if only its enterprise number is left.
    (own.is_some() || data.len() > size_of::<u32>()).then_some(Cow::Owned(data))
}

/// The code and the whole encoding of each sub-option in the data of Vendor Opts.
pub(crate) fn sub_options(data: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    let mut rest = data.get(size_of::<u32>()..).unwrap_or_default();
    std::iter::from_fn(move || {
        let [a, b, c, d] = *rest.first_chunk()?;
        let bytes = rest.split_off(..4 + usize::from(u16::from_be_bytes([c, d])))?;
        Some((u16::from_be_bytes([a, b]), bytes))
    })
}

/// Converts a scope's stored options without validating them.
#[must_use]
pub fn stored_options(raw: Option<&v1::DhcpOptions>) -> Options {
    raw.map_or(Options::NONE, |raw| Options {
        values: raw
            .options
            .iter()
            .filter_map(OptionValue::from_wire)
            .collect(),
        unset: raw.unset.clone(),
        computed: raw.computed.clone(),
    })
}
