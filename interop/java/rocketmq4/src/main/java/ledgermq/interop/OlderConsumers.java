package ledgermq.interop;

import static ledgermq.interop.RocketMq4.USER;
import static ledgermq.interop.RocketMq4.await;
import static ledgermq.interop.RocketMq4.hasNamespaces;
import static ledgermq.interop.RocketMq4.isNewer;
import static ledgermq.interop.RocketMq4.message;
import static ledgermq.interop.RocketMq4.newer;
import static ledgermq.interop.RocketMq4.require;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import ledgermq.interop.RocketMq4.Scenario;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.MessageSelector;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Each kind of consumer. */
final class OlderConsumers {
    private static final int MESSAGES = 12;
    /** 20 s for four changes. Without a request of the broker a client looks only every 20 s, and they take 30 s or more. */
    private static final long SHARED_WITHIN_MS = RocketMq4.PATIENCE_MS * 2 / 9;

    private final RocketMq4 clients;
    private DefaultMQProducer producer;

    OlderConsumers(RocketMq4 clients) {
        this.clients = clients;
    }

    Map<String, Scenario> scenarios() throws Exception {
        producer = clients.started(new DefaultMQProducer("older-senders", USER));
        Map<String, Scenario> scenarios = new LinkedHashMap<>();
        scenarios.put("shares", this::shares);
        scenarios.put("a paused queue", this::pausedQueue);
        scenarios.put("the last attempt in order", this::lastAttemptInOrder);
        scenarios.put("broadcast", this::broadcast);
        scenarios.put("pull", this::pull);
        scenarios.put("SQL filters", this::sql);
        if (isNewer()) {
            scenarios.put("shares by the broker", this::sharesByTheBroker);
        }
        return scenarios;
    }

    private Set<String> send(String topic) throws Exception {
        return send(producer, topic, topic);
    }

    /** Sends some messages, and returns their keys. */
    static Set<String> send(DefaultMQProducer producer, String topic, String name) throws Exception {
        Set<String> keys = new ConcurrentSkipListSet<>();
        for (int number = 0; number < MESSAGES; number++) {
            Message message = message(topic, "a", name + "-" + number);
            message.putUserProperty("n", String.valueOf(number));
            producer.send(message);
            keys.add(message.getKeys());
        }
        return keys;
    }

    static void take(Collection<String> keys, List<MessageExt> messages) {
        messages.forEach(message -> keys.add(message.getKeys()));
    }

    /** The queues of a topic that a consumer reads. */
    static Set<MessageQueue> share(DefaultMQPushConsumer consumer, String topic) {
        var rebalance = consumer.getDefaultMQPushConsumerImpl().getRebalanceImpl();
        Set<MessageQueue> queues = new HashSet<>(rebalance.getProcessQueueTable().keySet());
        // The name begins with the namespace. The consumer also reads its retries.
        queues.removeIf(queue -> queue.getTopic().startsWith("%RETRY%") || !queue.getTopic().endsWith(topic));
        return queues;
    }

    /** Whether each queue has one consumer, and each consumer its part. */
    private static boolean isShared(List<DefaultMQPushConsumer> consumers, String topic, int queues) {
        Set<MessageQueue> all = new HashSet<>();
        int sum = 0;
        for (DefaultMQPushConsumer consumer : consumers) {
            Set<MessageQueue> share = share(consumer, topic);
            sum += share.size();
            all.addAll(share);
            if (share.size() < queues / consumers.size()) {
                return false;
            }
        }
        return sum == queues && all.size() == queues;
    }

    /** The queues are shared out again when a consumer comes or goes. Messages that are sent meanwhile arrive. */
    private void shares() throws Exception {
        String topic = "older-shares";
        Set<String> arrived = new ConcurrentSkipListSet<>();
        Set<String> sent = send(topic);
        // Producers see the queues once for each node.
        int queues = (int) producer.fetchPublishMessageQueues(topic).stream()
                .mapToInt(MessageQueue::getQueueId).distinct().count();
        AtomicBoolean isChanging = new AtomicBoolean(true);
        CompletableFuture<Void> sender = CompletableFuture.runAsync(() -> {
            for (int number = 0; isChanging.get(); number++) {
                try {
                    producer.send(message(topic, "a", "meanwhile-" + number));
                    sent.add("meanwhile-" + number);
                    Thread.sleep(20);
                } catch (Exception failure) {
                    throw new CompletionException(failure);
                }
            }
        });
        List<DefaultMQPushConsumer> consumers = new ArrayList<>();
        List<Long> took = new ArrayList<>();
        try {
            for (int count = 1; count <= 3; count++) {
                consumers.add(clients.consumer("older-shares", topic, "*", message -> {
                    arrived.add(message.getKeys());
                    return true;
                }));
                took.add(awaitShares(consumers, topic, queues));
            }
            consumers.remove(0).shutdown();
            took.add(awaitShares(consumers, topic, queues));
        } finally {
            isChanging.set(false);
        }
        String shared = "the queues were shared out after " + took + " ms";
        System.out.println(shared);
        require(took.stream().mapToLong(Long::longValue).sum() < SHARED_WITHIN_MS, shared);
        sender.get();
        await("all messages", () -> arrived.containsAll(sent));
        consumers.forEach(DefaultMQPushConsumer::shutdown);
    }

    /** Waits until the queues are shared out. Returns how long it took. */
    private static long awaitShares(List<DefaultMQPushConsumer> consumers, String topic, int queues)
            throws InterruptedException {
        long began = System.currentTimeMillis();
        await("shares of " + consumers.size() + " consumers", () -> isShared(consumers, topic, queues));
        return System.currentTimeMillis() - began;
    }

    /** Consumers of version 5 may leave the shares to the broker. */
    private void sharesByTheBroker() throws Exception {
        Set<String> sent = send("older-assignments");
        Set<String> arrived = new ConcurrentSkipListSet<>();
        DefaultMQPushConsumer consumer = clients.pushConsumer("older-assignments");
        newer(consumer, "setClientRebalance", boolean.class, false);
        consumer.subscribe("older-assignments", "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            take(arrived, messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        await("all messages", () -> arrived.equals(sent));
        consumer.shutdown();
    }

    /** A consumer that keeps the order gets the same message again after a second. Those behind it wait. */
    private void pausedQueue() throws Exception {
        String topic = "older-pause";
        for (int number = 0; number < 3; number++) {
            producer.send(message(topic, "a", "pause-" + number), (queues, sent, none) -> queues.get(0), null);
        }
        List<String> arrived = new CopyOnWriteArrayList<>();
        List<Long> times = new CopyOnWriteArrayList<>();
        DefaultMQPushConsumer consumer = clients.pushConsumer("older-pause");
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            times.add(System.currentTimeMillis());
            take(arrived, messages);
            return arrived.size() == 1
                    ? ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT
                    : ConsumeOrderlyStatus.SUCCESS;
        });
        consumer.start();
        await("all messages", () -> arrived.size() == 4);
        require(arrived.equals(List.of("pause-0", "pause-0", "pause-1", "pause-2")), "they arrived as " + arrived);
        require(times.get(1) - times.get(0) >= 950, "no pause: " + times);
        consumer.shutdown();
    }

    /** A consumer that keeps the order gives a message up after its last attempt. The versions count that attempt differently. */
    private void lastAttemptInOrder() throws Exception {
        String topic = "older-last-attempt";
        producer.send(message(topic, "a", "fails"));
        List<String> arrived = new CopyOnWriteArrayList<>();
        DefaultMQPushConsumer consumer = clients.pushConsumer(topic);
        consumer.setMaxReconsumeTimes(1);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            take(arrived, messages);
            return ConsumeOrderlyStatus.SUSPEND_CURRENT_QUEUE_A_MOMENT;
        });
        consumer.start();
        await("both attempts", () -> arrived.size() >= 2);
        List<MessageExt> dead = new CopyOnWriteArrayList<>();
        DefaultMQPushConsumer inspector = clients.consumer("older-last-inspectors", "%DLQ%" + topic, "*", dead::add);
        await("a dead letter", () -> !dead.isEmpty());
        require(arrived.size() == 2, "it arrived as " + arrived);
        consumer.shutdown();
        inspector.shutdown();
    }

    /** Each consumer gets all messages, and continues after a restart. */
    private void broadcast() throws Exception {
        String topic = "older-broadcast";
        broadcast(topic, send(topic));
        broadcast(topic, send(producer, topic, "next"));
    }

    /** Starts two consumers, which must get exactly these messages. */
    private void broadcast(String topic, Set<String> sent) throws Exception {
        List<Set<String>> arrived = List.of(new ConcurrentSkipListSet<>(), new ConcurrentSkipListSet<>());
        List<DefaultMQPushConsumer> consumers = new ArrayList<>();
        List<MessageExt> messages = new CopyOnWriteArrayList<>();
        for (Set<String> keys : arrived) {
            DefaultMQPushConsumer consumer = clients.pushConsumer("older-broadcast");
            // The offsets are in a file with this name.
            consumer.setInstanceName("broadcast-" + consumers.size());
            broadcasting(consumer);
            consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
            consumers.add(RocketMq4.started(consumer, topic, "*", message -> {
                messages.add(message);
                keys.add(message.getKeys());
                return true;
            }));
        }
        await("all messages at both consumers", () -> arrived.stream().allMatch(keys -> keys.containsAll(sent)));
        for (DefaultMQPushConsumer consumer : consumers) {
            RocketMq4.stopAfter(consumer, messages);
        }
        require(arrived.stream().allMatch(sent::equals), "the consumers got " + arrived);
    }

    /** The type of the setting is in another package since version 5. */
    private static void broadcasting(DefaultMQPushConsumer consumer) throws ReflectiveOperationException {
        for (Method method : consumer.getClass().getMethods()) {
            if (method.getName().equals("setMessageModel")) {
                for (Object model : method.getParameterTypes()[0].getEnumConstants()) {
                    if (model.toString().equals("BROADCASTING")) {
                        method.invoke(consumer, model);
                    }
                }
            }
        }
    }

    /** A consumer that asks for messages, and keeps its offsets at the broker. */
    @SuppressWarnings("deprecation")
    private void pull() throws Exception {
        String topic = "older-pull";
        Set<String> sent = send(topic);
        Set<String> arrived = new ConcurrentSkipListSet<>();
        DefaultMQPullConsumer consumer = clients.configured(new DefaultMQPullConsumer("older-pull", USER));
        consumer.start();
        for (MessageQueue queue : consumer.fetchSubscribeMessageQueues(topic)) {
            long offset = consumer.minOffset(queue);
            PullResult pulled = consumer.pull(queue, "*", offset, 32);
            while (pulled.getPullStatus() == PullStatus.FOUND) {
                take(arrived, pulled.getMsgFoundList());
                offset = pulled.getNextBeginOffset();
                pulled = consumer.pull(queue, "*", offset, 32);
            }
            require(offset == consumer.maxOffset(queue), "the end of " + queue);
            long end = offset;
            consumer.updateConsumeOffset(queue, end);
            consumer.getDefaultMQPullConsumerImpl().getOffsetStore()
                    .persistAll(Set.of(withNamespace(consumer, queue)));
            await("a committed offset", () -> {
                try {
                    return consumer.fetchConsumeOffset(queue, true) == end;
                } catch (MQClientException failure) {
                    return false;
                }
            });
        }
        require(arrived.equals(sent), "pulled " + arrived);
        consumer.shutdown();
    }

    @SuppressWarnings("deprecation")
    private static MessageQueue withNamespace(DefaultMQPullConsumer consumer, MessageQueue queue)
            throws ReflectiveOperationException {
        return hasNamespaces() ? (MessageQueue) newer(consumer, "queueWithNamespace", MessageQueue.class, queue) : queue;
    }

    /** Filters by properties. An invalid one fails at the start. */
    private void sql() throws Exception {
        String topic = "older-sql";
        send(topic);
        Set<String> arrived = new ConcurrentSkipListSet<>();
        DefaultMQPushConsumer consumer = sqlConsumer("older-sql", topic, "n > 9", arrived);
        consumer.start();
        await("messages with a higher number", () -> arrived.size() >= 2);
        require(arrived.equals(Set.of(topic + "-10", topic + "-11")), "the filter passed " + arrived);
        consumer.shutdown();
        DefaultMQPushConsumer broken = sqlConsumer("older-broken", topic, "n >", arrived);
        try {
            broken.start();
        } catch (MQClientException expected) {
            broken.shutdown();
            return;
        }
        throw new AssertionError("a consumer with an invalid filter has started");
    }

    private DefaultMQPushConsumer sqlConsumer(String group, String topic, String filter, Set<String> arrived)
            throws MQClientException {
        DefaultMQPushConsumer consumer = clients.pushConsumer(group);
        consumer.subscribe(topic, MessageSelector.bySql(filter));
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            take(arrived, messages);
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        return consumer;
    }
}
