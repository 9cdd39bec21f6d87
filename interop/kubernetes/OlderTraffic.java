import java.io.FileWriter;
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import com.alibaba.fastjson.JSONObject;
import com.alibaba.fastjson.serializer.SerializerFeature;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.remoting.RPCHook;

/**
 * Sends and receives with the official Java client of RocketMQ 4 until the standard input ends. Arguments: the name server, the
 * history file, messages a second, and streams. Streams and events are those of ../README.md. The mode {@code chosen} sends to a
 * chosen queue, which the client tries only once.
 */
public final class OlderTraffic {
    private static final String CLIENT = "java4";
    private static final RPCHook USER =
            new AclClientRPCHook(new SessionCredentials(System.getenv("INTEROP_ACCESS_KEY"), System.getenv("INTEROP_SECRET_KEY")));
    private static final double SLOW = Double.parseDouble(System.getenv().getOrDefault("LEDGERMQ_SLOW", "1"));
    private static final int START_ATTEMPTS = 4;
    private static final CountDownLatch STOP = new CountDownLatch(1);
    private static PrintWriter history;

    public static void main(String[] arguments) throws Exception {
        history = new PrintWriter(new FileWriter(arguments[1], StandardCharsets.UTF_8, true), true);
        long pauseMs = 1000 / Long.parseLong(arguments[2]);
        List<Thread> threads = new ArrayList<>();
        for (String stream : List.of(arguments).subList(3, arguments.length)) {
            Thread thread = new Thread(() -> {
                try {
                    if (stream.startsWith("produce")) {
                        produce(arguments[0], stream, pauseMs);
                    } else {
                        consume(arguments[0], stream);
                    }
                } catch (Exception failure) {
                    write(event("died", stream).fluentPut("error", failure.toString()));
                }
            });
            thread.start();
            threads.add(thread);
        }
        System.in.readAllBytes();
        STOP.countDown();
        for (Thread thread : threads) {
            thread.join();
        }
        // The clients leave threads running, which would keep the process alive.
        System.exit(0);
    }

    private static void produce(String nameServer, String stream, long pauseMs) throws Exception {
        String mode = stream.split(":")[1];
        String topic = stream.split(":")[3];
        DefaultMQProducer producer = new DefaultMQProducer(mode, USER);
        producer.setNamesrvAddr(nameServer);
        producer.setSendMsgTimeout((int) (producer.getSendMsgTimeout() * SLOW));
        producer.setMqClientApiTimeout((int) (producer.getMqClientApiTimeout() * SLOW));
        producer.start();
        // Loading the classes for the first request can take longer than its timeout, which says nothing about the cluster.
        while (STOP.getCount() > 0) {
            try {
                producer.fetchPublishMessageQueues(topic);
                break;
            } catch (MQClientException failure) {
                failure.printStackTrace();
                STOP.await(1, TimeUnit.SECONDS);
            }
        }
        write(event("ready", stream));
        for (int n = 0; !STOP.await(pauseMs, TimeUnit.MILLISECONDS); n++) {
            String key = CLIENT + "-" + mode + "-normal-" + n;
            Message message = new Message(topic, "a", key, ("body of " + key).getBytes(StandardCharsets.UTF_8));
            message.putUserProperty("origin", CLIENT);
            message.putUserProperty("n", Integer.toString(n));
            JSONObject send = event("send", stream).fluentPutAll(Map.of("topic", topic, "key", key, "tag", "a"));
            String error;
            try {
                SendResult result = mode.equals("chosen")
                        ? producer.send(message, (queues, unused, number) -> queues.get((int) number % queues.size()), n)
                        : producer.send(message);
                error = result.getSendStatus() == SendStatus.SEND_OK ? null : result.toString();
                send.put("message_id", result.getMsgId());
            } catch (Exception failure) {
                error = failure + ", caused by " + failure.getCause();
            }
            write(send.fluentPut("end_ns", now()).fluentPut("ok", error == null).fluentPut("error", error));
        }
        producer.shutdown();
    }

    private static void consume(String nameServer, String stream) throws Exception {
        // The start fails if its first request times out, which loads the classes of TLS.
        for (int attempt = 1; ; attempt++) {
            DefaultMQPushConsumer consumer = consumer(nameServer, stream);
            try {
                consumer.start();
                break;
            } catch (IllegalStateException failure) {
                if (attempt == START_ATTEMPTS) {
                    throw failure;
                }
                failure.printStackTrace();
                consumer.shutdown();
            }
        }
        write(event("ready", stream));
        STOP.await();
    }

    private static DefaultMQPushConsumer consumer(String nameServer, String stream) throws MQClientException {
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(stream.split(":")[3], USER, new AllocateMessageQueueAveragely());
        consumer.setNamesrvAddr(nameServer);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.subscribe(stream.split(":")[2], "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            for (MessageExt message : messages) {
                write(event("deliver", stream).fluentPut("keys", List.of(message.getKeys())));
            }
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        return consumer;
    }

    private static JSONObject event(String op, String stream) {
        return new JSONObject().fluentPutAll(Map.of("client", CLIENT, "op", op, "stream", stream, "start_ns", now()))
                .fluentPut("message_group", null);
    }

    private static void write(JSONObject event) {
        history.println(JSONObject.toJSONString(event, SerializerFeature.WriteMapNullValue));
    }

    private static long now() {
        return TimeUnit.MILLISECONDS.toNanos(System.currentTimeMillis());
    }
}
