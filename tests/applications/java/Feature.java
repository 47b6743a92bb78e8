import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;

/** One use of a library, which a thread repeats and reports. */
class Feature {
    interface Step {
        void run(String key, String value) throws Exception;
    }

    interface Work {
        void run() throws Exception;
    }

    /** They start when all libraries have connected. */
    static final List<Thread> THREADS = new ArrayList<>();

    private final String name;
    final String[] keys;
    /** What a subscriber has received. */
    final Set<String> inbox = ConcurrentHashMap.newKeySet();

    Feature(String name) {
        this.name = name;
        keys = Main.TAGS.stream().map(tag -> tag + name).toArray(String[]::new);
    }

    void report(String event, String text) {
        System.out.println(System.currentTimeMillis() + " " + name + " " + event + " " + text.replace('\n', ' '));
    }

    boolean attempt(Work work) {
        try {
            work.run();
            return true;
        } catch (Exception error) {
            Throwable cause = error;
            while (cause.getCause() != null) cause = cause.getCause();
            report(error instanceof Main.Wrong ? "wrong" : "error", cause.toString());
            return false;
        }
    }

    /** Runs work such as a subscription again whenever it ends. */
    void keepUp(Work work) {
        THREADS.add(new Thread(() -> {
            while (true) {
                attempt(work);
                Main.sleep(Main.INTERVAL);
            }
        }, name));
    }

    /** Takes the keys in turn, but stays with one that fails, so that the gap between two successes is its outage. */
    void repeat(Step step) {
        report("begins", "");
        int[] turn = {Math.floorMod(name.hashCode(), keys.length)};
        keepUp(() -> {
            step.run(keys[turn[0] % keys.length], Long.toString(System.currentTimeMillis()));
            turn[0]++;
            report("ok", "");
        });
    }

    /** Repeats a step that adds the value to the list or stream at the key. */
    void append(Step step) {
        repeat((key, value) -> {
            step.run(key, value);
            report("wrote", key + " " + value);
        });
    }

    /** Repeats a step after which the value must reach the inbox. */
    void publish(Step step) {
        repeat((key, value) -> {
            step.run(key, value);
            Main.await("the message", () -> inbox.remove(value));
        });
    }

    /** Repeats a write that a cache or a replica must show soon. */
    void follow(Step write, Function<String, Object> read) {
        repeat((key, value) -> {
            write.run(key, value);
            Main.await("the new value", () -> value.equals(read.apply(key)));
        });
    }
}
