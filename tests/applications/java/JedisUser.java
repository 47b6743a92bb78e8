import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import redis.clients.jedis.*;
import redis.clients.jedis.csc.*;
import redis.clients.jedis.exceptions.JedisNoScriptException;
import redis.clients.jedis.params.XReadGroupParams;
import redis.clients.jedis.util.JedisClusterCRC16;

/** Jedis. */
class JedisUser {
    static DefaultJedisClientConfig.Builder login() {
        return DefaultJedisClientConfig.builder().ssl(true).user(Main.USER).password(Main.PASSWORD);
    }

    static UnifiedJedis connect(DefaultJedisClientConfig.Builder login, String plainAddress, Cache cache) {
        if (!Main.CLUSTER) return RedisClient.builder().hostAndPort(HostAndPort.from(plainAddress)).clientConfig(login.build()).cache(cache).build();
        var builder = RedisClusterClient.builder().nodes(Main.SEEDS.stream().map(HostAndPort::from).collect(Collectors.toSet()));
        if (Main.TUNED) builder.maxAttempts(20).maxTotalRetriesDuration(Duration.ofSeconds(20)).topologyRefreshPeriod(Duration.ofSeconds(5));
        return builder.clientConfig(login.build()).cache(cache).build();
    }

    static void start() {
        var redis = connect(login(), Main.SEEDS.get(0), null);
        new Feature("jedis:pool").append(redis::rpush);
        new Feature("jedis:pipeline").append((key, value) -> {
            try (var pipeline = redis.pipelined()) {
                var pushed = pipeline.rpush(key, value);
                var last = pipeline.lindex(key, -1);
                pipeline.sync();
                Main.check(pushed.get() > 0 && value.equals(last.get()), "a pipeline out of order");
            }
        });
        new Feature("jedis:transaction").append((key, value) -> {
            try (var transaction = redis instanceof RedisClusterClient cluster
                    ? new Transaction(cluster.getConnectionFromSlot(JedisClusterCRC16.getSlot(key)), true, true) : redis.multi()) {
                var length = transaction.rpush(key, value);
                var count = transaction.incr(Main.CLUSTER ? key + ":count" : "count" + key.hashCode());
                transaction.exec();
                Main.check(length.get().equals(count.get()), "half a transaction");
            }
        });
        String digest = redis.scriptLoad(Main.PUSH);
        new Feature("jedis:script").append((key, value) -> {
            try {
                redis.evalsha(digest, List.of(key), List.of(value));
            } catch (JedisNoScriptException unknown) {
                redis.eval(Main.PUSH, List.of(key), List.of(value));
            }
        });
        var stream = new Feature("jedis:stream");
        for (String key : stream.keys) redis.xgroupCreate(key, "group", StreamEntryID.XGROUP_LAST_ENTRY, true);
        stream.append((key, value) -> {
            redis.xadd(key, StreamEntryID.NEW_ENTRY, Map.of("value", value));
            var streams = redis.xreadGroup("group", "me", new XReadGroupParams(), Map.of(key, StreamEntryID.XREADGROUP_UNDELIVERED_ENTRY));
            for (var entry : streams.get(0).getValue()) redis.xack(key, "group", entry.getID());
        });
        messages(redis);
        var cached = connect(login().resp3(), Main.SEEDS.get(0), new DefaultCache(1000) {
            /** Otherwise Jedis refuses Valkey for its name. */
            public boolean compatibilityMode() {
                return true;
            }
        });
        new Feature("jedis:cache").follow(redis::set, key -> {
            cached.get(key);
            String value = cached.get(key);
            Main.check(cached.getCache().getStats().getHitCount() > 0, "nothing is cached");
            return value;
        });
        var reader = connect(login().readOnlyForRedisClusterReplicas(), Main.READER, null);
        new Feature("jedis:replica").follow(redis::set, key -> reader instanceof RedisClusterClient cluster
                ? cluster.executeCommandToReplica(new CommandObject<>(new CommandArguments(Protocol.Command.GET).key(key), BuilderFactory.STRING))
                : reader.get(key));
    }

    static void messages(UnifiedJedis redis) {
        var classic = new Feature("jedis:pubsub");
        classic.keepUp(() -> redis.subscribe(new JedisPubSub() {
            public void onMessage(String channel, String message) {
                classic.inbox.add(message);
            }
        }, classic.keys));
        classic.publish(redis::publish);
        if (!(redis instanceof RedisClusterClient cluster)) return;
        var sharded = new Feature("jedis:sharded-pubsub");
        for (String key : sharded.keys) {
            sharded.keepUp(() -> cluster.ssubscribe(new JedisShardedPubSub() {
                public void onSMessage(String channel, String message) {
                    sharded.inbox.add(message);
                }
            }, key));
        }
        sharded.publish(cluster::spublish);
    }
}
