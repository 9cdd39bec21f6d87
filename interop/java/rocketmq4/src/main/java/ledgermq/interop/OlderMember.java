package ledgermq.interop;

import static ledgermq.interop.RocketMq4.USER;
import static ledgermq.interop.RocketMq4.hasNamespaces;
import static ledgermq.interop.RocketMq4.message;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;

/**
 * Shares a topic and a consumer group with clients of other versions, and the topic with clients of the newer protocol.
 *
 * <p>It prints its queues whenever they change, and each message that it sends or gets, separated by tabs: the word {@code sent}
 * or {@code arrived}, the key, the message id, the tag, the property {@code n} and the body. The line "send" on the standard
 * input asks for messages, "stop" ends the program.
 */
final class OlderMember {
    private static final String TOPIC = "older-together";
    /** Bodies of this length are compressed. */
    private static final int REPEATED = 1_000;
    private static final int LOOK_EVERY_MS = 50;

    private final RocketMq4 clients;
    private final String version;

    OlderMember(RocketMq4 clients, String version) {
        this.clients = clients;
        this.version = version;
    }

    void run() throws Exception {
        List<DefaultMQProducer> producers = new ArrayList<>();
        List<String> compressions = List.of("ZLIB", "LZ4", "ZSTD");
        for (String compression : compressions) {
            // A producer reads it when it is created.
            System.setProperty("rocketmq.message.compressType", compression);
            producers.add(clients.started(new DefaultMQProducer("older-together-" + compression, USER)));
        }
        // The oldest client reads alone: it must understand each message of the newer ones.
        String group = hasNamespaces() ? TOPIC : TOPIC + "-oldest";
        DefaultMQPushConsumer consumer = clients.consumer(group, TOPIC, "*", message -> {
            print("arrived", message, message.getMsgId());
            return true;
        });
        BlockingQueue<String> commands = RocketMq4.commands();
        String queues = "";
        for (String command = ""; !"stop".equals(command); command = commands.poll(LOOK_EVERY_MS, TimeUnit.MILLISECONDS)) {
            if ("send".equals(command)) {
                for (int number = 0; number < compressions.size(); number++) {
                    send(producers.get(number), version + "-" + compressions.get(number));
                }
            }
            String now = OlderConsumers.share(consumer, TOPIC).stream().map(MessageQueue::getQueueId)
                    .collect(Collectors.toCollection(TreeSet::new)).toString();
            if (!now.equals(queues)) {
                System.out.println("queues\t" + now);
                queues = now;
            }
        }
        consumer.shutdown();
        producers.forEach(DefaultMQProducer::shutdown);
    }

    /** Sends a short and a long text. */
    private static void send(DefaultMQProducer producer, String name) throws Exception {
        for (int length : new int[] {1, REPEATED}) {
            Message message = message(TOPIC, "a", name + "-" + length);
            message.setBody(("body of " + message.getKeys()).repeat(length).getBytes(StandardCharsets.UTF_8));
            message.putUserProperty("n", String.valueOf(length));
            print("sent", message, producer.send(message).getMsgId());
        }
    }

    private static void print(String word, Message message, String id) {
        String body = new String(message.getBody(), StandardCharsets.UTF_8);
        System.out.println(String.join("\t",
                word, message.getKeys(), id, message.getTags(), message.getUserProperty("n"), body));
    }
}
