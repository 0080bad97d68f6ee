//! Event streams from a background task to a client that reads at its own rate.

use std::pin::Pin;

use futures::stream::{self, Stream};
use roadstead_base::error::RegistryError;
use roadstead_base::net::admin_api::EVENTS_BUFFERED;
use roadstead_base::runtime::task::spawn;
use tokio::sync::{mpsc, watch};
use tonic::Status;

/// The response stream of a streaming call.
pub(crate) type Events<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The channel on which a task sends its events. Sending fails once the client has disconnected.
pub(crate) type EventSender<T> = mpsc::Sender<Result<T, Status>>;

/// Spawns `work` and returns a stream of the events that it sends.
///
/// If the client disconnects, the work continues unless it checks for that itself. The stream ends
/// when the node stops, even if the work is unfinished.
pub(crate) fn events<T, F>(
    stopped: &watch::Receiver<bool>,
    work: impl FnOnce(EventSender<T>) -> F,
) -> Events<T>
where
    T: Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (sender, receiver) = mpsc::channel(EVENTS_BUFFERED);
    spawn(work(sender));
    let state = Some((receiver, stopped.clone()));
    Box::pin(stream::unfold(state, |state| async move {
        let (mut receiver, mut stopped) = state?;
        let event = tokio::select! {
            event = receiver.recv() => event?,
            _ = stopped.wait_for(|is_stopping| *is_stopping) => {
                let error = roadstead_base::error::status::of(&RegistryError::Draining);
                return Some((Err(error), None));
            }
        };
        Some((event, Some((receiver, stopped))))
    }))
}

/// Passes on the messages of a use case until they end, or the client disconnects.
pub(crate) async fn forward<T>(mut messages: mpsc::Receiver<T>, client: &EventSender<T>) {
    while let Some(message) = messages.recv().await
        && client.send(Ok(message)).await.is_ok()
    {}
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;

    #[tokio::test]
    async fn events_arrive_in_order_and_end_with_the_task() {
        let (_stopping, stopped) = watch::channel(false);
        let receiver = events(&stopped, |sender| async move {
            for number in 0..20 {
                sender.send(Ok(number)).await.expect("somebody reads");
            }
        });
        let receiver: Vec<u32> = receiver
            .map(|event| event.expect("a number"))
            .collect()
            .await;
        assert_eq!(receiver, (0..20).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_stream_ends_when_the_node_stops() {
        let (stopping, stopped) = watch::channel(false);
        let mut receiver = events(&stopped, |sender| async move {
            sender.send(Ok(1)).await.expect("somebody reads");
            std::future::pending::<()>().await;
        });
        assert_eq!(
            receiver.next().await.expect("an event").expect("a number"),
            1
        );
        stopping.send_replace(true);
        let error = receiver
            .next()
            .await
            .expect("an event")
            .expect_err("the end");
        assert_eq!(error.code(), tonic::Code::Unavailable);
        assert!(receiver.next().await.is_none());
    }
}
