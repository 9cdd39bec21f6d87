package ledgermq.interop;

import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.MixAll;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.streams.core.RocketMQStream;
import org.apache.rocketmq.streams.core.function.ValueMapperAction;
import org.apache.rocketmq.streams.core.rstream.StreamBuilder;
import org.apache.rocketmq.streams.core.util.Pair;

/** Counts words with rocketmq-streams. The job creates a static topic, in which it groups the words, and topics for its state. */
public final class WordCount {
    private static final String NAME_SERVERS = System.getenv("NAMESRV_ADDR");
    private static final String LINES = "lines";
    private static final String COUNTS = "counts";
    /** The job starts at the end of its topics. This line is sent until its count shows that the job runs. */
    private static final String PROBE = "probe";
    private static final CountDownLatch RUNS = new CountDownLatch(1);

    private WordCount() {
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            Report.attempt(LINES, name -> {
                throw new IllegalStateException(error);
            });
            Report.failed(COUNTS, "the job has ended");
        });
        count();
        consume();
        Report.attempt(LINES, name -> Report.attempt(COUNTS, other -> send()));
        Report.awaitEnd();
    }

    /** The job reports each new count of a word. */
    private static void send() throws Exception {
        DefaultMQProducer producer = new DefaultMQProducer("producers");
        producer.setNamesrvAddr(NAME_SERVERS);
        producer.start();
        do {
            producer.send(new Message(LINES, PROBE.getBytes(StandardCharsets.UTF_8)));
        } while (!RUNS.await(1, TimeUnit.SECONDS));
        Map<String, Integer> counts = new HashMap<>();
        for (int number = 0; number < 40; number++) {
            String line = "every third" + number % 3 + " word" + number % 20;
            Report.expected(LINES, line);
            for (String word : line.split(" ")) {
                Report.expected(COUNTS, word + "=" + counts.merge(word, 1, Integer::sum));
            }
            producer.send(new Message(LINES, line.getBytes(StandardCharsets.UTF_8)));
        }
    }

    private static void deliver(String name, String text) {
        if (!text.startsWith(PROBE)) {
            Report.delivered(name, text);
        } else if (name.equals(COUNTS)) {
            RUNS.countDown();
        }
    }

    private static void count() {
        // The library names a directory outside of the home directory after the job, so two runs need two names.
        StreamBuilder builder = new StreamBuilder("words" + ProcessHandle.current().pid());
        builder.source(LINES, body -> new Pair<Void, String>(null, new String(body, StandardCharsets.UTF_8)))
                .foreach(line -> deliver(LINES, line))
                .flatMap((ValueMapperAction<String, List<String>>) line -> List.of(line.split(" ")))
                .keyBy(word -> word)
                .count()
                .sink(COUNTS, (word, count) -> (word + "=" + count).getBytes(StandardCharsets.UTF_8));
        Properties settings = new Properties();
        settings.put(MixAll.NAMESRV_ADDR_PROPERTY, NAME_SERVERS);
        new RocketMQStream(builder.build(), settings).start();
    }

    private static void consume() throws Exception {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(COUNTS);
        consumer.setNamesrvAddr(NAME_SERVERS);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(COUNTS, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(message -> deliver(COUNTS, new String(message.getBody(), StandardCharsets.UTF_8)));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
    }
}
