package ledgermq.interop;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.cloud.stream.function.StreamBridge;
import org.springframework.context.annotation.Import;
import org.springframework.messaging.Message;
import org.springframework.messaging.support.MessageBuilder;

/** Sends through the RocketMQ binder of Spring Cloud Stream. {@link Functions} receives. */
@EnableAutoConfiguration
@Import(Functions.class)
public class CloudStream {
    private static final List<String> CASES = List.of("headers", "tags", "sql", "ordered", "delayed", "retry", "transaction");
    private static StreamBridge bridge;

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> bindings = new HashMap<>();
        for (String name : CASES) {
            bindings.put("spring.cloud.stream.bindings." + name + "-in-0.destination", name);
            bindings.put("spring.cloud.stream.bindings." + name + "-in-0.group", name);
            bindings.put("spring.cloud.stream.bindings." + name + "-out-0.destination", name);
            bindings.put("spring.cloud.stream.rocketmq.bindings." + name + "-out-0.producer.group", name + "-producers");
        }
        bridge = new SpringApplicationBuilder(CloudStream.class).properties(bindings).run().getBean(StreamBridge.class);
        Report.attempt("retry", name -> {
            send(name, message("good", "a", "none"), 1);
            send(name, message(Functions.FAILS_ONCE, "a", "none"), 2);
        });
        Report.attempt("headers", CloudStream::headers);
        Report.attempt("tags", name -> {
            for (String tag : List.of("a", "b", "c")) {
                send(name, message("body", tag, "none"), tag.equals("c") ? 0 : 1);
            }
        });
        Report.attempt("sql", name -> {
            send(name, message("body", "a", "unwanted"), 0);
            send(name, message("body", "a", "wanted"), 1);
        });
        Report.attempt("ordered", name -> {
            for (int number = 0; number < 40; number++) {
                send(name, message(String.valueOf(number), "a", "none"), 1);
            }
        });
        Report.attempt("delayed", name -> {
            // Level 2 is 5 s.
            send(name, message(String.valueOf(System.currentTimeMillis() + 5_000), "a", "none").setHeader("DELAY", 2), 1);
        });
        Report.attempt("transaction", CloudStream::transaction);
        Report.awaitEnd();
    }

    /** RocketMQ's broker accepts all of these, and its gRPC proxy does not. */
    private static void headers(String name) {
        send(name, message("body", "a", "an error\n\tat its line"), 1);
        send(name, message("body", "order|paid", "none"), 1);
        send(name, message("body", "a", "long".repeat(5_000)), 1);
    }

    private static void transaction(String name) {
        send(name, message("COMMIT_MESSAGE", "a", "none"), 1);
        send(name, message("ROLLBACK_MESSAGE", "a", "none"), 0);
        send(name, message("UNKNOW", "a", "the check commits it"), 1);
        send(name, message("COMMIT_MESSAGE", "a", "late check").setHeader("CHECK_IMMUNITY_TIME_IN_SECONDS", "7200"), 1);
    }

    private static MessageBuilder<String> message(String body, String tag, String note) {
        return MessageBuilder.withPayload(body).setHeader("TAGS", tag).setHeader("note", note);
    }

    private static void send(String name, MessageBuilder<String> builder, int deliveries) {
        Message<String> message = builder.build();
        for (int delivery = 0; delivery < deliveries; delivery++) {
            Report.expected(name, Functions.describe(message, "TAGS"));
        }
        if (!bridge.send(name + "-out-0", message)) {
            throw new IllegalStateException("the binder did not send a message");
        }
    }
}
