"""redis-py over TLS: one node, the cluster, values large and small. Arguments: port, file of the authority."""

import socket
import ssl
import sys

import redis

port, authority = int(sys.argv[1]), sys.argv[2]
tls = dict(host="127.0.0.1", port=port, ssl=True, ssl_ca_certs=authority)

cluster = redis.cluster.RedisCluster(**tls)
for i in range(200):
    cluster.set(f"key:{i}", i)
assert [int(cluster.get(f"key:{i}")) for i in range(200)] == list(range(200))

for size in (0, 1, 16_000, 16_384, 100_000, 5_000_000):
    value = bytes(i % 251 for i in range(1000)) * (size // 1000) + b"x" * (size % 1000)
    cluster.set("big", value)
    assert cluster.get("big") == value, size

node = redis.Redis(protocol=3, **tls)
pipeline = node.pipeline(transaction=False)
for i in range(1000):
    pipeline.echo(f"message {i}")
assert pipeline.execute() == [f"message {i}".encode() for i in range(1000)]

# The end of the handshake, a request and the end of the connection arrive together, while others shake hands too.
context, peers = ssl.create_default_context(cafile=authority), []
for _ in range(50):
    link, incoming, outgoing = socket.create_connection(("127.0.0.1", port), 60), ssl.MemoryBIO(), ssl.MemoryBIO()
    session = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    while not session.version():
        try:
            session.do_handshake()
        except ssl.SSLWantReadError:
            link.sendall(outgoing.read())
            incoming.write(link.recv(65536))
    session.write(b"PING\r\n")
    peers.append((link, incoming, outgoing, session))
for link, _, outgoing, _ in peers:
    link.sendall(outgoing.read())
    link.shutdown(socket.SHUT_WR)
for link, incoming, _, session in peers:
    incoming.write(link.makefile("rb").read())
    assert session.read() == b"+PONG\r\n"
