package ledgermq.interop;

import static ledgermq.interop.RocketMq4.USER;
import static ledgermq.interop.RocketMq4.await;
import static ledgermq.interop.RocketMq4.message;
import static ledgermq.interop.RocketMq4.require;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;

/** Uses a cluster with access control, as the user in the environment variables. */
final class OlderAccess {
    private static final String TOPIC = "older-access";
    private static final String TRACES = "RMQ_SYS_TRACE_TOPIC";
    /** The class with this constant moved to another package in version 5. */
    private static final int NO_PERMISSION = 16;
    private static final long REFUSED_WITHIN_MS = RocketMq4.PATIENCE_MS / 30;

    private final RocketMq4 clients;

    OlderAccess(RocketMq4 clients) {
        this.clients = clients;
    }

    void run() throws Exception {
        DefaultMQProducer producer = clients.started(new DefaultMQProducer(TOPIC, USER, true, null));
        String id = producer.send(message(TOPIC, "a", "allowed")).getMsgId();
        Set<String> arrived = new ConcurrentSkipListSet<>();
        DefaultMQPushConsumer consumer = RocketMq4.started(
                clients.pushConsumer(TOPIC), TOPIC, "*", message -> arrived.add(message.getKeys()));
        await("a message with access control", () -> arrived.contains("allowed"));
        transactions(arrived);
        consumer.shutdown();
        traces(id);

        RPCHook wrong = new AclClientRPCHook(new SessionCredentials(RocketMq4.ACCESS_KEY, "wrong"));
        refuses(new DefaultMQProducer("older-wrong-secret", wrong), TOPIC);
        refuses(new DefaultMQProducer("older-stranger"), TOPIC);
        refuses(new DefaultMQProducer("older-elsewhere", USER), "forbidden");
        producer.shutdown();
    }

    /** The user ends a transaction, and is asked about one that it has left open. */
    private void transactions(Set<String> arrived) throws Exception {
        String run = Long.toString(System.nanoTime());
        TransactionMQProducer producer = new TransactionMQProducer("older-access-transactions", USER);
        producer.setTransactionListener(new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(Message message, Object state) {
                return (LocalTransactionState) state;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                boolean isForgotten = message.getKeys().startsWith("forgotten");
                return isForgotten ? LocalTransactionState.COMMIT_MESSAGE : LocalTransactionState.UNKNOW;
            }
        });
        clients.started(producer);
        Message forgotten = message(TOPIC, "a", "forgotten" + run);
        forgotten.putUserProperty("CHECK_IMMUNITY_TIME_IN_SECONDS", "1");
        producer.sendMessageInTransaction(message(TOPIC, "a", "committed" + run), LocalTransactionState.COMMIT_MESSAGE);
        producer.sendMessageInTransaction(forgotten, LocalTransactionState.UNKNOW);
        await("transactions with access control", () -> arrived.containsAll(Set.of("committed" + run, "forgotten" + run)));
        producer.shutdown();
    }

    /** The user has a rule for the topic of message traces. */
    private void traces(String id) throws Exception {
        Set<String> traced = new ConcurrentSkipListSet<>();
        DefaultMQPushConsumer consumer = RocketMq4.started(
                clients.pushConsumer(TOPIC), TRACES, "*", trace -> traced.addAll(List.of(trace.getKeys().split(" "))));
        await("a message trace with access control", () -> traced.contains(id));
        consumer.shutdown();
    }

    /** A send without permission fails at once, and says why. */
    private void refuses(DefaultMQProducer producer, String topic) throws Exception {
        clients.configured(producer).start();
        long began = System.currentTimeMillis();
        try {
            producer.send(message(topic, "a", "refused"));
        } catch (MQClientException refusal) {
            long took = System.currentTimeMillis() - began;
            MQBrokerException reason = (MQBrokerException) refusal.getCause();
            System.out.println(producer.getProducerGroup() + ": after " + took + " ms: " + reason.getErrorMessage());
            require(reason.getResponseCode() == NO_PERMISSION, "another reason: " + reason);
            require(took < REFUSED_WITHIN_MS, "the refusal took " + took + " ms");
            producer.shutdown();
            return;
        }
        throw new AssertionError("a send without permission has succeeded");
    }
}
