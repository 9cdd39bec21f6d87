package ledgermq.interop;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.apache.rocketmq.client.consumer.DefaultMQPullConsumer;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.PullResult;
import org.apache.rocketmq.client.consumer.PullStatus;
import org.apache.rocketmq.client.impl.factory.MQClientInstance;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.common.message.MessageQueue;
import org.apache.rocketmq.remoting.protocol.route.BrokerData;
import org.apache.rocketmq.remoting.protocol.route.TopicRouteData;

/**
 * Light queues: a message names them in a property, and is sent to a parent topic. They have no route, so a consumer is given the
 * brokers of the parent, each with the queue 0.
 */
@SuppressWarnings("deprecation")
final class LightQueues {
    private static final String PREFIX = "%LMQ%";
    private static final int MESSAGES = 30;

    private final Clients clients;

    LightQueues(Clients clients) {
        this.clients = clients;
    }

    void pull(String name) throws Exception {
        List<BrokerData> brokers = send(name);
        DefaultMQPullConsumer consumer = Clients.configured(new DefaultMQPullConsumer(name, Clients.USER), name);
        consumer.setRegisterTopics(new HashSet<>(Set.of(name)));
        consumer.start();
        consumer.getDefaultMQPullConsumerImpl().getRebalanceImpl().getmQClientFactory().updateTopicRouteInfoFromNameServer(name);
        for (MessageQueue queue : queues(name, brokers)) {
            PullResult result = consumer.pull(queue, "*", consumer.minOffset(queue), 8);
            while (result.getPullStatus() == PullStatus.FOUND) {
                result.getMsgFoundList().forEach(message -> Report.delivered(name, Clients.describe(message, 0)));
                result = consumer.pull(queue, "*", result.getNextBeginOffset(), 8);
            }
        }
    }

    void push(String name, boolean pops) throws Exception {
        List<BrokerData> brokers = send(name);
        DefaultMQPushConsumer consumer = Clients.consumer(name, PREFIX + name, message -> false);
        if (pops) {
            clients.usePop(consumer, PREFIX + name, brokers);
        }
        consumer.start();
        MQClientInstance instance = consumer.getDefaultMQPushConsumerImpl().getmQClientFactory();
        instance.updateTopicRouteInfoFromNameServer(name);
        TopicRouteData route = new TopicRouteData();
        route.setBrokerDatas(brokers);
        instance.getTopicRouteTable().put(PREFIX + name, route);
        if (!pops) {
            consumer.getDefaultMQPushConsumerImpl().updateTopicSubscribeInfo(PREFIX + name, queues(name, brokers));
        }
        instance.sendHeartbeatToAllBrokerWithLock();
        instance.rebalanceImmediately();
    }

    /** Sends messages for the light queue of a case, for another one, and for both. The first creates the parent. Returns its brokers. */
    private List<BrokerData> send(String name) throws Exception {
        String own = PREFIX + name;
        String other = own + "-other";
        List<String> targets = List.of(own, other, other + "," + own);
        for (int number = 0; number < MESSAGES; number++) {
            Message message = Clients.message(name, number);
            String target = targets.get(number % targets.size());
            message.putUserProperty("INNER_MULTI_DISPATCH", target);
            if (!target.equals(other)) {
                Report.expected(name, Clients.describe(message, 0));
            }
            Clients.stored(clients.producer.send(message));
        }
        Thread.sleep(Examples.ROUTE_MS);
        return clients.brokers(name);
    }

    private static Set<MessageQueue> queues(String name, List<BrokerData> brokers) {
        Set<MessageQueue> queues = new HashSet<>();
        brokers.forEach(broker -> queues.add(new MessageQueue(PREFIX + name, broker.getBrokerName(), 0)));
        return queues;
    }
}
