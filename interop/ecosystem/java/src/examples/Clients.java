package ledgermq.interop;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.function.Predicate;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.ClientConfig;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.exception.MQClientException;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.common.constant.PermName;
import org.apache.rocketmq.common.consumer.ConsumeFromWhere;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageExt;
import org.apache.rocketmq.common.message.MessageRequestMode;
import org.apache.rocketmq.remoting.RPCHook;
import org.apache.rocketmq.remoting.protocol.route.BrokerData;
import org.apache.rocketmq.remoting.protocol.route.QueueData;
import org.apache.rocketmq.remoting.protocol.route.TopicRouteData;
import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** The producer and the admin client that all cases share, and their consumers. */
final class Clients {
    static final RPCHook USER = signer("INTEROP_ACCESS_KEY", "INTEROP_SECRET_KEY");
    private static final int TIMEOUT_MS = 20_000;
    /** The shortest that the client accepts. A message whose acknowledgement is lost comes again while the run lasts. */
    private static final int LEASE_MS = 5_000;

    final DefaultMQProducer producer = configured(new DefaultMQProducer("producers", USER), "producer");
    final DefaultMQAdminExt admin = configured(new DefaultMQAdminExt(signer("INTEROP_ADMIN_KEY", "INTEROP_ADMIN_SECRET")), "admin");

    Clients() throws MQClientException {
        producer.setSendMsgTimeout(TIMEOUT_MS);
        producer.start();
        admin.start();
    }

    static <T extends ClientConfig> T configured(T client, String instance) {
        client.setNamesrvAddr(System.getenv("NAMESRV_ADDR"));
        client.setInstanceName(instance);
        return client;
    }

    static Message message(String topic, int number) {
        return new Message(topic, "a", "key-" + number, ("body " + number).getBytes(StandardCharsets.UTF_8));
    }

    static String describe(Message message, int attempt) {
        String body = new String(message.getBody(), StandardCharsets.UTF_8);
        return body + ", tag " + message.getTags() + ", keys " + message.getKeys() + ", attempt " + attempt;
    }

    static SendResult stored(SendResult result) {
        if (result.getSendStatus() != SendStatus.SEND_OK) {
            throw new IllegalStateException("the status of a send is " + result.getSendStatus());
        }
        return result;
    }

    /** A push consumer, not yet started, in the consumer group of a case. */
    static DefaultMQPushConsumer consumer(String name, String topic, Predicate<MessageExt> fails) throws MQClientException {
        DefaultMQPushConsumer consumer = configured(new DefaultMQPushConsumer(name, USER), name);
        consumer.setConsumeFromWhere(ConsumeFromWhere.CONSUME_FROM_FIRST_OFFSET);
        consumer.setConsumeThreadMin(2);
        consumer.setPopInvisibleTime(LEASE_MS);
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            MessageExt message = messages.get(0);
            Report.delivered(name, describe(message, message.getReconsumeTimes()));
            return fails.test(message) ? ConsumeConcurrentlyStatus.RECONSUME_LATER : ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        return consumer;
    }

    /** The brokers from which a topic is read. */
    List<BrokerData> brokers(String topic) throws Exception {
        TopicRouteData route = admin.examineTopicRouteInfo(topic);
        List<String> readable =
                route.getQueueDatas().stream().filter(queues -> PermName.isReadable(queues.getPerm())).map(QueueData::getBrokerName).toList();
        return route.getBrokerDatas().stream().filter(broker -> readable.contains(broker.getBrokerName())).toList();
    }

    /** Lets the brokers assign the queues of a consumer, and lease their messages to it. */
    void usePop(DefaultMQPushConsumer consumer, String topic, List<BrokerData> brokers) throws Exception {
        for (BrokerData broker : brokers) {
            admin.setMessageRequestMode(broker.selectBrokerAddr(), topic, consumer.getConsumerGroup(), MessageRequestMode.POP, 8, TIMEOUT_MS);
        }
        consumer.setClientRebalance(false);
    }

    private static RPCHook signer(String keyVariable, String secretVariable) {
        String key = System.getenv(keyVariable);
        return key == null ? null : new AclClientRPCHook(new SessionCredentials(key, System.getenv(secretVariable)));
    }
}
