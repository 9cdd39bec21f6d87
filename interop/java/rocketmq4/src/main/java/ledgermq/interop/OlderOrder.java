package ledgermq.interop;

import static ledgermq.interop.RocketMq4.USER;
import static ledgermq.interop.RocketMq4.await;
import static ledgermq.interop.RocketMq4.message;
import static ledgermq.interop.RocketMq4.require;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Two consumers keep the order of each queue while nodes are killed. */
final class OlderOrder {
    private static final String TOPIC = "older-ordered";
    private static final int QUEUES = 3;

    private final RocketMq4 clients;
    private final OlderLoad load;
    /** The next number of each queue. */
    private final Map<Integer, Integer> next = new ConcurrentHashMap<>();
    /** The consumer that is processing messages of a queue. */
    private final Map<Integer, Integer> readers = new ConcurrentHashMap<>();
    private final Set<String> faults = ConcurrentHashMap.newKeySet();

    OlderOrder(RocketMq4 clients, OlderLoad load) {
        this.clients = clients;
        this.load = load;
    }

    void run() throws Exception {
        DefaultMQProducer producer = clients.started(new DefaultMQProducer(TOPIC, USER));
        int[] sent = new int[QUEUES];
        for (int queue = 0; queue < QUEUES; queue++) {
            send(producer, queue, sent[queue]++);
        }
        List<DefaultMQPushConsumer> consumers = new ArrayList<>();
        for (int number = 0; number < 2; number++) {
            int reader = number;
            DefaultMQPushConsumer consumer = clients.pushConsumer(TOPIC);
            consumer.subscribe(TOPIC, "*");
            consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
                process(reader, context.getMessageQueue().getQueueId(), messages);
                return ConsumeOrderlyStatus.SUCCESS;
            });
            consumer.start();
            consumers.add(consumer);
        }
        load.ready();
        for (int queue = 0; load.continues(); queue = (queue + 1) % QUEUES) {
            send(producer, queue, sent[queue]++);
        }
        for (int queue = 0; queue < QUEUES; queue++) {
            int key = queue;
            await("all messages of queue " + queue, () -> next.getOrDefault(key, 0) >= sent[key] || !faults.isEmpty());
        }
        require(faults.isEmpty(), "the order was lost: " + faults);
        System.out.println(next + " messages in order");
        consumers.forEach(DefaultMQPushConsumer::shutdown);
        producer.shutdown();
    }

    /** Sends a message until it is stored. The client tries a send to a chosen queue only once. */
    private static void send(DefaultMQProducer producer, int queue, int number) throws InterruptedException {
        for (int attempt = 0; ; attempt++) {
            try {
                producer.send(message(TOPIC, "a", String.valueOf(number)), (queues, message, tried) -> {
                    // Producers see each queue once for each node.
                    List<MessageQueue> same =
                            queues.stream().filter(each -> each.getQueueId() == queue).collect(Collectors.toList());
                    return same.get((Integer) tried % same.size());
                }, attempt);
                return;
            } catch (InterruptedException end) {
                throw end;
            } catch (Exception failure) {
                System.out.println("queue " + queue + ", message " + number + ": " + failure);
            }
        }
    }

    private void process(int reader, int queue, List<MessageExt> messages) {
        Integer other = readers.putIfAbsent(queue, reader);
        if (other != null) {
            faults.add("queue " + queue + " has two readers at the same time");
        }
        for (MessageExt message : messages) {
            int number = Integer.parseInt(message.getKeys());
            int expected = next.getOrDefault(queue, 0);
            if (number > expected) {
                faults.add("queue " + queue + ": message " + number + " came before " + expected);
            }
            // A lower one was sent twice, or comes again to the next reader.
            if (number == expected) {
                next.put(queue, number + 1);
            }
        }
        if (other == null) {
            readers.remove(queue);
        }
    }
}
