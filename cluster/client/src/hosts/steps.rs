//! The changes of a preview, as the requests that make exactly those changes.

use leasehold_proto::v1;
use leasehold_store_core::machine::HOSTS_PER_COMMAND;
use prost::Message;

use super::import::CHUNK_BYTES;

/// Changes that are made together or not at all. Each has the digest of the host that the preview saw.
#[derive(Default)]
pub(super) struct Step {
    pub(super) put: Vec<(v1::Host, Vec<u8>)>,
    pub(super) remove: Vec<(String, Vec<u8>)>,
}

impl Step {
    pub(super) fn len(&self) -> usize {
        self.put.len() + self.remove.len()
    }

    fn bytes(&self) -> usize {
        self.put.iter().map(|(host, _)| host.encoded_len()).sum()
    }

    pub(super) fn into_request(self, refuse_lease_loss: bool) -> v1::PutHostsRequest {
        let (hosts, of_hosts): (Vec<_>, Vec<_>) = self.put.into_iter().unzip();
        let (remove, of_removals): (Vec<_>, Vec<_>) = self.remove.into_iter().unzip();
        v1::PutHostsRequest {
            hosts,
            remove,
            expected_digests: [of_hosts, of_removals].concat(),
            replace: true,
            atomic: true,
            refuse_lease_loss,
            ..Default::default()
        }
    }
}

/// Adds a step to the last one if they fit in one request, so that a small import is never left half done.
pub(super) fn append(steps: &mut Vec<Step>, step: Step) {
    match steps.last_mut() {
        _ if step.len() == 0 => {}
        Some(last)
            if last.len() + step.len() <= HOSTS_PER_COMMAND
                && last.bytes() + step.bytes() <= CHUNK_BYTES =>
        {
            last.put.extend(step.put);
            last.remove.extend(step.remove);
        }
        _ => steps.push(step),
    }
}
