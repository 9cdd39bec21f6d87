package ledgermq.interop;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * Runs main classes of Apache's rocketmq-example. They check nothing, and many hide their errors. So this program compares the sends
 * that a producer prints with its topic, and the messages that a consumer prints with the stored ones.
 */
@SuppressWarnings("deprecation")
public final class ApacheExamples {
    private static final Pattern ACKNOWLEDGED = Pattern.compile("sendStatus=SEND_OK, msgId=([0-9A-F,]+), ");
    private static final Pattern PRINTED = Pattern.compile("UNIQ_KEY=([0-9A-F]+).*?body=(\\[[^]]*])");
    /** The examples send this many messages, unless their case has another number. */
    private static final int MESSAGES = 128;
    /** The pull consumer of a light queue pulls once. */
    private static final int PULLED_MESSAGES = 32;
    /** A report has one line for this many messages of a producer, because run.py reads all lines again and again. */
    private static final int MESSAGES_A_LINE = 1_000;
    private static final int POLL_MS = 200;

    private final DefaultMQPullConsumer reader = new DefaultMQPullConsumer("reader");

    public static void main(String[] arguments) throws Exception {
        Timeouts.extend();
        ApacheExamples examples = new ApacheExamples();
        examples.reader.start();
        Report.attempt("light-send", examples::lightQueues);
        Report.attempt("send", examples::ordinaryQueues);
        Report.attempt("batches", examples::batches);
        Report.awaitEnd();
    }

    private void lightQueues(String name) throws Exception {
        List<MessageExt> sent = compare(name, "TopicLMQParent", produce("lmq.LMQProducer", MESSAGES), true);
        consume("light-pull", "lmq.LMQPullConsumer", sent.subList(0, PULLED_MESSAGES), false);
        consume("light-push", "lmq.LMQPushConsumer", sent, false);
        consume("light-pop", "lmq.LMQPushPopConsumer", sent, true);
    }

    private void ordinaryQueues(String name) throws Exception {
        List<MessageExt> sent = compare(name, "TopicTest", produce("simple.Producer", MESSAGES), false);
        consume("pop", "simple.PopConsumer", sent, true);
        consume("push", "quickstart.Consumer", sent, false);
        consume("broadcast", "broadcast.PushConsumer", sent, false);
        consume("lite-pull", "simple.LitePullConsumerSubscribe", sent, false);
    }

    private void batches(String name) throws Exception {
        List<Send> sends = new ArrayList<>(produce("batch.SimpleBatchProducer", 3));
        sends.addAll(produce("batch.SplitBatchProducer", 100_000));
        compare(name, "BatchTest", sends, true);
    }

    /** An acknowledged message, and its place among the messages of its producer. */
    private record Send(String id, int number) {
    }

    private static List<Send> produce(String main, int messages) throws Exception {
        String output = new Example(main).awaitOutput();
        List<Send> sends = new ArrayList<>();
        for (Matcher result = ACKNOWLEDGED.matcher(output); result.find();) {
            for (String id : result.group(1).split(",")) {
                sends.add(new Send(id, sends.size()));
            }
        }
        if (sends.size() != messages) {
            System.out.println(output);
            throw new IllegalStateException(main + ": " + sends.size() + " of " + messages + " messages were acknowledged");
        }
        return sends;
    }

    /** Reports the sends and their topic. A numbered body ends in the number of its send. Returns the stored messages in that order. */
    private List<MessageExt> compare(String name, String topic, List<Send> sends, boolean numbered) throws Exception {
        List<MessageExt> stored = read(topic);
        lines(sends.stream().map(send -> send.id() + (numbered ? " " + send.number() : "")).toList())
                .forEach(line -> Report.expected(name, line));
        lines(stored.stream().map(message -> message.getMsgId() + (numbered ? " " + lastWord(message) : "")).toList())
                .forEach(line -> Report.delivered(name, line));
        Map<String, Integer> numbers = new HashMap<>();
        sends.forEach(send -> numbers.put(send.id(), send.number()));
        stored.sort(Comparator.comparing(message -> numbers.getOrDefault(message.getMsgId(), -1)));
        return stored;
    }

    private List<MessageExt> read(String topic) throws Exception {
        List<MessageExt> stored = new ArrayList<>();
        for (MessageQueue queue : reader.fetchSubscribeMessageQueues(topic)) {
            PullResult result = reader.pull(queue, "*", 0, MESSAGES_A_LINE);
            while (result.getPullStatus() == PullStatus.FOUND) {
                stored.addAll(result.getMsgFoundList());
                result = reader.pull(queue, "*", result.getNextBeginOffset(), MESSAGES_A_LINE);
            }
        }
        return stored;
    }

    private static String lastWord(MessageExt message) {
        String body = new String(message.getBody(), StandardCharsets.UTF_8);
        return body.substring(body.lastIndexOf(' ') + 1);
    }

    /** Summarizes descriptions of messages, whatever their order. */
    private static List<String> lines(List<String> messages) {
        List<String> sorted = messages.stream().sorted().toList();
        List<String> lines = new ArrayList<>();
        for (int from = 0; from < sorted.size(); from += MESSAGES_A_LINE) {
            List<String> part = sorted.subList(from, Math.min(from + MESSAGES_A_LINE, sorted.size()));
            lines.add(part.size() + " messages from " + part.get(0) + " on, hash " + part.hashCode());
        }
        return lines;
    }

    /** Starts a consumer, and a thread that reports the messages that it prints. */
    private static void consume(String name, String main, List<MessageExt> expected, boolean pops) {
        Report.attempt(name, unused -> {
            expected.forEach(message -> Report.expected(name, describe(message.getMsgId(), Arrays.toString(message.getBody()), pops)));
            Example consumer = new Example(main);
            new Thread(() -> follow(name, consumer)).start();
        });
    }

    private static void follow(String name, Example consumer) {
        try {
            for (int seen = 0;; Thread.sleep(POLL_MS)) {
                String output = consumer.output();
                int end = output.lastIndexOf('\n') + 1;
                output.substring(seen, end).lines().forEach(line -> report(name, line));
                seen = end;
            }
        } catch (InterruptedException error) {
            Report.failed(name, error.toString());
        }
    }

    private static void report(String name, String line) {
        if (line.contains("Exception")) {
            Report.failed(name, line);
        }
        PRINTED.matcher(line).results()
                .forEach(message -> Report.delivered(name, describe(message.group(1), message.group(2), line.contains("POP_CK="))));
    }

    private static String describe(String id, String body, boolean popped) {
        return id + (popped ? ", popped" : ", pulled") + ", body " + body;
    }
}
