package ledgermq.interop;

import static java.util.stream.Collectors.toSet;
import static ledgermq.interop.RocketMq4.USER;
import static ledgermq.interop.RocketMq4.await;
import static ledgermq.interop.RocketMq4.message;
import static ledgermq.interop.RocketMq4.require;

import java.nio.charset.StandardCharsets;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;
import ledgermq.interop.RocketMq4.Scenario;
import org.apache.rocketmq.client.consumer.DefaultLitePullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.RequestCallback;
import org.apache.rocketmq.client.utils.MessageUtil;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** What came with version 4.6: replies and lite pull consumers. It is not compiled with older clients. */
final class OlderSince46 {
    private static final int QUESTIONS = 6;

    private final RocketMq4 clients;
    private final DefaultMQProducer producer;

    OlderSince46(RocketMq4 clients) throws Exception {
        this.clients = clients;
        producer = clients.started(new DefaultMQProducer("older-since-46", USER));
    }

    Map<String, Scenario> scenarios() {
        Map<String, Scenario> scenarios = new LinkedHashMap<>();
        scenarios.put("request and reply", this::requests);
        scenarios.put("lite pull", this::litePull);
        scenarios.put("assigned queues", this::assigned);
        return scenarios;
    }

    /** A reply reaches the program that waits for it. Questions and replies take turns at the nodes. */
    private void requests() throws Exception {
        String topic = "older-requests";
        DefaultMQProducer asker = clients.started(new DefaultMQProducer("older-askers", USER));
        DefaultMQProducer answerer = clients.started(new DefaultMQProducer("older-answerers", USER));
        // It creates the topic, which the consumer would otherwise look for after 30 s.
        asker.send(message(topic, "a", "first"));
        DefaultMQPushConsumer consumer = clients.consumer("older-requests", topic, "*", request -> {
            if (request.getKeys().equals("first")) {
                return true;
            }
            try {
                String answer = "answer to " + request.getKeys();
                answerer.send(MessageUtil.createReplyMessage(request, answer.getBytes(StandardCharsets.UTF_8)));
                return true;
            } catch (Exception failure) {
                failure.printStackTrace();
                return false;
            }
        });
        Set<String> replies = new ConcurrentSkipListSet<>();
        Set<String> expected = new ConcurrentSkipListSet<>();
        for (int number = 0; number < QUESTIONS; number++) {
            expected.add("question-" + number + ": answer to question-" + number);
            String question = "question-" + number;
            // The method without a callback does not wait in version 5.3.3.
            asker.request(message(topic, "a", question), new RequestCallback() {
                @Override
                public void onSuccess(Message reply) {
                    // The first call says that the question was sent.
                    if (reply != null) {
                        replies.add(question + ": " + new String(reply.getBody(), StandardCharsets.UTF_8));
                    }
                }

                @Override
                public void onException(Throwable failure) {
                    failure.printStackTrace();
                }
            }, RocketMq4.PATIENCE_MS);
        }
        await("all replies", () -> replies.size() >= QUESTIONS);
        require(replies.equals(expected), "the replies are " + replies);
        consumer.shutdown();
        asker.shutdown();
        answerer.shutdown();
    }

    private static void poll(DefaultLitePullConsumer consumer, Set<String> into, int count)
            throws InterruptedException {
        await(count + " polled messages", () -> {
            OlderConsumers.take(into, consumer.poll(100));
            return into.size() >= count;
        });
    }

    /** A consumer that polls its share, and continues after a restart. */
    private void litePull() throws Exception {
        String topic = "older-lite";
        Set<String> sent = OlderConsumers.send(producer, topic, topic);
        Set<String> arrived = new ConcurrentSkipListSet<>();
        DefaultLitePullConsumer consumer = clients.configured(new DefaultLitePullConsumer("older-lite", USER));
        consumer.subscribe(topic, "*");
        consumer.start();
        poll(consumer, arrived, sent.size());
        require(arrived.equals(sent), "polled " + arrived);
        // The next poll takes note of those that were processed.
        consumer.poll(100);
        consumer.commitSync();
        consumer.shutdown();

        producer.send(message(topic, "a", "next"));
        Set<String> next = new ConcurrentSkipListSet<>();
        consumer = clients.configured(new DefaultLitePullConsumer("older-lite", USER));
        consumer.subscribe(topic, "*");
        consumer.start();
        poll(consumer, next, 1);
        require(next.equals(Set.of("next")), "polled after a restart: " + next);
        consumer.shutdown();
    }

    /** A consumer that chooses its queues and offsets. */
    private void assigned() throws Exception {
        String topic = "older-assigned";
        Set<String> sent = OlderConsumers.send(producer, topic, topic);
        DefaultLitePullConsumer consumer = clients.configured(new DefaultLitePullConsumer("older-assigned", USER));
        consumer.setAutoCommit(false);
        consumer.start();
        Collection<MessageQueue> queues = consumer.fetchMessageQueues(topic);
        consumer.assign(queues);
        Set<String> arrived = new ConcurrentSkipListSet<>();
        poll(consumer, arrived, sent.size());
        require(arrived.equals(sent), "polled " + arrived);
        for (MessageQueue queue : queues) {
            consumer.seekToBegin(queue);
        }
        Set<String> again = new ConcurrentSkipListSet<>();
        Map<Integer, MessageExt> lasts = new HashMap<>();
        await("all messages again", () -> {
            for (MessageExt message : consumer.poll(100)) {
                again.add(message.getKeys());
                lasts.merge(message.getQueueId(), message,
                        (one, other) -> other.getQueueOffset() > one.getQueueOffset() ? other : one);
            }
            return again.size() >= sent.size();
        });
        require(again.equals(sent), "polled again " + again);
        for (MessageQueue queue : queues) {
            if (lasts.containsKey(queue.getQueueId())) {
                consumer.seek(queue, lasts.get(queue.getQueueId()).getQueueOffset());
            }
        }
        Set<String> expected = lasts.values().stream().map(MessageExt::getKeys).collect(toSet());
        Set<String> sought = new ConcurrentSkipListSet<>();
        poll(consumer, sought, expected.size());
        require(sought.equals(expected), "polled the last messages: " + sought + " instead of " + expected);
        consumer.shutdown();
    }
}
