import java.util.HashMap;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.*;
import org.redisson.api.options.LocalCachedMapOptions;
import org.redisson.api.stream.*;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.*;

/** Redisson. In a cluster, it reads from replicas by default. */
class RedissonUser {
    static Config config(boolean isQuick) {
        var config = new Config().setUsername(Main.USER).setPassword(Main.PASSWORD).setCodec(StringCodec.INSTANCE);
        if (Main.CLUSTER) {
            var cluster = config.useClusterServers();
            Main.SEEDS.forEach(seed -> cluster.addNodeAddress("rediss://" + seed));
            if (isQuick) cluster.setScanInterval(1000).setMasterConnectionMinimumIdleSize(2).setSlaveConnectionMinimumIdleSize(2);
            if (Main.TUNED) cluster.setShardedSubscriptionMode(ShardedSubscriptionMode.OFF);
        } else {
            config.useSingleServer().setAddress("rediss://" + Main.SEEDS.get(0));
        }
        return config;
    }

    static void start() {
        var redis = Redisson.create(config(Main.TUNED));
        new Feature("redisson:pool").append((key, value) -> redis.getList(key).add(value));
        new Feature("redisson:pipeline").append((key, value) -> batch(redis, BatchOptions.defaults(), key, value));
        new Feature("redisson:transaction").append((key, value) -> {
            batch(redis, BatchOptions.defaults().executionMode(BatchOptions.ExecutionMode.IN_MEMORY_ATOMIC), key, value);
        });
        new Feature("redisson:script").append((key, value) -> {
            redis.getScript().eval(key, RScript.Mode.READ_WRITE, Main.PUSH, RScript.ReturnType.VALUE, List.<Object>of(key), value);
        });
        var stream = new Feature("redisson:stream");
        for (String key : stream.keys) redis.getStream(key).createGroup(StreamCreateGroupArgs.name("group").makeStream());
        stream.append((key, value) -> {
            var entries = redis.getStream(key);
            entries.add(StreamAddArgs.entry("value", value));
            entries.ack("group", entries.readGroup("group", "me", StreamReadGroupArgs.neverDelivered()).keySet().iterator().next());
        });
        var topic = new Feature("redisson:pubsub");
        for (String key : topic.keys) redis.getTopic(key).addListener(String.class, (channel, message) -> topic.inbox.add(message));
        topic.publish((key, value) -> redis.getTopic(key).publish(value));
        if (Main.CLUSTER) new Feature("redisson:replica").follow((key, value) -> redis.getBucket(key).set(value), key -> redis.getBucket(key).get());
        cache(redis);
        queue(redis);
        new Feature("redisson:lock").repeat((key, value) -> {
            var lock = redis.getLock(key + value);
            Main.check(lock.tryLockAsync(1).get(), "a new lock is taken");
            var waiter = lock.tryLockAsync(3, -1, TimeUnit.SECONDS, 2);
            Main.check(!lock.tryLockAsync(3).get(), "two holders");
            lock.unlockAsync(1).get();
            if (!waiter.get()) throw new Exception("the waiter was not woken");
            lock.unlockAsync(2).get();
        });
    }

    static void batch(RedissonClient redis, BatchOptions options, String key, String value) {
        var batch = redis.createBatch(options);
        batch.getList(key).addAsync(value);
        batch.getAtomicLong(key + ":count").incrementAndGetAsync();
        Main.check(batch.execute().getResponses().size() == 2, "a reply is missing");
    }

    /** The writer sends the value along, because the reader would otherwise cache what a replica had before. */
    static void cache(RedissonClient redis) {
        var cache = new Feature("redisson:cache");
        HashMap<String, RLocalCachedMap<String, String>> writers = new HashMap<>(), readers = new HashMap<>();
        for (String key : cache.keys) {
            var options = LocalCachedMapOptions.<String, String>name(key).syncStrategy(LocalCachedMapOptions.SyncStrategy.UPDATE);
            writers.put(key, redis.getLocalCachedMap(options));
            readers.put(key, redis.getLocalCachedMap(options));
        }
        cache.follow((key, value) -> writers.get(key).fastPut("field", value), key -> readers.get(key).get("field"));
    }

    /** A worker blocks on each queue, and keeps what it takes in a second list. */
    static void queue(RedissonClient redis) {
        var queue = new Feature("redisson:queue");
        for (String key : queue.keys) {
            queue.keepUp(() -> {
                while (true) queue.inbox.add(String.valueOf(redis.getBlockingQueue(key).takeLastAndOfferFirstTo(key + ":taken")));
            });
        }
        queue.publish((key, value) -> {
            redis.getDeque(key).addFirst(value);
            queue.report("wrote", key + " " + key + ":taken " + value);
        });
    }
}
