import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.pubsub.RedisPubSubAdapter;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executors;
import org.springframework.data.redis.cache.*;
import org.springframework.data.redis.connection.*;
import org.springframework.data.redis.connection.lettuce.*;
import org.springframework.data.redis.connection.stream.*;
import org.springframework.data.redis.core.*;
import org.springframework.data.redis.core.script.RedisScript;
import org.springframework.data.redis.listener.*;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.Session;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.events.SessionExpiredEvent;

/** Spring Data Redis and Spring Session, on their default driver, Lettuce. */
class SpringUser {
    static LettuceConnectionFactory connect() {
        var seed = LettuceUser.uri(Main.SEEDS.get(0));
        var servers = Main.CLUSTER ? new RedisClusterConfiguration(Main.SEEDS) : new RedisStandaloneConfiguration(seed.getHost(), seed.getPort());
        servers.setUsername(Main.USER);
        servers.setPassword(Main.PASSWORD);
        var client = LettuceClientConfiguration.builder().commandTimeout(LettuceUser.TIMEOUT);
        if (Main.TUNED) client.clientOptions(LettuceUser.tunedOptions());
        var factory = new LettuceConnectionFactory(servers, client.useSsl().build());
        factory.afterPropertiesSet();
        return factory;
    }

    static void start() {
        var factory = connect();
        var redis = new StringRedisTemplate(factory);
        var listeners = new RedisMessageListenerContainer();
        listeners.setConnectionFactory(factory);
        listeners.afterPropertiesSet();
        new Feature("spring:template").append(redis.opsForList()::rightPush);
        var script = RedisScript.of(Main.PUSH, Long.class);
        new Feature("spring:script").append((key, value) -> redis.execute(script, List.of(key), value));
        var stream = new Feature("spring:stream");
        for (String key : stream.keys) redis.opsForStream().createGroup(key, "group");
        stream.append((key, value) -> {
            redis.opsForStream().add(key, Map.of("value", value));
            var entries = redis.opsForStream().read(Consumer.from("group", "me"), StreamOffset.create(key, ReadOffset.lastConsumed()));
            redis.opsForStream().acknowledge("group", entries.get(0));
        });
        var topic = new Feature("spring:pubsub");
        listeners.addMessageListener((message, pattern) -> topic.inbox.add(new String(message.getBody())), new PatternTopic("*spring:pubsub"));
        var cache = RedisCacheManager.create(factory).getCache("cache");
        new Feature("spring:cache").repeat((key, value) -> {
            cache.evictIfPresent(key);
            Main.await("the loaded value", () -> value.equals(cache.get(key, () -> value)));
            Main.await("the cached value", () -> value.equals(cache.get(key, String.class)));
        });
        sessions(factory, listeners);
        listeners.start();
        topic.publish(redis::convertAndSend);
    }

    static void sessions(LettuceConnectionFactory factory, RedisMessageListenerContainer listeners) {
        var redis = new RedisTemplate<String, Object>();
        redis.setConnectionFactory(factory);
        redis.setKeySerializer(RedisSerializer.string());
        redis.setHashKeySerializer(RedisSerializer.string());
        redis.afterPropertiesSet();
        var sessions = new RedisIndexedSessionRepository(redis);
        sessions.afterPropertiesSet();
        Feature stored = new Feature("spring:session"), expiry = new Feature("spring:session-expiry");
        sessions.setApplicationEventPublisher(event -> {
            if (event instanceof SessionExpiredEvent expired) expiry.inbox.add(expired.getSessionId());
        });
        if (Main.CLUSTER) listenOnAllNodes((RedisClusterClient) factory.getNativeClient(), sessions);
        else listeners.addMessageListener(sessions, new ChannelTopic(sessions.getSessionExpiredChannel()));
        stored.repeat((key, value) -> {
            var session = sessions.createSession();
            session.setAttribute("value", value);
            sessions.save(session);
            stored.report("wrote", "spring:session:sessions:" + session.getId() + " sessionAttr:value");
            Main.check(value.equals(sessions.findById(session.getId()).getAttribute("value")), "another session");
        });
        var expiring = new ArrayDeque<Session>();
        expiry.repeat((key, value) -> {
            var session = sessions.createSession();
            session.setMaxInactiveInterval(Duration.ofSeconds(1));
            sessions.save(session);
            expiring.add(session);
            if (expiring.peek().getCreationTime().plusSeconds(2).isAfter(Instant.now())) return;
            String id = expiring.remove().getId();
            // Spring does the same once a minute, because a server may be slow to find an expired key.
            redis.hasKey("spring:session:sessions:expires:" + id);
            if (!expiry.attempt(() -> Main.await("the event", () -> expiry.inbox.remove(id)))) expiring.clear();
        });
    }

    /** Spring would listen on one node, which reports only its own keys. */
    static void listenOnAllNodes(RedisClusterClient client, RedisIndexedSessionRepository sessions) {
        var subscriber = client.connectPubSub();
        var workers = Executors.newCachedThreadPool();
        subscriber.setNodeMessagePropagation(true);
        subscriber.addListener(new RedisPubSubAdapter<String, String>() {
            public void message(String channel, String key) {
                workers.submit(() -> sessions.onMessage(new DefaultMessage(channel.getBytes(), key.getBytes()), null));
            }
        });
        subscriber.sync().all().commands().subscribe(sessions.getSessionExpiredChannel());
    }
}
