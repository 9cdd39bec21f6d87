//! The marker: an object by which a cluster recognizes its place.
//!
//! A directory whose file system is not mounted looks like an empty place. A pack that is written there disappears when the file
//! system is mounted again.

use std::fmt::Display;

use bytes::Bytes;
use tokio::time::timeout;

use crate::tier::options::TierOptions;
use crate::tier::store::TierError;

/// The name of a cluster's marker. Packs have a broker group in their names.
fn marker_name(cluster: impl Display) -> String {
    format!("{cluster}/place")
}

impl TierOptions {
    /// Whether the place has the marker of a cluster.
    pub(crate) async fn has_marker(&self, cluster: impl Display) -> Result<bool, TierError> {
        let name = marker_name(cluster);
        let error = match self.get_range(&name, 0..1).await {
            Ok(_) => return Ok(true),
            Err(TierError::Missing(_)) => return Ok(false),
            Err(error) => error,
        };
        // An operator may have created it without content. Stores refuse to read a byte of that.
        if self.is_empty(&name).await { Ok(true) } else { Err(error) }
    }

    /// Whether the store lists an object with this name and without content. A marker with content that cannot be read is an
    /// error: packs could not be read either.
    async fn is_empty(&self, name: &str) -> bool {
        // A prefix has to be a whole directory, and the listing begins after another name.
        let Some((directory, _)) = name.rsplit_once('/') else { return false };
        let (prefix, before) = (format!("{directory}/"), &name[..name.len() - 1]);
        let listed = timeout(self.request_timeout, self.store.list(&prefix, Some(before), 1)).await;
        matches!(listed, Ok(Ok(objects)) if objects.iter().any(|object| object.name == name && object.bytes == 0))
    }

    /// Writes the marker of a cluster. Several nodes may do that at the same time.
    pub(crate) async fn put_marker(&self, cluster: impl Display) -> Result<(), TierError> {
        let text = "LedgerMQ recognizes the place of its old messages by this file. Do not delete it.\n";
        self.put(&marker_name(cluster), Bytes::from_static(text.as_bytes())).await
    }

    /// The error if the objects of this cluster are somewhere else.
    pub(crate) fn not_here(&self) -> TierError {
        let (place, question) = (&self.place, self.question());
        TierError::Failed(format!(
            "the object store {place} does not have the objects of this cluster: {question}"
        ))
    }

    /// The error if the marker was written before, or another node should have written it.
    pub(crate) fn not_marked(&self, cluster: impl Display) -> TierError {
        let (place, question, name) = (&self.place, self.question(), marker_name(cluster));
        TierError::Failed(format!(
            "the object store {place} does not have the marker of this cluster: {question} Do all nodes have the same `tier.place`? \
             If you have emptied the place on purpose, create the object {name} in it, with any text"
        ))
    }

    /// The likely reason why objects are missing.
    fn question(&self) -> &'static str {
        match self.place.starts_with("file:") {
            true => "is it mounted?",
            false => "is it the right one?",
        }
    }

    /// The error for a pack whose object is missing. In a place without the marker, that does not mean that it is lost.
    pub(crate) async fn missing(&self, name: &str) -> TierError {
        let cluster = name.split('/').next().unwrap_or_default();
        match self.has_marker(cluster).await {
            Ok(false) => {
                let (place, question) = (&self.place, self.question());
                TierError::Failed(format!(
                    "the object store {place} does not have the object {name}: {question}"
                ))
            }
            Ok(true) => TierError::Missing(name.to_owned()),
            Err(error) => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;
    use std::sync::Arc;

    use futures::future::BoxFuture;

    use super::*;
    use crate::tier::store::{StoredObject, TierStore};

    /// A store with one object, which has this length and cannot be read.
    #[derive(Debug)]
    struct Unreadable(&'static str, u64);

    impl TierStore for Unreadable {
        fn put<'a>(&'a self, _: &'a str, _: Bytes) -> BoxFuture<'a, Result<(), TierError>> {
            unreachable!("nothing is written")
        }

        fn get_range<'a>(&'a self, name: &'a str, _: Range<u64>) -> BoxFuture<'a, Result<Bytes, TierError>> {
            Box::pin(async move {
                match name == self.0 {
                    true => Err(TierError::Failed("the requested range is not satisfiable".to_owned())),
                    false => Err(TierError::Missing(name.to_owned())),
                }
            })
        }

        fn delete<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), TierError>> {
            unreachable!("nothing is deleted")
        }

        fn list<'a>(
            &'a self,
            prefix: &'a str,
            after: Option<&'a str>,
            _: usize,
        ) -> BoxFuture<'a, Result<Vec<StoredObject>, TierError>> {
            let is_next = self.0.starts_with(prefix) && after.is_none_or(|after| self.0 > after);
            let found = is_next.then(|| StoredObject { name: self.0.to_owned(), bytes: self.1 });
            Box::pin(async move { Ok(found.into_iter().collect()) })
        }
    }

    #[tokio::test]
    async fn an_empty_marker_marks_the_place() {
        let with = |bytes| TierOptions::new(Arc::new(Unreadable("c1/place", bytes)), "memory".to_owned());
        assert_eq!(with(0).has_marker("c1").await, Ok(true));
        assert_eq!(with(0).has_marker("c2").await, Ok(false));
        assert!(with(82).has_marker("c1").await.is_err(), "the place can be listed, but not read");
    }
}
