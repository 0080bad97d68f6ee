//! Limits the requests that a client has in flight. Each rate-limited one lowers the limit.

use std::sync::Mutex;

use roadstead_base::runtime::mutex::lock;
use tokio::sync::Semaphore;

use crate::Error;

pub(crate) struct Window {
    permits: Semaphore,
    /// There is no limit until the first call of [`Self::resize`].
    size: Mutex<Option<usize>>,
}

impl Window {
    pub(crate) fn new() -> Self {
        Self {
            permits: Semaphore::new(0),
            size: Mutex::new(None),
        }
    }

    pub(crate) fn resize(&self, wanted: usize) {
        let mut size = lock(&self.size);
        let size = size.get_or_insert(0);
        *size -= self.permits.forget_permits(size.saturating_sub(wanted));
        self.permits.add_permits(wanted.saturating_sub(*size));
        *size = wanted.max(*size);
    }

    pub(crate) async fn admit<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if lock(&self.size).is_none() {
            return request.await;
        }
        let permit = self.permits.acquire().await;
        let result = request.await;
        if let (Err(Error::Throttled(_)), Ok(permit), Some(size @ 2..)) =
            (&result, permit, &mut *lock(&self.size))
        {
            permit.forget();
            *size -= 1;
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn rate_limits_narrow_the_window_to_one_request() {
        let window = Window::new();
        window.resize(3);
        for left in [2, 1, 1] {
            let throttled = async { Err::<(), _>(Error::Throttled(Duration::ZERO)) };
            window.admit(throttled).await.unwrap_err();
            assert_eq!(window.permits.available_permits(), left);
        }
        for size in [8, 2] {
            window.resize(size);
            assert_eq!(window.permits.available_permits(), size);
        }
    }
}
