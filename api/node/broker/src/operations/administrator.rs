//! The permit of the admin services. Their requests are too many for an operation each, so this permit has the whole node. A table
//! of each service names the permissions of its requests.

use std::ops::Deref;

use machine::access::{Action, Target};
use raft::node::Node;

use crate::access::permission::RequiredPermission;
use crate::{Broker, Caller, Fault, Inspector};

/// Proof that a request has passed its check. It borrows nothing, so it can move into the task that answers the request.
pub struct Admitted(());

/// The broker and its node, for a request that was [`Admitted`]. The caller's user need not have the role of an administrator.
pub struct Administrator<'a> {
    inspector: Inspector<'a>,
    /// The cluster.
    pub node: &'a Node,
}

impl<'a> Deref for Administrator<'a> {
    type Target = Inspector<'a>;

    fn deref(&self) -> &Inspector<'a> {
        &self.inspector
    }
}

impl Broker {
    /// Whether the caller's word that a message was accepted before exempts it from the limits of a topic. That needs more than the
    /// right to publish, which the limits restrain. `create` is enough: `log salvage` does not ask for `update`, and would not notice
    /// the messages that a dedup property drops.
    pub fn may_pass_limits(&self, caller: &Caller, topic: &str) -> bool {
        let may = |action| self.access.may(caller, action, Target::topic(topic));
        may(Action::Create) || may(Action::Update)
    }

    /// Checks that the caller has all permissions that an admin request requires.
    ///
    /// # Errors
    /// As [`ClusterAccess::admit`](crate::access::cluster::ClusterAccess::admit).
    pub fn admit_request(
        &self,
        caller: &Caller,
        needs: &[RequiredPermission<'_>],
    ) -> Result<Admitted, Fault> {
        self.access.admit(caller, needs).map(|()| Admitted(()))
    }

    /// As [`Broker::admit_request`], for a request that must be parsed to find its permissions. Without access control it is
    /// parsed only while the catalog is outdated.
    ///
    /// # Errors
    /// As [`Broker::admit_request`], or the error of `parse`.
    pub fn admit_unparsed<'n, E: From<Fault>>(
        &self,
        caller: &Caller,
        parse: impl FnOnce() -> Result<Vec<RequiredPermission<'n>>, E>,
    ) -> Result<Admitted, E> {
        if !self.access.authorizer.is_closed() && !self.node.is_catalog_outdated() {
            return Ok(Admitted(()));
        }
        let needs = parse();
        // Authenticate first: an unknown caller must not learn why the request is invalid.
        let admitted = self.admit_request(caller, needs.as_deref().unwrap_or_default())?;
        needs.map(|_| admitted)
    }

    /// The permit of a request that has passed its check. The broker must never hand out its own node, so that no handler of a
    /// protocol can make this permit. The admin services get their node from the binary.
    pub fn administrator<'a>(&'a self, proof: Admitted, node: &'a Node) -> Administrator<'a> {
        Administrator { inspector: self.inspector(proof), node }
    }
}
