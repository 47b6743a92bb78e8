import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;

/** Two Redisson clients that try to hold the same lock. */
class Locks {
    /** Longer than a master that is cut off goes on answering. */
    static final long HOLD_MS = 3000;
    static final AtomicLong OWNERS = new AtomicLong();

    record Held(String name, long since) {}

    static void start() {
        // In a cluster, Redisson itself waits for a replica, which could hide a fault of the server.
        var trusting = Redisson.create(RedissonUser.config(true).setCheckLockSyncedSlaves(false).setSlavesSyncTimeout(1));
        var usual = Redisson.create(RedissonUser.config(true));
        for (String tag : Main.TAGS) hold(tag, trusting, usual);
        var holders = new AtomicInteger();
        for (var client : List.of(trusting, usual)) contend(client.getLock("contended"), holders);
    }

    /** Takes new locks all the time, so that some are only just granted at each fault. The rival tries each one later. */
    static void hold(String tag, RedissonClient holder, RedissonClient rival) {
        Feature taken = new Feature("locks:taken" + tag), refused = new Feature("locks:refused" + tag);
        var queue = new LinkedBlockingQueue<Held>();
        taken.repeat((unused, value) -> {
            if (holder.getLock(tag + value).tryLock(0, 1, TimeUnit.HOURS)) queue.add(new Held(tag + value, System.currentTimeMillis()));
        });
        refused.report("begins", "");
        refused.keepUp(() -> {
            for (Held held; (held = queue.peek()) != null; queue.remove()) {
                Main.sleep(held.since + HOLD_MS - System.currentTimeMillis());
                if (rival.getLock(held.name).tryLock()) refused.report("wrong", "two holders of " + held.name);
                else refused.report("ok", "");
            }
        });
    }

    /** Waits for one lock, holds it under the watchdog, and releases it. */
    static void contend(RLock lock, AtomicInteger holders) {
        var feature = new Feature("locks:contended");
        feature.keepUp(() -> {
            long owner = OWNERS.incrementAndGet();
            try {
                if (!lock.tryLockAsync(2, -1, TimeUnit.SECONDS, owner).get()) return;
                boolean isAlone = holders.incrementAndGet() == 1;
                Main.sleep(2 * Main.INTERVAL);
                holders.decrementAndGet();
                Main.check(isAlone, "two holders");
                feature.report("ok", "");
            } finally {
                release(lock, owner);
            }
        });
    }

    /** A request that has failed may have taken the lock, and one that was repeated may have taken it twice. */
    static void release(RLock lock, long owner) throws InterruptedException {
        while (true) {
            try {
                lock.unlockAsync(owner).get();
            } catch (ExecutionException error) {
                if (error.getCause() instanceof IllegalMonitorStateException) return;
                Main.sleep(Main.INTERVAL);
            }
        }
    }
}
