#!/usr/bin/env python3
"""A save must end although the storage thread loses its CPU for 150 ms after any call of io_uring. Needs strace.

usage: preempted.py [BINARY]
"""
import select, subprocess, sys

from servers import standalone

PERIOD = 9

server = standalone("ours", binary=sys.argv[1] if sys.argv[1:] else None)
server.client.call("SAVE")
thread = min(int(number) for name, number in server.threads()[0] if name == "storage")
for first in list(range(1, PERIOD + 1)) * 2:
    delay = f"inject=io_uring_enter:delay_exit=150000:when={first}+{PERIOD}"
    with subprocess.Popen(f"strace -o /dev/null -p {thread} -e trace=io_uring_enter -e {delay}".split(), stderr=subprocess.PIPE) as tracer:
        if b"attached" not in (line := tracer.stderr.readline()):
            sys.exit(line.decode())
        server.client.send(b"SAVE\r\n")
        has_ended = select.select([server.client.socket], [], [], 20)[0]
        tracer.terminate()
    if not has_ended:
        sys.exit(f"the save hangs if call {first} of every {PERIOD} is delayed")
    server.client.read()
print("all saves have ended")
