import io.lettuce.core.*;
import io.lettuce.core.api.StatefulConnection;
import io.lettuce.core.cluster.*;
import io.lettuce.core.cluster.api.async.RedisClusterAsyncCommands;
import io.lettuce.core.cluster.api.sync.RedisClusterCommands;
import io.lettuce.core.cluster.pubsub.StatefulRedisClusterPubSubConnection;
import io.lettuce.core.pubsub.*;
import io.lettuce.core.support.ConnectionPoolSupport;
import io.lettuce.core.support.caching.*;
import java.time.Duration;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;
import org.apache.commons.pool2.impl.GenericObjectPoolConfig;

/** Lettuce. Its transactions and its cache need a plain connection. */
class LettuceUser {
    static final Duration TIMEOUT = Main.TUNED ? Duration.ofSeconds(10) : RedisURI.DEFAULT_TIMEOUT_DURATION;

    static RedisURI uri(String address) {
        var uri = RedisURI.create("rediss://" + Main.USER + ":" + Main.PASSWORD + "@" + address);
        uri.setTimeout(TIMEOUT);
        return uri;
    }

    static ClusterClientOptions tunedOptions() {
        var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(Duration.ofSeconds(5)).dynamicRefreshSources(false).build();
        var socket = SocketOptions.builder().connectTimeout(Duration.ofSeconds(3)).build();
        return ClusterClientOptions.builder().topologyRefreshOptions(refresh).socketOptions(socket).build();
    }

    static void start() {
        if (Main.CLUSTER) cluster();
        else plain();
    }

    static void cluster() {
        var client = RedisClusterClient.create(Main.SEEDS.stream().map(LettuceUser::uri).toList());
        if (Main.TUNED) client.setOptions(tunedOptions());
        var shared = client.connect();
        var reader = client.connect();
        reader.setReadFrom(ReadFrom.REPLICA_PREFERRED);
        commands(shared.sync(), shared.async(), reader.sync());
        pool(client::connect, connection -> connection.sync());
        messages(shared.sync(), client::connectPubSub);
    }

    static void plain() {
        var client = RedisClient.create(uri(Main.SEEDS.get(0)));
        var shared = client.connect();
        var reader = client.connect(uri(Main.READER)).sync();
        reader.readOnly();
        commands(shared.sync(), shared.async(), reader);
        pool(client::connect, connection -> connection.sync());
        messages(shared.sync(), client::connectPubSub);
        var own = client.connect();
        new Feature("lettuce:transaction").append((key, value) -> {
            if (own.isMulti()) own.sync().discard();
            own.sync().multi();
            own.sync().rpush(key, value);
            own.sync().incr("count" + key.hashCode());
            var result = own.sync().exec();
            Main.check(result.get(0).equals(result.get(1)), "half a transaction");
        });
        cache(client, shared.sync());
    }

    static void commands(RedisClusterCommands<String, String> redis, RedisClusterAsyncCommands<String, String> async,
            RedisClusterCommands<String, String> reader) {
        new Feature("lettuce:pipeline").append((key, value) -> {
            var pushed = async.rpush(key, value);
            var spread = async.mget("a", "b", "c");
            pushed.get();
            Main.check(spread.get().size() == 3, "the reply of another command");
        });
        new Feature("lettuce:script").append((key, value) -> {
            try {
                redis.evalsha(redis.digest(Main.PUSH), ScriptOutputType.INTEGER, new String[] {key}, value);
            } catch (RedisNoScriptException unknown) {
                redis.eval(Main.PUSH, ScriptOutputType.INTEGER, new String[] {key}, value);
            }
        });
        var stream = new Feature("lettuce:stream");
        for (String key : stream.keys) redis.xgroupCreate(XReadArgs.StreamOffset.latest(key), "group", XGroupCreateArgs.Builder.mkstream());
        stream.append((key, value) -> {
            redis.xadd(key, "value", value);
            var entries = redis.xreadgroup(Consumer.from("group", "me"), XReadArgs.StreamOffset.lastConsumed(key));
            redis.xack(key, "group", entries.get(entries.size() - 1).getId());
        });
        new Feature("lettuce:replica").follow(redis::set, reader::get);
    }

    static <C extends StatefulConnection<String, String>> void pool(Supplier<C> connect, Function<C, RedisClusterCommands<String, String>> sync) {
        var pool = ConnectionPoolSupport.createGenericObjectPool(connect, new GenericObjectPoolConfig<C>());
        new Feature("lettuce:pool").append((key, value) -> {
            try (C connection = pool.borrowObject()) {
                sync.apply(connection).rpush(key, value);
            }
        });
    }

    static void messages(RedisClusterCommands<String, String> redis, Supplier<StatefulRedisPubSubConnection<String, String>> connect) {
        Feature classic = new Feature("lettuce:pubsub"), sharded = new Feature("lettuce:sharded-pubsub");
        var subscriber = connect.get();
        subscriber.addListener(new RedisPubSubAdapter<>() {
            public void message(String channel, String message) {
                classic.inbox.add(message);
            }

            public void smessage(String channel, String message) {
                sharded.inbox.add(message);
            }
        });
        if (subscriber instanceof StatefulRedisClusterPubSubConnection<?, ?> all) all.setNodeMessagePropagation(true);
        subscriber.sync().subscribe(classic.keys);
        classic.publish(redis::publish);
        // Lettuce does not follow a channel to another node.
        sharded.publish((key, value) -> {
            if (redis.spublish(key, value) > 0) return;
            subscriber.sync().ssubscribe(key);
            redis.spublish(key, value);
        });
    }

    /** After a reconnection, Lettuce neither empties the cache nor turns tracking on again. */
    static void cache(RedisClient client, RedisClusterCommands<String, String> writer) {
        var connection = client.connect();
        var values = new ConcurrentHashMap<String, String>();
        var cache = ClientSideCaching.create(CacheAccessor.forMap(values), connection);
        var tracks = new AtomicBoolean();
        connection.addListener(new RedisConnectionStateListener() {
            public void onRedisDisconnected(RedisChannelHandler<?, ?> handler) {
                tracks.set(false);
            }
        });
        new Feature("lettuce:cache").follow(writer::set, key -> {
            if (!tracks.get()) {
                connection.sync().clientTracking(TrackingArgs.Builder.enabled());
                tracks.set(true);
                values.clear();
            }
            return cache.get(key);
        });
    }
}
