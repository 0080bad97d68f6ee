//! Tests mailboxes with the capacities that the node uses, in front of an actor that never
//! responds.

use actix::{Context, ResponseFuture};
use actix_rt::System;
use futures::FutureExt;

use super::*;

struct Silent;

#[derive(Message)]
#[rtype(result = "()")]
struct Question;

impl Actor for Silent {
    type Context = Context<Self>;
}

impl Handler<Question> for Silent {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _question: Question, _context: &mut Context<Self>) -> Self::Result {
        Box::pin(std::future::pending())
    }
}

#[test]
fn full_mailbox_rejects_immediately() {
    System::new().block_on(async {
        for capacity in [1, 16, 1_024] {
            let mailbox = Mailbox::new(Silent.start(), capacity);
            assert!(mailbox.is_idle() && mailbox.is_open());
            let mut pending: Vec<_> = (0..capacity)
                .map(|_| Box::pin(mailbox.ask(Question)))
                .collect();
            for question in &mut pending {
                assert_eq!(question.now_or_never(), None);
            }
            let refused = mailbox.ask(Question).now_or_never();
            assert_eq!(refused, Some(Err(Undelivered::Full)));
            // A cancelled request frees its slot.
            pending.pop();
            assert_eq!(mailbox.ask(Question).now_or_never(), None);
        }
    });
}
