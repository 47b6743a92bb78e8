"""The libraries: their versions, the servers that their suites expect, and the tests that run.

Left out are tests without a server, and those that name another host or need Docker, a proxy, certificates or a module that
Ringmaster lacks.
"""

import re
from pathlib import Path

from .languages import Go, Java
from .servers import Servers

SMALL_PUBSUB_BUFFER = "client-output-buffer-limit pubsub 256k 128k 5"


def go_redis(servers: Servers, part: str) -> None:
    for port in 6379, 6390, 6391, 6392, 9121, 9122, 9123:
        servers.standalone(port)
    for port in 26379, 26380, 26381:
        servers.sentinel(port, "sentinel monitor go-redis-test 127.0.0.1 9121 2", "sentinel failover-timeout go-redis-test 10000")
    servers.cluster(16600, replicas=3)


def rueidis(servers: Servers, part: str) -> None:
    servers.cluster(7001) if part == "cluster" else servers.standalone(6379)


def asynq(servers: Servers, part: str) -> None:
    servers.cluster(7000) if "cluster" in part else servers.standalone(6379)


def jedis(servers: Servers, part: str) -> None:
    if part == "modules":
        return servers.standalone(6479)
    users = ["user deploy on allcommands allkeys >verify", "user acljedis on allcommands allkeys >fizzbuzz"]
    servers.standalone(6379, *users, SMALL_PUBSUB_BUFFER, password="foobared")
    if part == "cluster":
        servers.cluster(7479, password="cluster")
        for port in 7379, 7382:
            servers.nodes(port, 3, "cluster-node-timeout 1500", password="cluster")
        return
    servers.standalone(6380, password="foobared")
    servers.standalone(6381, password="foobared")
    servers.standalone(6382, "replicaof 127.0.0.1 6381", password="foobared")
    servers.standalone(6383, "replicaof localhost 6379", password="foobared")
    servers.standalone(6386, "maxmemory-policy allkeys-lfu")
    servers.standalone(6388)
    servers.standalone(6389, "replicaof 127.0.0.1 6388")
    servers.standalone(6479)
    for port in 26380, 26382:
        servers.sentinel(port, "sentinel monitor mymaster 127.0.0.1 6381 1", "sentinel auth-pass mymaster foobared")


def lettuce(servers: Servers, part: str) -> None:
    servers.standalone(6479, SMALL_PUBSUB_BUFFER)
    if part == "modules":
        return servers.standalone(16379)
    servers.cluster(7379, [(0, 11999), (12000, 16383)], replicas=2)
    if part == "cluster-modules":
        servers.cluster(36379)
    elif part == "cluster":
        servers.nodes(7383, 1, "cluster-node-timeout 1000")
        servers.nodes(7384, 1, "cluster-node-timeout 1000")
        servers.nodes(7385, 1, password="foobared")
    else:
        servers.sentinel(26379, "sentinel monitor mymaster 127.0.0.1 6479 1")
        for port in 6480, 6481, 6482, 6483:
            servers.standalone(port)


def spring(servers: Servers, part: str) -> None:
    servers.standalone(6379, "notify-keyspace-events Ex")
    servers.sentinel(26379, "sentinel monitor mymaster 127.0.0.1 6379 2")
    servers.cluster(7379, replicas=1)


def redisson(servers: Servers, part: str) -> None:
    servers.standalone(6379)
    servers.cluster(7000, replicas=3)


def without_containers(sources: Path) -> None:
    """Redisson's suite has no setting for an outside server. This points its shared server and its shared cluster at ours."""
    server = 'new GenericContainer(IMAGE) { public void start() {} public Integer getFirstMappedPort() { return 6379; } }'
    cluster = 'Config ours = new Config(); ours.useClusterServers().addNodeAddress("redis://127.0.0.1:7000");'
    cluster += " ClusterData data = new ClusterData(null, Redisson.create(ours), null);"
    file = sources / "org/redisson/RedisDockerTest.java"
    text = file.read_text().replace("CONTAINER = createContainer()", f"CONTAINER = {server}")
    text = re.sub(r"(?<=redissonCluster == null\) \{)\s*ClusterData data = createCluster\(\);", cluster, text)
    file.write_text(text.replace("createCluster() {\n", "createCluster() { org.testcontainers.DockerClientFactory.instance();\n"))


GINKGO = ".", "-test.run=^TestGinkgoSuite$", "-ginkgo.skip=Client creation|ParseURL|Sentinel resolution"
GINKGO += ("-ginkgo.skip-file=(internal|error)_test|tls_|array_|probabilistic|timeseries|vectorset",)
JEDIS = r"(commands\.(jedis|unified|commandobjects)\..*|csc\..*Cache.*|prefix\..*|jedis\.\w*(Jedis|JedisPool|Pipelining|Transaction|V2|Client))(Test|IT)"
MODULES = "(?i:json|search)"

LIBRARIES = {
    "go-redis": Go(
        "github.com/redis/go-redis/v9@v9.24.1",
        go_redis,
        {
            "standalone": (*GINKGO, "-ginkgo.skip-file=osscluster|json|search"),
            "cluster": (*GINKGO, "-ginkgo.focus-file=osscluster"),
            "modules": (*GINKGO, "-ginkgo.focus-file=json|search"),
        },
        {"REDIS_VERSION": "8.8", "RCE_DOCKER": "true"},
    ),
    "rueidis": Go(
        "github.com/redis/rueidis@v1.0.80",
        rueidis,
        {
            "standalone": (".", "^Test(SingleClientIntegration$|Negative|UnblockOnCancel(Reuses|Concurrent))"),
            "cluster": (".", "^TestClusterClientIntegration$"),
            "locks": ("rueidislock", "^Test"),
        },
    ),
    "asynq": Go(
        "github.com/hibiken/asynq@v0.26.0",
        asynq,
        {
            "standalone": (".", "^Test"),
            "cluster": (".", "^Test", "-redis_cluster"),
            "scripts": ("internal/rdb", "^Test"),
            "cluster-scripts": ("internal/rdb", "^Test", "-redis_cluster"),
        },
    ),
    "jedis": Java(
        "redis/jedis",
        "v7.5.3",
        "redis.clients:jedis:7.5.3",
        jedis,
        {
            "standalone": f"^(?!.*([Cc]luster|{MODULES})).*{JEDIS}",
            "cluster": f"^(?=.*[Cc]luster)(?!.*{MODULES}).*{JEDIS}",
            "modules": rf"^(?=.*{MODULES})(?!.*[Cc]luster).*\.(modules|commands)\..*(Test|IT)",
        },
        r"mocked|\.tls\.|SSL|MultiDb|VectorSet|Bloom|Cuckoo|CountMin|TDigest|Top[kK]|TimeSeries|\.ModuleTest|\.SentinelCommandsTest"
        r"|InvalidStartNode|search\.(Create|Query)Test",
    ),
    "lettuce": Java(
        "redis/lettuce",
        "7.7.0.RELEASE",
        "io.lettuce:lettuce-core:7.7.0.RELEASE",
        lettuce,
        {
            "standalone": r"core\.((commands|dynamic|pubsub|masterreplica|reliability|support)\..*|\w+)IntegrationTests",
            "cluster": r"core\.cluster\..*IntegrationTests",
            "modules": r"core\.(json|search)\.(?!.*(Cluster|Routing)).*IntegrationTests",
            "cluster-modules": r"core\.(json|search)\..*(Cluster|Routing).*IntegrationTests",
        },
        r"[sS]sl|PartiallyDown|Mtls|UnixDomain|Sentinel|\.http\.|VSim|Array\w*Integ|AsyncConnectionProvider|SocketOptions|invalidHost|RunOnlyOnce"
        r"|Consolidated|Providerl|issue2612|routeCommandTo(NoAddr|Forbidden)",
    ),
    "spring-data-redis": Java(
        "spring-projects/spring-data-redis",
        "4.1.1",
        "org.springframework.data:spring-data-redis:4.1.1",
        spring,
        {
            "connections": r"\.(LettuceConnection(Transaction)?Integration|(Lettuce|Jedis)ClusterConnection)Tests",
            "templates": r"redis\.(core|listener|repository|stream|support\.atomic)\..*IntegrationTests|cache\.\w*Cache(Writer)?Tests",
        },
        r"\.cdi\.|ContainerXml",
    ),
    "redisson": Java(
        "redisson/redisson",
        "redisson-4.7.0",
        "org.redisson:redisson:4.7.0",
        redisson,
        {
            "locks": r"\.Redisson(Lock|FencedLock|SpinLock|ReadWriteLock|Semaphore|PermitExpirableSemaphore|CountDownLatch|RateLimiter)Test",
            "queues": r"\.Redisson(BlockingQueue|BlockingDeque|Deque|Stream|ReliableTopic|ShardedTopic|TopicPattern)Test",
            "caches": r"\.Redisson(MapCache|MapCacheNative|LocalCachedMap|SetCache|ClientSideCaching)Test",
            "data": r"\.Redisson(Atomic(Long|Double)|Batch|BitSet|BloomFilter|Buckets?|Function|Geo|HyperLogLog|Keys|List|Map|Script|SetReactive"
            r"|(Lex|Scored)SortedSet|(List|Set)Multimap|TimeSeries)Test",
            "modules": r"\.Redisson(JsonBuckets?|Search)Test",
        },
        # These start thousands of clients or send millions of requests.
        r"Concurrency|MultiInstance|Performance|BigRequest|ConnectionLeak|MemoryAtomic|WriteTimeout|SubscriptionsPerConnection",
        module="redisson",
        adapt=without_containers,
    ),
}
