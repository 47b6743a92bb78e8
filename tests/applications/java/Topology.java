import io.lettuce.core.cluster.ClusterClientOptions;
import io.lettuce.core.cluster.ClusterTopologyRefreshOptions;
import io.lettuce.core.cluster.RedisClusterClient;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;
import org.redisson.Redisson;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.RedisClusterConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceClientConfiguration;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.StringRedisTemplate;
import redis.clients.jedis.HostAndPort;

/** A cluster client for topology.py. */
public class Topology {
    static final Duration PERIOD = Duration.ofSeconds(1);

    public static void main(String[] args) throws Exception {
        Arrays.stream(args).skip(2).forEach(connect(args[0], args[1]));
        System.out.println("ready");
        System.in.read();
        System.exit(0);
    }

    static ClusterClientOptions lettuceOptions(boolean asksAll) {
        var refresh = ClusterTopologyRefreshOptions.builder().enablePeriodicRefresh(PERIOD).dynamicRefreshSources(asksAll);
        return ClusterClientOptions.builder().topologyRefreshOptions(refresh.build()).build();
    }

    /** Returns a function that deletes a key. */
    static Consumer<String> connect(String library, String seed) {
        switch (library) {
            case "lettuce", "lettuce-tuned":
                var client = RedisClusterClient.create("redis://" + seed);
                client.setOptions(lettuceOptions(library.equals("lettuce")));
                return client.connect().sync()::del;
            case "spring":
                var options = LettuceClientConfiguration.builder().clientOptions(lettuceOptions(true)).build();
                var factory = new LettuceConnectionFactory(new RedisClusterConfiguration(List.of(seed)), options);
                factory.afterPropertiesSet();
                return new StringRedisTemplate(factory)::delete;
            case "jedis":
                var builder = redis.clients.jedis.RedisClusterClient.builder().nodes(Set.of(HostAndPort.from(seed)));
                return builder.topologyRefreshPeriod(PERIOD).build()::del;
            case "redisson", "redisson-tuned":
                var config = new Config();
                var cluster = config.useClusterServers().addNodeAddress("redis://" + seed).setScanInterval((int) PERIOD.toMillis());
                if (!library.equals("redisson")) cluster.setMasterConnectionMinimumIdleSize(2).setSlaveConnectionMinimumIdleSize(2);
                var redisson = Redisson.create(config);
                return key -> redisson.getBucket(key).delete();
            default:
                throw new IllegalArgumentException(library);
        }
    }
}
