//! `Mailbox` wraps an actor's address with a bound that rejects messages immediately when it is
//! reached.
//!
//! actix's own bound makes senders wait, but it is better to tell a client to retry.

use std::sync::Arc;

use actix::dev::{MessageResponse, ToEnvelope};
use actix::{Actor, Addr, Handler, Message};
use tokio::sync::Semaphore;

#[cfg(test)]
mod tests;

/// A bounded address of an actor. Clones share the bound.
#[derive(Debug)]
pub struct Mailbox<A: Actor> {
    address: Addr<A>,
    permits: Arc<Semaphore>,
    capacity: usize,
}

/// The reason a message got no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Undelivered {
    /// The mailbox is at capacity.
    Full,
    /// The actor has stopped.
    Closed,
}

impl<A: Actor> Clone for Mailbox<A> {
    fn clone(&self) -> Self {
        Self {
            address: self.address.clone(),
            permits: Arc::clone(&self.permits),
            capacity: self.capacity,
        }
    }
}

impl<A: Actor> Mailbox<A> {
    /// Creates a mailbox for `address` that holds up to `capacity` messages, including those being
    /// processed.
    pub fn new(address: Addr<A>, capacity: usize) -> Self {
        Self {
            address,
            permits: Arc::new(Semaphore::new(capacity)),
            capacity,
        }
    }

    /// Sends a message and waits for the response.
    pub async fn ask<M>(&self, message: M) -> Result<M::Result, Undelivered>
    where
        A: Handler<M>,
        A::Context: ToEnvelope<A, M>,
        M: Message + Send + 'static,
        M::Result: MessageResponse<A, M> + Send,
    {
        let Ok(_permit) = self.permits.try_acquire() else {
            return Err(Undelivered::Full);
        };
        self.address
            .send(message)
            .await
            .map_err(|_closed| Undelivered::Closed)
    }

    /// Sends a message, such as a stop request, without waiting for a response.
    pub fn tell<M>(&self, message: M)
    where
        A: Handler<M>,
        A::Context: ToEnvelope<A, M>,
        M: Message + Send + 'static,
        M::Result: Send,
    {
        self.address.do_send(message);
    }

    /// Returns whether no message is queued or being processed.
    pub fn is_idle(&self) -> bool {
        self.permits.available_permits() == self.capacity
    }

    /// Returns whether the actor is still running.
    pub fn is_open(&self) -> bool {
        self.address.connected()
    }
}
