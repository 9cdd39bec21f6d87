package ledgermq.interop;

import java.lang.invoke.MethodHandles;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.LoaderClassPath;
import org.apache.rocketmq.client.producer.SendStatus;
import org.apache.rocketmq.remoting.netty.TlsSystemConfig;

/** The examples wait 3 s for an answer, and have no setting for it. A loaded machine needs longer, most of all for a batch of 1 MB. */
final class Timeouts {
    private static final int TIMEOUT_MS = 60_000;

    private Timeouts() {
    }

    /** Changes the timeouts in two classes of the client. Must run before Java loads them. */
    static void extend() throws Exception {
        ClassPool classes = ClassPool.getDefault();
        classes.appendClassPath(new LoaderClassPath(Timeouts.class.getClassLoader()));
        CtClass producer = classes.get("org.apache.rocketmq.client.producer.DefaultMQProducer");
        producer.getDeclaredMethod("getSendMsgTimeout").setBody("return " + TIMEOUT_MS + ";");
        load(producer, SendStatus.class);
        CtClass connections = classes.get("org.apache.rocketmq.remoting.netty.NettyRemotingClient");
        connections.getDeclaredMethod("invokeSync").insertBefore("$3 = Math.max($3, " + TIMEOUT_MS + "L);");
        load(connections, TlsSystemConfig.class);
    }

    private static void load(CtClass changed, Class<?> ofSamePackage) throws Exception {
        MethodHandles.privateLookupIn(ofSamePackage, MethodHandles.lookup()).defineClass(changed.toBytecode());
    }
}
