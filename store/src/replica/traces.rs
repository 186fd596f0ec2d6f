//! Delivers frontends' trace events to operators, through one bounded queue per trace.
//!
//! A slow reader blocks nothing: excess events are dropped, and their count is sent with the next event that fits. A
//! trace ends with its stream, whether by timeout, cancellation, disconnection or loss of leadership.

use std::collections::BTreeMap;

use leasehold_proto::v1;
use leasehold_proto::v1::trace_answer::Body;
use leasehold_store_core::manager::{TraceId, TraceOutput};
use tokio::sync::mpsc;

/// Queue capacity per subscriber: a few seconds' worth of events.
pub(crate) const QUEUE_LEN: usize = 512;

#[derive(Debug)]
struct Subscriber {
    sender: mpsc::Sender<v1::TraceAnswer>,
    /// Events dropped and not yet reported.
    dropped: u64,
}

impl Subscriber {
    fn push(&mut self, body: Body) {
        let is_event = matches!(body, Body::Event(_));
        let is_sent = self.report_dropped() && self.try_send(body);
        if !is_sent {
            self.dropped += u64::from(is_event);
        }
    }

    /// Returns false if events were dropped and the queue has no room to say so.
    fn report_dropped(&mut self) -> bool {
        if self.dropped == 0 {
            return true;
        }

        let is_sent = self.try_send(Body::Dropped(v1::TraceDropped {
            by: String::new(),
            events: self.dropped,
        }));
        if is_sent {
            self.dropped = 0;
        }
        is_sent
    }

    fn try_send(&self, body: Body) -> bool {
        let answer = v1::TraceAnswer { body: Some(body) };
        self.sender.try_send(answer).is_ok()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Subscribers(BTreeMap<TraceId, Subscriber>);

impl Subscribers {
    /// Adds a subscriber and queues `first` for it.
    pub(crate) fn add(
        &mut self,
        id: TraceId,
        first: v1::TraceStarted,
    ) -> mpsc::Receiver<v1::TraceAnswer> {
        let (sender, responses) = mpsc::channel(QUEUE_LEN);
        let mut subscriber = Subscriber { sender, dropped: 0 };
        subscriber.push(Body::Started(first));
        self.0.insert(id, subscriber);
        responses
    }

    pub(crate) fn remove(&mut self, id: TraceId) {
        self.0.remove(&id);
    }

    /// Ends all streams, on loss of leadership.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Forwards a frontend's report to its subscribers.
    pub(crate) fn deliver(&mut self, traced: TraceOutput) {
        match traced {
            TraceOutput::Listening(id, frontend) => {
                self.push(id, || {
                    Body::Listening(v1::TraceListening {
                        frontend: frontend.to_string(),
                    })
                });
            }
            TraceOutput::Dropped(id, frontend, events) => {
                self.push(id, || {
                    Body::Dropped(v1::TraceDropped {
                        by: frontend.to_string(),
                        events,
                    })
                });
            }
            TraceOutput::Event(event) => {
                for id in event.traces.clone() {
                    self.push(TraceId(id), || {
                        Body::Event(v1::TraceEvent {
                            traces: vec![id],
                            ..*event.clone()
                        })
                    });
                }
            }
        }
    }

    fn push(&mut self, id: TraceId, body: impl FnOnce() -> Body) {
        if let Some(subscriber) = self.0.get_mut(&id) {
            subscriber.push(body());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::types::FrontendId;

    fn event(number: u64, traces: &[u64]) -> TraceOutput {
        TraceOutput::Event(Box::new(v1::TraceEvent {
            number,
            traces: traces.to_vec(),
            ..Default::default()
        }))
    }

    fn bodies(responses: &mut mpsc::Receiver<v1::TraceAnswer>) -> Vec<Body> {
        std::iter::from_fn(|| responses.try_recv().ok())
            .filter_map(|a| a.body)
            .collect()
    }

    #[test]
    fn subscribers_receive_only_their_own_events() {
        let mut subscribers = Subscribers::default();
        let mut one = subscribers.add(TraceId(1), v1::TraceStarted::default());
        let mut two = subscribers.add(TraceId(2), v1::TraceStarted::default());

        subscribers.deliver(TraceOutput::Listening(
            TraceId(2),
            FrontendId::new("fe-a").unwrap(),
        ));
        subscribers.deliver(event(7, &[1, 2, 3]));
        subscribers.deliver(event(8, &[1]));

        let numbers = |bodies: &[Body]| {
            let events = bodies.iter().filter_map(|b| {
                if let Body::Event(e) = b {
                    Some(e)
                } else {
                    None
                }
            });
            events
                .map(|e| (e.number, e.traces.clone()))
                .collect::<Vec<_>>()
        };
        let one = bodies(&mut one);
        let two = bodies(&mut two);
        assert!(matches!(one[0], Body::Started(_)));
        assert_eq!(
            numbers(&one),
            [(7, vec![1]), (8, vec![1])],
            "other trace IDs are not disclosed"
        );
        assert!(matches!(&two[1], Body::Listening(l) if l.frontend == "fe-a"));
        assert_eq!(numbers(&two), [(7, vec![2])]);
    }

    #[test]
    fn slow_subscriber_does_not_block_and_gets_a_drop_count() {
        let mut subscribers = Subscribers::default();
        let mut slow = subscribers.add(TraceId(1), v1::TraceStarted::default());
        for number in 0..QUEUE_LEN as u64 + 99 {
            subscribers.deliver(event(number, &[1]));
        }
        assert_eq!(
            bodies(&mut slow).len(),
            QUEUE_LEN,
            "the start message and as many events as fit"
        );
        subscribers.deliver(event(7, &[1]));
        let after = bodies(&mut slow);
        assert!(
            matches!(&after[0], Body::Dropped(d) if d.events == 100 && d.by.is_empty()),
            "{after:?}"
        );
        assert!(matches!(&after[1], Body::Event(e) if e.number == 7));
    }
}
