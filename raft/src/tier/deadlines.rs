//! Requests to the object store, with their deadlines.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::timeout;

use crate::limits::OLD_BYTES_PER_S_MIN;
use crate::tier::options::TierOptions;
use crate::tier::store::TierError;

impl TierOptions {
    /// Maximum time for a request that sends or receives `bytes`. Over a slow line, a pack takes minutes.
    pub fn time_for(&self, bytes: u64) -> Duration {
        self.request_timeout + Duration::from_secs(bytes / OLD_BYTES_PER_S_MIN)
    }

    /// See [`TierStore::put`](crate::node::TierStore::put).
    pub(crate) async fn put(&self, name: &str, object: Bytes) -> Result<(), TierError> {
        let time = self.time_for(object.len() as u64);
        within(time, self.store.put(name, object)).await
    }

    /// See [`TierStore::get_range`](crate::node::TierStore::get_range).
    pub(crate) async fn get_range(&self, name: &str, range: Range<u64>) -> Result<Bytes, TierError> {
        let time = self.time_for(range.end.saturating_sub(range.start));
        within(time, self.store.get_range(name, range)).await
    }

    /// The name of the first object with a prefix after the name `after`.
    pub(crate) async fn first_after(&self, prefix: &str, after: &str) -> Result<Option<String>, TierError> {
        let listed = within(self.request_timeout, self.store.list(prefix, Some(after), 1)).await?;
        Ok(listed.into_iter().next().map(|object| object.name))
    }

    /// See [`TierStore::delete`](crate::node::TierStore::delete).
    pub(crate) async fn delete(&self, name: &str) -> Result<(), TierError> {
        within(self.request_timeout, self.store.delete(name)).await
    }
}

async fn within<T>(time: Duration, request: BoxFuture<'_, Result<T, TierError>>) -> Result<T, TierError> {
    let late = || TierError::Failed("the object store does not answer in time".to_owned());
    timeout(time, request).await.unwrap_or_else(|_| Err(late()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::Semaphore;

    use super::*;
    use crate::tier::store::{StoredObject, TierStore};

    /// A store behind a slow line: a request ends when it gets a permit.
    #[derive(Debug)]
    struct Slow(Semaphore);

    impl TierStore for Slow {
        fn put<'a>(&'a self, _: &'a str, _: Bytes) -> BoxFuture<'a, Result<(), TierError>> {
            Box::pin(async move {
                self.0.acquire().await.unwrap().forget();
                Ok(())
            })
        }

        fn get_range<'a>(&'a self, _: &'a str, range: Range<u64>) -> BoxFuture<'a, Result<Bytes, TierError>> {
            Box::pin(async move {
                self.0.acquire().await.unwrap().forget();
                Ok(Bytes::from(vec![0_u8; (range.end - range.start) as usize]))
            })
        }

        fn delete<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), TierError>> {
            unreachable!("nothing is deleted")
        }

        fn list<'a>(
            &'a self,
            _: &'a str,
            _: Option<&'a str>,
            _: usize,
        ) -> BoxFuture<'a, Result<Vec<StoredObject>, TierError>> {
            unreachable!("nothing is listed")
        }
    }

    #[tokio::test]
    async fn large_requests_have_more_time_than_small_ones() {
        let store = Arc::new(Slow(Semaphore::new(0)));
        let request_timeout = Duration::from_millis(10);
        let options = TierOptions { request_timeout, ..TierOptions::new(store.clone(), "slow".to_owned()) };
        let large = 64 << 20;
        let (puts, reads) = (options.clone(), options.clone());
        let put = tokio::spawn(async move { puts.put("a", Bytes::from(vec![0_u8; large])).await });
        let read = tokio::spawn(async move { reads.get_range("a", 0..large as u64).await });
        tokio::task::yield_now().await;
        let late = TierError::Failed("the object store does not answer in time".to_owned());
        assert_eq!(options.put("b", Bytes::from("small")).await, Err(late.clone()));
        assert_eq!(options.get_range("b", 0..5).await, Err(late));
        store.0.add_permits(2);
        assert_eq!(put.await.unwrap(), Ok(()));
        assert_eq!(read.await.unwrap().map(|bytes| bytes.len()), Ok(large));
    }
}
