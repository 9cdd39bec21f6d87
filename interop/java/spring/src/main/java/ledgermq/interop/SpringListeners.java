package ledgermq.interop;

import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.spring.annotation.ConsumeMode;
import org.apache.rocketmq.spring.annotation.RocketMQMessageListener;
import org.apache.rocketmq.spring.annotation.RocketMQTransactionListener;
import org.apache.rocketmq.spring.annotation.SelectorType;
import org.apache.rocketmq.spring.core.RocketMQListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionListener;
import org.apache.rocketmq.spring.core.RocketMQLocalTransactionState;
import org.apache.rocketmq.spring.core.RocketMQReplyListener;
import org.apache.rocketmq.spring.support.RocketMQHeaders;
import org.springframework.messaging.Message;
import org.springframework.stereotype.Service;

/** The listeners of {@link SpringMessages}. They note what arrives. */
final class SpringListeners {
    /** Listeners take their credentials from the properties of the starter, but not this setting. */
    private static final String TLS = "${rocketmq.consumer.tls-enable:false}";
    /** The keys of messages. */
    static final Set<String> ALL = ConcurrentHashMap.newKeySet();
    static final Set<String> BY_TAG = ConcurrentHashMap.newKeySet();
    static final Set<String> BY_SQL = ConcurrentHashMap.newKeySet();
    static final Set<String> COMMITTED = ConcurrentHashMap.newKeySet();
    static final Set<String> ORDERS = ConcurrentHashMap.newKeySet();
    /** When a message arrived. */
    static final Map<String, Long> DELAYED = new ConcurrentHashMap<>();
    /** The next number of each ordered key. */
    static final Map<String, Integer> NEXT = new ConcurrentHashMap<>();
    static final Set<String> FAULTS = ConcurrentHashMap.newKeySet();

    private SpringListeners() {
    }

    /** An object that the starter converts. */
    public static final class Order {
        public String id;
        public int paid;

        public Order() {
        }

        Order(String id, int paid) {
            this.id = id;
            this.paid = paid;
        }
    }

    private static String checked(MessageExt message) {
        String key = message.getKeys();
        if (!new String(message.getBody(), StandardCharsets.UTF_8).equals("body of " + key)) {
            FAULTS.add(key + " has another body");
        }
        return key;
    }

    @Service
    @RocketMQMessageListener(tlsEnable = TLS, topic = "spring-messages", consumerGroup = "spring-all")
    public static class All implements RocketMQListener<MessageExt> {
        @Override
        public void onMessage(MessageExt message) {
            ALL.add(checked(message));
        }
    }

    @Service
    @RocketMQMessageListener(tlsEnable = TLS, topic = "spring-messages", consumerGroup = "spring-tags", selectorExpression = "a || b")
    public static class ByTag implements RocketMQListener<MessageExt> {
        @Override
        public void onMessage(MessageExt message) {
            BY_TAG.add(checked(message));
        }
    }

    @Service
    @RocketMQMessageListener(tlsEnable = TLS, topic = "spring-messages", consumerGroup = "spring-sql", selectorType = SelectorType.SQL92,
            selectorExpression = "kind = 'async' AND n > 5")
    public static class BySql implements RocketMQListener<MessageExt> {
        @Override
        public void onMessage(MessageExt message) {
            BY_SQL.add(checked(message));
        }
    }

    @Service
    @RocketMQMessageListener(tlsEnable = TLS, topic = "spring-ordered", consumerGroup = "spring-ordered", consumeMode = ConsumeMode.ORDERLY)
    public static class Ordered implements RocketMQListener<MessageExt> {
        @Override
        public void onMessage(MessageExt message) {
            String key = checked(message);
            int number = Integer.parseInt(message.getUserProperty("n"));
            int expected = NEXT.getOrDefault(key, 0);
            if (number > expected) {
                FAULTS.add(key + ": message " + number + " came before " + expected);
            }
            // A lower one was sent twice, or is delivered again.
            if (number == expected) {
                NEXT.put(key, number + 1);
            }
        }
    }

    @Service
    @RocketMQMessageListener(tlsEnable = TLS, topic = "spring-delayed", consumerGroup = "spring-delayed")
    public static class Delayed implements RocketMQListener<MessageExt> {
        @Override
        public void onMessage(MessageExt message) {
            DELAYED.putIfAbsent(checked(message), System.currentTimeMillis());
        }
    }

    @Service
    @RocketMQMessageListener(tlsEnable = TLS, topic = "spring-objects", consumerGroup = "spring-objects")
    public static class Orders implements RocketMQListener<Order> {
        @Override
        public void onMessage(Order order) {
            ORDERS.add(order.id + " " + order.paid);
        }
    }

    @Service
    @RocketMQMessageListener(tlsEnable = TLS, topic = "spring-requests", consumerGroup = "spring-requests")
    public static class Answers implements RocketMQReplyListener<String, String> {
        @Override
        public String onMessage(String question) {
            return "answer to " + question;
        }
    }

    @Service
    @RocketMQMessageListener(tlsEnable = TLS, topic = "spring-transactions", consumerGroup = "spring-transactions")
    public static class Committed implements RocketMQListener<MessageExt> {
        @Override
        public void onMessage(MessageExt message) {
            COMMITTED.add(checked(message));
        }
    }

    /** Decides as the argument of the send says. Commits when the broker asks. */
    @RocketMQTransactionListener
    public static class Transactions implements RocketMQLocalTransactionListener {
        final Set<String> checked = ConcurrentHashMap.newKeySet();

        @Override
        public RocketMQLocalTransactionState executeLocalTransaction(Message message, Object decision) {
            return RocketMQLocalTransactionState.valueOf((String) decision);
        }

        @Override
        public RocketMQLocalTransactionState checkLocalTransaction(Message message) {
            checked.add(String.valueOf(message.getHeaders().get(RocketMQHeaders.PREFIX + RocketMQHeaders.KEYS)));
            return RocketMQLocalTransactionState.COMMIT;
        }
    }
}
