package ledgermq.interop;

import java.nio.charset.StandardCharsets;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import org.apache.rocketmq.client.producer.LocalTransactionState;
import org.apache.rocketmq.client.producer.MessageQueueSelector;
import org.apache.rocketmq.client.producer.TransactionListener;
import org.apache.rocketmq.common.message.MessageExt;
import org.springframework.context.annotation.Bean;
import org.springframework.messaging.Message;

/** The consumers of the cases, and the other beans that application.properties names. */
class Functions {
    static final String FAILS_ONCE = "fails once";

    /** The binder reads the tag from one header, and delivers it in another. */
    static String describe(Message<String> message, String tagHeader) {
        return message.getPayload() + ", tag " + message.getHeaders().get(tagHeader) + ", note " + message.getHeaders().get("note");
    }

    private static Consumer<Message<String>> reporter(String name) {
        return message -> Report.delivered(name, describe(message, "ROCKET_TAGS"));
    }

    @Bean
    Consumer<Message<String>> headers() {
        return reporter("headers");
    }

    @Bean
    Consumer<Message<String>> tags() {
        return reporter("tags");
    }

    @Bean
    Consumer<Message<String>> sql() {
        return reporter("sql");
    }

    @Bean
    Consumer<Message<String>> transaction() {
        return reporter("transaction");
    }

    @Bean
    Consumer<Message<String>> ordered() {
        AtomicInteger next = new AtomicInteger();
        return reporter("ordered").andThen(message -> {
            if (Integer.parseInt(message.getPayload()) != next.getAndIncrement()) {
                Report.failed("ordered", "message " + message.getPayload() + " is out of order");
            }
        });
    }

    @Bean
    Consumer<Message<String>> delayed() {
        return reporter("delayed").andThen(message -> {
            if (System.currentTimeMillis() < Long.parseLong(message.getPayload())) {
                Report.failed("delayed", "the message came early");
            }
        });
    }

    @Bean
    Consumer<Message<String>> retry() {
        AtomicBoolean hasFailed = new AtomicBoolean();
        return reporter("retry").andThen(message -> {
            if (message.getPayload().equals(FAILS_ONCE) && !hasFailed.getAndSet(true)) {
                throw new IllegalStateException("this failure is intended");
            }
        });
    }

    @Bean
    MessageQueueSelector lastQueue() {
        return (queues, message, argument) -> queues.get(queues.size() - 1);
    }

    /** The body of a message is the result of its local transaction. */
    @Bean
    TransactionListener decider() {
        return new TransactionListener() {
            @Override
            public LocalTransactionState executeLocalTransaction(org.apache.rocketmq.common.message.Message message, Object argument) {
                // The binder writes a text as a JSON string.
                return LocalTransactionState.valueOf(new String(message.getBody(), StandardCharsets.UTF_8).replace("\"", ""));
            }

            @Override
            public LocalTransactionState checkLocalTransaction(MessageExt message) {
                LocalTransactionState result = executeLocalTransaction(message, null);
                return result == LocalTransactionState.UNKNOW ? LocalTransactionState.COMMIT_MESSAGE : result;
            }
        };
    }
}
