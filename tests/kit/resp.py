"""The RESP client of the project's Python programs."""
import socket


class Error(RuntimeError):
    """An error reply."""


class Client:
    """A connection to a local port or to (host, port), or an open socket.

    A reply is bytes (with `decodes`, a string), an integer, a list or None. A closed connection raises EOFError.
    """

    def __init__(self, to, timeout=300, decodes=False):
        if not isinstance(to, socket.socket):
            to = socket.create_connection(("127.0.0.1", to) if isinstance(to, int) else to, timeout)
        to.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket, self.file, self.decodes = to, to.makefile("rb"), decodes

    @staticmethod
    def encode(words):
        words = [word if isinstance(word, bytes) else str(word).encode() for word in words]
        return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)

    def send(self, data):
        self.socket.sendall(data)

    def call(self, *words, raises=True):
        self.send(self.encode(words))
        return self.read(raises)

    def read(self, raises=True):
        """The next reply. An Error is raised, or without `raises` returned."""
        line = self.file.readline()
        kind, text = line[:1], line[1:-2]
        if not line.endswith(b"\r\n"):
            raise EOFError("the server closed the connection")
        if kind == b"-":
            if raises:
                raise Error(text.decode(errors="replace"))
            return Error(text.decode(errors="replace"))
        if kind == b":":
            return int(text)
        if kind == b"_" or kind in b"$*" and text == b"-1":
            return None
        if kind in b"*~>%":
            return [self.read(raises) for _ in range(int(text) * (2 if kind == b"%" else 1))]
        if kind in b"$=":
            text = self.file.read(int(text))
            if self.file.read(2) != b"\r\n":
                raise EOFError("the server closed the connection")
        elif kind not in b"+,#(":
            raise ValueError(f"not a reply: {line}")
        return text.decode(errors="replace") if self.decodes else text

    def pipeline(self, commands, depth):
        """Sends encoded commands, `depth` at a time, and returns their replies."""
        replies = []
        for start in range(0, len(commands), depth):
            self.send(b"".join(commands[start:start + depth]))
            replies += [self.read() for _ in commands[start:start + depth]]
        return replies

    def drop_replies(self, requests):
        """Sends requests and reads their replies without parsing them. Raises if the first is an error."""
        end, tail = b"$7\r\nthe end\r\n", b""
        self.send(requests)
        self.send(b"*2\r\n$4\r\nECHO\r\n" + end)
        while not tail.endswith(end):
            more = self.file.read1(1 << 18)
            if not more or not tail and more[:1] == b"-":
                raise Error(more or "the server closed the connection")
            tail = tail[-len(end):] + more[-len(end):]

    def fields(self, *words):
        """The `name:value` lines of the reply to a command such as CLUSTER INFO."""
        text = self.call(*words)
        return dict(line.split(":", 1) for line in (text if self.decodes else text.decode()).split("\r\n") if ":" in line)

    def info(self, section):
        return self.fields("INFO", section)
