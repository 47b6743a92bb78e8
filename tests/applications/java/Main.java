import java.util.List;
import java.util.concurrent.Callable;

/** Runs the libraries that the arguments name. programs.py describes the environment and the output. */
public class Main {
    static final boolean CLUSTER = System.getenv("MODE").equals("cluster"), TUNED = System.getenv("TUNED") != null;
    static final String USER = System.getenv("APP_USER"), PASSWORD = System.getenv("APP_PASSWORD"), READER = System.getenv("READER");
    static final List<String> SEEDS = List.of(System.getenv("SEEDS").split(" ")), TAGS = List.of(System.getenv("TAGS").split(" "));
    static final long INTERVAL = Long.parseLong(System.getenv("INTERVAL"));
    static final String PUSH = "return redis.call('RPUSH', KEYS[1], ARGV[1])";

    public static void main(String[] names) {
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        for (String name : names) {
            switch (name) {
                case "lettuce" -> LettuceUser.start();
                case "jedis" -> JedisUser.start();
                case "redisson" -> RedissonUser.start();
                case "spring" -> SpringUser.start();
                case "locks" -> Locks.start();
                default -> throw new IllegalArgumentException(name);
            }
        }
        Feature.THREADS.forEach(Thread::start);
        System.out.println("ready");
    }

    /** A result that no fault excuses. */
    static class Wrong extends RuntimeException {
        Wrong(String what) {
            super(what);
        }
    }

    static void check(boolean holds, String otherwise) {
        if (!holds) throw new Wrong(otherwise);
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        for (int pause = 1; !condition.call(); pause *= 2) {
            if (pause > 512) throw new Exception("waited a second for " + what);
            sleep(pause);
        }
    }

    static void sleep(long milliseconds) {
        try {
            Thread.sleep(Math.max(0, milliseconds));
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }
}
