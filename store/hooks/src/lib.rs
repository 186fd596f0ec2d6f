//! Delivery of lease events to webhooks and programs.
