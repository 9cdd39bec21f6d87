//! Errors about nodes and Raft groups. Older nodes send them without a code, so a reworded one is not translated during an
//! upgrade.

declare! {
    raft_group_missing(name) "there is no Raft group {name}"
    raft_group_misnamed(name) "{name} is not the name of a Raft group: use meta, g1, g2, ..."
    nodes_named_alike(nodes, name) "nodes {nodes} have the name {name}: use an id instead"
    no_leader_now(group) "{group} has no leader at the moment"
    searches_full() "too many searches on this node: try again later"
    log_full() "too many commands waiting for the log: try again later"
    creates_full() "too many topics and consumer groups being created: try again later"
    node_disk_full(node, used_percent) "the disk of node {node} is {used_percent} % full: new messages are rejected until \
        old ones are deleted; use a larger disk or a shorter retention, or in a work queue finish the jobs and dead letters. \
        If steps are refused, too, add disk space or purge a topic"
    node_stops() "this node is stopping"
    node_starts_or_stops() "this node is starting, or stopping: try again"
    tier_needs_place() "this cluster has no object store for tiered topics: set `tier.place` on every node"
    tier_unreadable() "these messages are in tiered storage, but this node has no object store: set `tier.place`"
    tier_not_compared(group, reason) "cannot compare the objects of {group}: {reason}"
    queue_missing_in(name, last, queue) "topic {name} has the queues 0 to {last}, not {queue}"
    replica_missing(group, node) "{group} has no replica at node {node}"
    only_voter(node, group) "node {node} is the only voter of {group}"
    not_voter(node, group) "node {node} is not a voter of {group}"
    voters_silent(group) "no other voter of {group} answers"
    quorum_lost(group, voters, node, answer) "{group} would have {voters} voters without node {node}, of which {answer} answer: \
        that is no quorum. Start the others first"
    node_left(node) "node {node} stopped answering during the transfer"
    leader_late(node, group) "node {node} did not take over {group} in time"
    node_silent_start(node) "node {node} does not answer: start it first, or name another one"
    node_space_short(node, free, needed) "node {node} has {free} MiB of free space, but needs {needed} MiB for the new logs \
        and any space that must stay free: use a larger disk, or name another node"
    node_no_answer(node) "node {node} does not answer"
    replica_everywhere(group) "{group} is on all nodes: none of its replicas can move"
    replica_not_held(node, group) "node {node} has no replica of {group}"
    replica_held(node, group) "node {node} already has {group}"
    replica_moves(group, nodes) "{group} is on nodes {nodes}: a replica of it is moving already. Finish that first, with the \
        same command"
    group_lost(group) "{group} has no leader, and too few of its voters run to elect one: start them. If they are lost for good, \
        continue from a replica that is left with `ledgermq cluster recover`, or give up the messages of the group with \
        `ledgermq cluster give-up`"
    group_given_up(group, successor) "{group} was given up: its queues are in {successor} now"
    group_is_led(group, leader) "{group} is not lost: node {leader} leads it"
    group_can_elect(group) "{group} is not lost: enough of its voters run to elect a leader"
    founder_joins(node) "node {node} is still joining, or being rebuilt: wait for it, or name another one"
    holders_odd(count) "a broker group is on one, three or five nodes; {count} are named"
    wall_clocks_differ(high, span, low) "the wall clock of node {high} is {span} ahead of that of node {low}: set the clocks of \
        the machines first"
    log_time_node_silent(id, name, node) "node {id} ({name}) does not answer, and would bring the old time back: start it, or \
        remove it with `ledgermq cluster remove-node {node}`"
    promotion_incomplete(name, list) "mirror {name} is not promoted: {list}. To switch in spite of this, promote with --now"
    needs_level(level, now) "this needs feature level {level}, but the cluster is at {now}. If no node will run an older version \
        again, run `ledgermq cluster feature-level --raise`"
    level_back(now, to) "the cluster is at feature level {now}: it cannot go down to {to}"
}
