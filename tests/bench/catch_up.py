#!/usr/bin/env python3
"""How fast a replica applies a stream that it is behind: the ingress with more and more cores, beside a standalone Valkey.

usage: catch_up.py [--commands 5000000] [--rounds 5] [--cores 1 2] [--every-tenth "PUBLISH a b"]

This program is the master. It sends SETs of 64 bytes on a million keys from a file, which takes little CPU, and waits for
the acknowledgement. The first round creates the keys and is not counted. Rounds alternate; shown are medians.
"""
import argparse, random, socket, tempfile, time

from servers import Client, Server, median, ours, peer

EMPTY_SNAPSHOT = b"REDIS0010\xff" + bytes(8)


class Link:
    """A replica that is connected to this program."""

    def __init__(self, template: str, room: int = 10):
        listener = socket.create_server(("127.0.0.1", 0))
        self.server = Server(f"{template} --replicaof 127.0.0.1 {listener.getsockname()[1]}", room=room)
        self.link, self.offset = Client(listener.accept()[0]), 0
        while (name := self.request()[0].upper()) != b"PSYNC":
            self.link.send(b"+PONG\r\n" if name == b"PING" else b"+OK\r\n")
        self.link.send(b"+FULLRESYNC %s 0\r\n$%d\r\n%s" % (b"a" * 40, len(EMPTY_SNAPSHOT), EMPTY_SNAPSHOT))
        self.request()

    def request(self) -> list[bytes]:
        while self.link.file.peek(1)[:1] == b"\n":
            self.link.file.read(1)
        return self.link.read()

    def seconds_for(self, stream) -> tuple[float, float]:
        """The time and the CPU time until the replica has applied `stream`."""
        start, cpu, ask = time.monotonic(), self.server.cpu_seconds(), Client.encode(["REPLCONF", "GETACK", "*"])
        self.offset += self.link.socket.sendfile(stream, 0)
        self.link.send(ask)
        while int(self.request()[2]) < self.offset:
            pass
        self.offset += len(ask)
        return time.monotonic() - start, self.server.cpu_seconds() - cpu


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--commands", type=int, default=5_000_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--cores", type=int, nargs="+", default=[1, 2])
    parser.add_argument("--every-tenth", type=str.split, help="a command in the place of every tenth SET")
    options = parser.parse_args()
    stream = tempfile.TemporaryFile()
    command = Client.encode(["SET", "key:%06d", "v" * 64]).replace(b"$8\r\nkey", b"$10\r\nkey")
    other = options.every_tenth and Client.encode(options.every_tenth)
    stream.writelines(other if other and number % 10 == 0 else command % random.randrange(1_000_000) for number in range(options.commands))
    stream.flush()
    patient = "--repl-timeout 3600"
    links = {"valkey": Link(peer("valkey", f"--cluster-enabled no {patient}"))}
    for cores in options.cores:
        links[f"{cores} cores"] = Link(f"{ours(cores=cores)} --ingress-port {{other_port}} {patient}", 2 * cores + 2)
    rounds = [[link.seconds_for(stream) for link in links.values()] for _ in range(1 + options.rounds)][1:]
    figures = [[median(values) for values in zip(*runs)] for runs in zip(*rounds)]
    for name, (seconds, cpu) in zip(links, figures):
        threads, _ = links[name].server.threads()
        print(f"{name:9} {options.commands / seconds / 1e6:.2f} million a second, {figures[0][0] / seconds:.2f} times Valkey's;"
              f" {cpu / options.commands * 1e6:.2f} us of CPU for each, {max(threads.values()) / threads.total():.0%} of it on the busiest thread")


if __name__ == "__main__":
    main()
