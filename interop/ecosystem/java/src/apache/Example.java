package ledgermq.interop;

import java.io.OutputStream;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;

/** One run of a main class of rocketmq-example, with all that it prints. Runs share a process, because each start of Java takes seconds. */
final class Example {
    private static final String PACKAGE = "org.apache.rocketmq.example.";
    /** Each client has threads of its own, which inherit the run. */
    private static final InheritableThreadLocal<Example> CURRENT = new InheritableThreadLocal<>();

    static {
        System.setOut(diverted(System.out));
        System.setErr(diverted(System.err));
    }

    private final StringBuffer output = new StringBuffer();
    private final FutureTask<Void> main;

    /** Starts the class with this name, such as `simple.Producer`. */
    Example(String name, String... arguments) {
        main = new FutureTask<>(() -> {
            CURRENT.set(this);
            try {
                Class.forName(PACKAGE + name).getMethod("main", String[].class).invoke(null, (Object) arguments);
            } catch (InvocationTargetException error) {
                error.getCause().printStackTrace();
            }
            return null;
        });
        new Thread(main, name).start();
    }

    /** The output so far, with its errors. */
    String output() {
        return output.toString();
    }

    /** Waits until `main` returns, and returns the output. The threads of a consumer continue. */
    String awaitOutput() throws InterruptedException, ExecutionException {
        main.get();
        return output();
    }

    private static PrintStream diverted(PrintStream original) {
        return new PrintStream(new OutputStream() {
            @Override
            public void write(int value) {
                write(new byte[] {(byte) value}, 0, 1);
            }

            @Override
            public void write(byte[] bytes, int from, int length) {
                Example example = CURRENT.get();
                if (example == null) {
                    original.write(bytes, from, length);
                } else {
                    example.output.append(new String(bytes, from, length, StandardCharsets.ISO_8859_1));
                }
            }
        });
    }
}
