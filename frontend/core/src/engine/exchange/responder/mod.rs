//! Step 3: decides who answers. `selection` chooses the logical server and the partner, and `hold_queue` keeps the
//! messages that must wait. The other modules track recent events that affect the choice.

pub(super) mod deferred;
pub(super) mod hold_queue;
pub(super) mod new_partners;
pub(super) mod offers;
pub(super) mod recent;
pub(super) mod selection;
