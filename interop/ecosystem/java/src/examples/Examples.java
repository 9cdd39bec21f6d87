package ledgermq.interop;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.common.message.Message;

/** Uses the features of the Java client 5.3.3 that Apache's examples and end-to-end tests show, and that no other test here has. */
public final class Examples {
    private static final int MESSAGES = 40;
    private static final int BATCH_MESSAGES = 10_000;
    /** A name server of RocketMQ learns of a new topic a moment after the broker. */
    static final int ROUTE_MS = 3_000;

    private final Clients clients = new Clients();

    private Examples() throws Exception {
    }

    public static void main(String[] arguments) throws Exception {
        Examples examples = new Examples();
        Report.attempt("pop-retry", name -> examples.pop(name, Set.of("key-7", "key-20")));
        Report.attempt("pop", name -> examples.pop(name, Set.of()));
        Report.attempt("create", examples::createByClusterName);
        LightQueues light = new LightQueues(examples.clients);
        Report.attempt("light-pull", light::pull);
        Report.attempt("light-push", name -> light.push(name, false));
        Report.attempt("light-pop", name -> light.push(name, true));
        Report.attempt("large-batch", examples::largeBatch);
        Report.awaitEnd();
    }

    private void send(String name, Set<String> retriedKeys) throws Exception {
        for (int number = 0; number < MESSAGES; number++) {
            Message message = Clients.message(name, number);
            Report.expected(name, Clients.describe(message, 0));
            if (retriedKeys.contains(message.getKeys())) {
                Report.expected(name, Clients.describe(message, 1));
            }
            Clients.stored(clients.producer.send(message));
        }
    }

    private void pop(String name, Set<String> failingKeys) throws Exception {
        send(name, failingKeys);
        DefaultMQPushConsumer consumer = Clients.consumer(name, name, message -> {
            if (message.getProperty("POP_CK") == null) {
                Report.failed(name, "a message was pulled, not popped");
            }
            return failingKeys.contains(message.getKeys()) && message.getReconsumeTimes() == 0;
        });
        clients.usePop(consumer, name, clients.brokers(name));
        consumer.start();
    }

    private void createByClusterName(String name) throws Exception {
        String cluster = clients.admin.examineBrokerClusterInfo().getClusterAddrTable().keySet().iterator().next();
        clients.admin.createTopic(cluster, name, 8, null);
        Thread.sleep(ROUTE_MS);
        // Fails if the topic does not exist. A send would create it.
        clients.brokers(name);
        send(name, Set.of());
        Clients.consumer(name, name, message -> false).start();
    }

    private void largeBatch(String name) throws Exception {
        List<Message> batch = new ArrayList<>();
        for (int number = 0; number < BATCH_MESSAGES; number++) {
            batch.add(Clients.message(name, number));
            Report.expected(name, Clients.describe(batch.get(number), 0));
        }
        Clients.stored(clients.producer.send(batch));
        Clients.consumer(name, name, message -> {
            if (!message.getKeys().equals("key-" + message.getQueueOffset())) {
                Report.failed(name, message.getKeys() + " has the offset " + message.getQueueOffset());
            }
            return false;
        }).start();
    }
}
