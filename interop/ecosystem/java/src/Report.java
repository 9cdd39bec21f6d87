package ledgermq.interop;

import java.io.IOException;

/** Prints the lines that report.py describes. */
final class Report {
    /** The steps of a case, which get its name. */
    interface Steps {
        void run(String name) throws Exception;
    }

    private Report() {
    }

    static void expected(String name, String text) {
        write("expected", name, text);
    }

    static void delivered(String name, String text) {
        write("delivered", name, text);
    }

    static void failed(String name, String text) {
        write("failed", name, text);
    }

    /** Runs a case. Its error does not stop the other cases. */
    static void attempt(String name, Steps steps) {
        try {
            steps.run(name);
            write("sent", name, "");
        } catch (Exception error) {
            error.printStackTrace();
            Throwable cause = error;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            failed(name, cause.toString());
        }
    }

    /** Lets the consumers work until the standard input ends. */
    static void awaitEnd() throws IOException {
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }

    private static void write(String event, String name, String text) {
        System.out.println(event + " " + name + " " + text.replace("\n", "\\n"));
    }
}
