package ledgermq.interop;

import java.nio.charset.StandardCharsets;
import org.apache.rocketmq.acl.common.AclClientRPCHook;
import org.apache.rocketmq.acl.common.SessionCredentials;
import org.apache.rocketmq.client.consumer.DefaultMQPushConsumer;
import org.apache.rocketmq.client.consumer.listener.ConsumeConcurrentlyStatus;
import org.apache.rocketmq.client.consumer.listener.MessageListenerConcurrently;
import org.apache.rocketmq.client.consumer.rebalance.AllocateMessageQueueAveragely;
import org.apache.rocketmq.client.producer.DefaultMQProducer;
import org.apache.rocketmq.client.producer.SendResult;
import org.apache.rocketmq.common.message.Message;
import org.apache.rocketmq.remoting.RPCHook;

/**
 * Consumes a topic, and first sends some messages to it, with traces of both. Arguments: the name servers, the topic, the consumer
 * group and the number of messages. The producer group is that of the consumer with "-producers". Prints a line for each message:
 * {@code sent KEY ID OFFSET_ID} or {@code got KEY}. Ends with its standard input.
 */
public final class Watched {
    private Watched() {
    }

    public static void main(String[] arguments) throws Exception {
        String nameServers = arguments[0];
        String topic = arguments[1];
        String group = arguments[2];
        String accessKey = System.getenv("INTEROP_ACCESS_KEY");
        RPCHook user =
                accessKey == null ? null : new AclClientRPCHook(new SessionCredentials(accessKey, System.getenv("INTEROP_SECRET_KEY")));
        DefaultMQProducer producer = new DefaultMQProducer(group + "-producers", user, true, null);
        producer.setNamesrvAddr(nameServers);
        producer.setInstanceName("producer");
        producer.start();
        for (int number = 0; number < Integer.parseInt(arguments[3]); number++) {
            String key = "key-" + number;
            Message message = new Message(topic, "red", key, ("body of " + key).getBytes(StandardCharsets.UTF_8));
            SendResult result = producer.send(message);
            say("sent " + key + " " + result.getMsgId() + " " + result.getOffsetMsgId());
        }
        DefaultMQPushConsumer consumer = new DefaultMQPushConsumer(group, user, new AllocateMessageQueueAveragely(), true, null);
        consumer.setNamesrvAddr(nameServers);
        consumer.setInstanceName("consumer");
        consumer.subscribe(topic, "*");
        consumer.registerMessageListener((MessageListenerConcurrently) (messages, context) -> {
            messages.forEach(message -> say("got " + message.getKeys()));
            return ConsumeConcurrentlyStatus.CONSUME_SUCCESS;
        });
        consumer.start();
        while (System.in.read() >= 0) {
            // The script writes nothing.
        }
        consumer.shutdown();
        producer.shutdown();
        System.exit(0);
    }

    private static synchronized void say(String line) {
        System.out.println(line);
        System.out.flush();
    }
}
