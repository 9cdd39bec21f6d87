package ledgermq.interop;

import static ledgermq.interop.RocketMq4.USER;
import static ledgermq.interop.RocketMq4.await;
import static ledgermq.interop.RocketMq4.message;
import static ledgermq.interop.RocketMq4.require;

import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import ledgermq.interop.RocketMq4.Scenario;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeOrderlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerOrderly;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;

/** A consumer whose lookup of an offset fails, as it does when the node is killed at that moment. */
final class OlderLookups {
    private static final String TOPIC = "older-lookup";
    /** The code of the request for a committed offset. */
    private static final int COMMITTED = 14;
    /** An ordered consumer looks its offset up when it takes a queue, and again before its first pull. */
    private static final int BEFORE_THE_FIRST_PULL = 2;

    private final RocketMq4 clients;

    OlderLookups(RocketMq4 clients) {
        this.clients = clients;
    }

    Map<String, Scenario> scenarios() {
        return Map.of("a failed lookup of an offset", this::failedLookup);
    }

    private void failedLookup() throws Exception {
        DefaultMQProducer producer = clients.started(new DefaultMQProducer(TOPIC + "-senders", USER));
        List<String> keys = List.of("one", "two", "three");
        for (String key : keys) {
            producer.send(message(TOPIC, "a", key), (queues, sent, none) ->
                    queues.stream().filter(queue -> queue.getQueueId() == 0).findFirst().orElseThrow(), null);
        }
        Failing hook = new Failing();
        DefaultMQPushConsumer consumer =
                clients.configured(new DefaultMQPushConsumer(TOPIC, hook, new AllocateMessageQueueAveragely()));
        List<String> arrived = new CopyOnWriteArrayList<>();
        consumer.subscribe(TOPIC, "*");
        consumer.registerMessageListener((MessageListenerOrderly) (messages, context) -> {
            OlderConsumers.take(arrived, messages);
            return ConsumeOrderlyStatus.SUCCESS;
        });
        consumer.start();
        await("the messages after a failed lookup", () -> arrived.size() >= keys.size());
        require(hook.lookups.get() >= BEFORE_THE_FIRST_PULL, "no lookup has failed");
        require(arrived.equals(keys), "they arrived as " + arrived);
        consumer.shutdown();
        producer.shutdown();
    }

    /** Lets one lookup for queue 0 fail. */
    private static final class Failing implements RPCHook {
        private final AtomicInteger lookups = new AtomicInteger();

        @Override
        public void doBeforeRequest(String address, RemotingCommand request) {
            if (USER != null) {
                USER.doBeforeRequest(address, request);
            }
            if (request.getCode() != COMMITTED) {
                return;
            }
            request.makeCustomHeaderToNet();
            Map<String, String> fields = request.getExtFields();
            String topic = fields.get("topic");
            boolean isOurs = topic.endsWith(TOPIC) && !topic.startsWith("%RETRY%") && fields.get("queueId").equals("0");
            if (isOurs && lookups.incrementAndGet() == BEFORE_THE_FIRST_PULL) {
                throw new IllegalStateException("the test lets this lookup fail");
            }
        }

        @Override
        public void doAfterResponse(String address, RemotingCommand request, RemotingCommand response) {
            // Answers stay as they are.
        }
    }
}
