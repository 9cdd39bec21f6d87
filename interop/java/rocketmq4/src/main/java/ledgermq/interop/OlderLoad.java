package ledgermq.interop;

import static ledgermq.interop.RocketMq4.USER;
import static ledgermq.interop.RocketMq4.await;
import static ledgermq.interop.RocketMq4.hasNamespaces;
import static ledgermq.interop.RocketMq4.message;
import static ledgermq.interop.RocketMq4.require;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import ledgermq.interop.RocketMq4.Scenario;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.exception.MQBrokerException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.SendCallback;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.client.producer.TransactionMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;

/**
 * Sends and receives while nodes are killed and restarted. The line "killed" on the standard input says that a node was killed,
 * "stop" ends the run.
 */
final class OlderLoad {
    private static final int PAUSE_MS = 20;
    private static final int IN_FLIGHT = 32;

    /** 45 s. Clients look for another node every 30 s, and may try the last one again a few times. */
    private static final long STALL_MS = RocketMq4.PATIENCE_MS / 2;

    private final RocketMq4 clients;
    private final AtomicInteger starting = new AtomicInteger();
    private final AtomicInteger kills = new AtomicInteger();
    private volatile boolean isStopped;

    OlderLoad(RocketMq4 clients) {
        this.clients = clients;
    }

    void run() throws Exception {
        Map<String, Scenario> parts = new LinkedHashMap<>();
        parts.put("synchronous sends", this::synchronous);
        parts.put("asynchronous sends", this::asynchronous);
        parts.put("transactions", this::transactions);
        parts.put("order", new OlderOrder(clients, this)::run);
        starting.set(parts.size());
        Thread listener = new Thread(this::listen);
        listener.setDaemon(true);
        listener.start();
        RocketMq4.runAll(parts);
    }

    private void listen() {
        BlockingQueue<String> commands = RocketMq4.commands();
        try {
            while (!isStopped) {
                if (commands.take().equals("killed")) {
                    kills.incrementAndGet();
                } else {
                    isStopped = true;
                }
            }
        } catch (InterruptedException end) {
            isStopped = true;
        }
    }

    /** The longest time between two messages of a queue. */
    private static final class Pause {
        private long began = System.currentTimeMillis();
        private long longest;

        synchronized void end() {
            long now = System.currentTimeMillis();
            longest = Math.max(longest, now - began);
            began = now;
        }

        synchronized long longest() {
            return longest;
        }
    }

    /** Says that a part has started. The script waits for the last one. */
    void ready() {
        if (starting.decrementAndGet() == 0) {
            System.out.println("ready");
        }
    }

    /** Pauses between two messages. Returns whether there is a next one. */
    boolean continues() throws InterruptedException {
        Thread.sleep(PAUSE_MS);
        return !isStopped;
    }

    /** Starts two consumers that share the messages of a topic. */
    private List<DefaultMQPushConsumer> readers(String topic, RocketMq4.Listener listener) throws Exception {
        List<DefaultMQPushConsumer> consumers = new ArrayList<>();
        for (int number = 0; number < 2; number++) {
            consumers.add(clients.consumer(topic, topic, "*", listener));
        }
        return consumers;
    }

    /** No send fails, and every message arrives. */
    private void synchronous() throws Exception {
        String topic = "older-synchronous";
        DefaultMQProducer producer = clients.started(new DefaultMQProducer(topic, USER));
        Set<String> stored = ConcurrentHashMap.newKeySet();
        Set<String> arrived = ConcurrentHashMap.newKeySet();
        Map<Integer, Pause> pauses = new ConcurrentHashMap<>();
        producer.send(message(topic, "a", "first"));
        List<DefaultMQPushConsumer> consumers = readers(topic, message -> {
            arrived.add(message.getKeys());
            pauses.computeIfAbsent(message.getQueueId(), queue -> new Pause()).end();
            return true;
        });
        ready();
        int failed = 0;
        for (int number = 0; continues(); number++) {
            String key = "synchronous-" + number;
            try {
                if (producer.send(message(topic, "a", key)).getSendStatus() == SendStatus.SEND_OK) {
                    stored.add(key);
                }
            } catch (Exception failure) {
                failed++;
                System.out.println(key + ": " + failure);
            }
        }
        System.out.println(stored.size() + " messages stored");
        require(failed == 0, failed + " sends failed");
        await("all stored messages", () -> arrived.containsAll(stored));
        long longest = pauses.values().stream().mapToLong(Pause::longest).max().orElse(0);
        System.out.println("a queue was not read for " + longest + " ms at most");
        require(longest < STALL_MS, "a queue was not read for " + longest + " ms");
        consumers.forEach(DefaultMQPushConsumer::shutdown);
        producer.shutdown();
    }

    /** Only sends on the connection to a killed node may fail: the client does not repeat all of them. */
    private void asynchronous() throws Exception {
        String topic = "older-asynchronous";
        DefaultMQProducer producer = clients.started(new DefaultMQProducer(topic, USER));
        if (!hasNamespaces()) {
            // The oldest client gives a repeated send the number of its next request, and then loses a callback.
            producer.setRetryTimesWhenSendAsyncFailed(0);
        }
        Set<String> stored = ConcurrentHashMap.newKeySet();
        Set<String> arrived = ConcurrentHashMap.newKeySet();
        AtomicInteger lost = new AtomicInteger();
        AtomicInteger refused = new AtomicInteger();
        producer.send(message(topic, "a", "first"));
        List<DefaultMQPushConsumer> consumers = readers(topic, message -> {
            arrived.add(message.getKeys());
            return true;
        });
        ready();
        Semaphore inFlight = new Semaphore(IN_FLIGHT);
        for (int number = 0; continues(); number++) {
            String key = "asynchronous-" + number;
            inFlight.acquire();
            producer.send(message(topic, "a", key), new SendCallback() {
                @Override
                public void onSuccess(SendResult result) {
                    stored.add(key);
                    inFlight.release();
                }

                @Override
                public void onException(Throwable failure) {
                    System.out.println(key + ": " + failure);
                    (failure instanceof MQBrokerException ? refused : lost).incrementAndGet();
                    inFlight.release();
                }
            });
        }
        await("the callbacks of all sends", () -> inFlight.availablePermits() == IN_FLIGHT);
        System.out.println(stored.size() + " messages stored asynchronously, " + lost + " lost with their connection");
        require(refused.get() == 0, refused + " asynchronous sends were refused");
        // The oldest client does not try another node when it cannot connect to the one that is down.
        require(!hasNamespaces() || lost.get() <= IN_FLIGHT * kills.get(),
                lost + " asynchronous sends failed at " + kills + " kills");
        await("all messages that were stored asynchronously", () -> arrived.containsAll(stored));
        consumers.forEach(DefaultMQPushConsumer::shutdown);
        producer.shutdown();
    }

    /** A node is killed between each half message and its commit. Each message is stored once. */
    private void transactions() throws Exception {
        String topic = "older-committed";
        Set<String> open = ConcurrentHashMap.newKeySet();
        TransactionMQProducer producer = new TransactionMQProducer(topic, USER);
        producer.setTransactionListener(new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(Message message, Object kill) {
                try {
                    while (kills.get() == (Integer) kill && continues()) {
                        // The next message follows after the next kill.
                    }
                } catch (InterruptedException end) {
                    Thread.currentThread().interrupt();
                }
                open.remove(message.getKeys());
                return LocalTransactionState.COMMIT_MESSAGE;
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                boolean isOpen = open.contains(message.getKeys());
                return isOpen ? LocalTransactionState.UNKNOW : LocalTransactionState.COMMIT_MESSAGE;
            }
        });
        clients.started(producer);
        producer.send(message(topic, "a", "first"));
        Map<String, Set<String>> places = new ConcurrentHashMap<>();
        List<DefaultMQPushConsumer> consumers = readers(topic, message -> {
            String place = message.getQueueId() + "/" + message.getQueueOffset();
            places.computeIfAbsent(message.getKeys(), key -> ConcurrentHashMap.newKeySet()).add(place);
            return true;
        });
        ready();
        Set<String> committed = ConcurrentHashMap.newKeySet();
        while (continues()) {
            String key = "transaction-" + committed.size();
            open.add(key);
            committed.add(key);
            producer.sendMessageInTransaction(message(topic, "a", key), kills.get());
        }
        await("all committed messages", () -> places.keySet().containsAll(committed));
        places.forEach((key, found) -> require(found.size() == 1, key + " is stored at " + found));
        System.out.println(committed.size() + " transactions");
        consumers.forEach(DefaultMQPushConsumer::shutdown);
        producer.shutdown();
    }
}
