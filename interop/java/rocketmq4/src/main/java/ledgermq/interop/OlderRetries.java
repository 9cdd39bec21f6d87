package ledgermq.interop;

import static ledgermq.interop.RocketMq4.USER;
import static ledgermq.interop.RocketMq4.await;
import static ledgermq.interop.RocketMq4.message;
import static ledgermq.interop.RocketMq4.require;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.CopyOnWriteArrayList;
import ledgermq.interop.RocketMq4.Scenario;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.MessageExt;

/** Messages that a consumer cannot process. */
final class OlderRetries {
    /** The pauses before a failed message comes again. */
    private static final List<Integer> PAUSES_MS = List.of(10_000, 30_000, 60_000);

    private final RocketMq4 clients;

    OlderRetries(RocketMq4 clients) {
        this.clients = clients;
    }

    Map<String, Scenario> scenarios() throws Exception {
        DefaultMQProducer producer = clients.started(new DefaultMQProducer("older-failing", USER));
        Map<String, Scenario> scenarios = new LinkedHashMap<>();
        scenarios.put("a retry", () -> retries(producer, 1));
        scenarios.put("dead letters", () -> deadLetters(producer));
        return scenarios;
    }

    Map<String, Scenario> longScenarios() throws Exception {
        DefaultMQProducer producer = clients.started(new DefaultMQProducer("older-patience", USER));
        Map<String, Scenario> scenarios = new LinkedHashMap<>();
        scenarios.put("retries", () -> retries(producer, PAUSES_MS.size()));
        scenarios.put("a topic that comes later", () -> laterTopic(producer));
        return scenarios;
    }

    /** A message that fails comes again after a pause, with its first topic. Its number of failed attempts rises. */
    private void retries(DefaultMQProducer producer, int failures) throws Exception {
        String topic = "older-retries-" + failures;
        producer.send(message(topic, "a", "fails"));
        List<String> attempts = new CopyOnWriteArrayList<>();
        List<Long> times = new CopyOnWriteArrayList<>();
        DefaultMQPushConsumer consumer = clients.consumer(topic, topic, "*", message -> {
            times.add(System.currentTimeMillis());
            attempts.add(message.getTopic() + " " + message.getReconsumeTimes());
            return message.getReconsumeTimes() == failures;
        });
        for (int attempt = 0; attempt <= failures; attempt++) {
            int count = attempt + 1;
            await("attempt " + count, () -> attempts.size() >= count);
            require(attempts.get(attempt).equals(topic + " " + attempt), "the attempts are " + attempts);
            if (attempt > 0) {
                long pause = times.get(attempt) - times.get(attempt - 1);
                require(pause >= PAUSES_MS.get(attempt - 1), "attempt " + count + " came after " + pause + " ms");
            }
        }
        consumer.shutdown();
    }

    /** A message that may come again twice is a dead letter afterwards. */
    private void deadLetters(DefaultMQProducer producer) throws Exception {
        String topic = "older-failing";
        producer.send(message(topic, "a", "fails"));
        List<Integer> attempts = new CopyOnWriteArrayList<>();
        DefaultMQPushConsumer consumer = clients.pushConsumer("older-failing");
        consumer.setMaxReconsumeTimes(2);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            attempts.add(messages.get(0).getReconsumeTimes());
            // 1 s
            context.setDelayLevelWhenNextConsume(1);
            return ConsumeConcurrentlyStatus.RECONSUME_LATER;
        });
        consumer.start();
        List<MessageExt> dead = new CopyOnWriteArrayList<>();
        await("all attempts", () -> attempts.size() > 2);
        DefaultMQPushConsumer inspector =
                clients.consumer("older-inspectors", "%DLQ%older-failing", "*", dead::add);
        await("a dead letter", () -> !dead.isEmpty());
        require(attempts.equals(List.of(0, 1, 2)), "the attempts were " + attempts);
        require(dead.get(0).getKeys().equals("fails"), "the dead letter " + dead);
        require(dead.get(0).getProperty("RETRY_TOPIC").endsWith(topic), "the first topic of " + dead);
        consumer.shutdown();
        inspector.shutdown();
    }

    /** A consumer may start before the first message creates its topic. It loses none. */
    private void laterTopic(DefaultMQProducer producer) throws Exception {
        String topic = "older-later";
        Set<String> arrived = new ConcurrentSkipListSet<>();
        DefaultMQPushConsumer consumer =
                clients.consumer("older-later", topic, "*", message -> arrived.add(message.getKeys()));
        Set<String> sent = new ConcurrentSkipListSet<>();
        for (int number = 0; number < 10; number++) {
            producer.send(message(topic, "a", "later-" + number));
            sent.add("later-" + number);
        }
        await("messages of a topic that came later", () -> arrived.equals(sent));
        consumer.shutdown();
    }
}
