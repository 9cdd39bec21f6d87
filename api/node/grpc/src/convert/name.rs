//! Converts between resources of the public protocol and names in the catalog.

use std::borrow::Cow;

use broker::Caller;
use broker::names::{DEAD_LETTERS, RETRIES};
use proto::v2::{MessageQueue, Resource};

/// The name in the catalog: `namespace%name`, or the name alone without a namespace. A resource without a namespace uses the
/// header's: the Node.js client omits it in most resources.
pub fn full_name<'a>(resource: &'a Resource, header_namespace: &str) -> Cow<'a, str> {
    let namespace = match resource.resource_namespace.as_str() {
        "" => header_namespace,
        namespace => namespace,
    };
    if namespace.is_empty() {
        return Cow::Borrowed(&resource.name);
    }
    for prefix in [DEAD_LETTERS, RETRIES] {
        if let Some(rest) = resource.name.strip_prefix(prefix) {
            return Cow::Owned(format!("{prefix}{namespace}%{rest}"));
        }
    }
    Cow::Owned(format!("{namespace}%{}", resource.name))
}

/// The resource for a name in the catalog.
pub fn resource_of(full: &str) -> Resource {
    let (namespace, name) = match full.split_once('%') {
        Some((namespace, name)) if !namespace.is_empty() => (namespace, name),
        _ => ("", full),
    };
    Resource { resource_namespace: namespace.to_owned(), name: name.to_owned() }
}

/// The full name of a resource in a request. A missing one has the empty name: only a rule for all names matches it.
pub fn named<'a>(resource: &'a Option<Resource>, caller: &Caller) -> Cow<'a, str> {
    resource.as_ref().map_or(Cow::Borrowed(""), |resource| full_name(resource, &caller.namespace))
}

/// The full name of an optional resource. An empty name means no resource, also in a namespace.
pub fn optional_name<'a>(resource: &'a Option<Resource>, header_namespace: &str) -> Cow<'a, str> {
    let given = resource.as_ref().filter(|it| !it.name.is_empty());
    given.map_or(Cow::Borrowed(""), |it| full_name(it, header_namespace))
}

/// The topic and the number of a queue in a request.
pub fn topic_and_number(queue: &Option<MessageQueue>) -> (&Option<Resource>, i64) {
    queue.as_ref().map_or((&None, -1), |queue| (&queue.topic, queue.id.into()))
}
#[cfg(test)]
mod tests {
    use broker::names::client_name;

    use super::*;

    fn resource(namespace: &str, name: &str) -> Resource {
        Resource { resource_namespace: namespace.into(), name: name.into() }
    }

    #[test]
    fn a_namespace_is_a_prefix_behind_the_system_prefix() {
        assert_eq!(full_name(&resource("", "orders"), ""), "orders");
        assert_eq!(full_name(&resource("shop", "orders"), ""), "shop%orders");
        assert_eq!(full_name(&resource("", "orders"), "shop"), "shop%orders");
        assert_eq!(full_name(&resource("shop", "%DLQ%g"), ""), "%DLQ%shop%g");
    }

    #[test]
    fn an_empty_optional_name_has_no_namespace() {
        assert_eq!(optional_name(&Some(resource("", "")), "shop"), "");
        assert_eq!(optional_name(&Some(resource("", "g")), "shop"), "shop%g");
    }

    #[test]
    fn a_client_sees_its_own_names() {
        for (namespace, name) in [("", "orders"), ("shop", "orders"), ("shop", "%DLQ%g")] {
            let full = full_name(&resource(namespace, name), "").into_owned();
            assert_eq!(client_name(&full, namespace), name);
        }
        assert_eq!(client_name("%DLQ%other%g", "shop"), "%DLQ%other%g");
    }
}
