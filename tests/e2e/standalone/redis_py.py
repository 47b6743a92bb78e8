"""redis-py through Sentinel: writes in transactions on the master, and reads them on a replica. See applications.rs."""

import os
import time

import redis
from redis.sentinel import Sentinel

sentinel = Sentinel([("127.0.0.1", int(port)) for port in os.environ["SENTINEL_PORTS"].split()])
master, replica = sentinel.master_for("main"), sentinel.slave_for("main")
while True:
    time.sleep(0.05)
    try:
        number = master.incr("sent:redis-py")
        master.pipeline(transaction=True).set("redis-py:a", number).set("redis-py:b", number).execute()
        first, second = replica.mget("redis-py:a", "redis-py:b")
        assert first == second, (first, second)
        if first:
            master.zadd("done:redis-py", {first: int(first)})
    except (redis.ConnectionError, redis.ReadOnlyError, redis.exceptions.ExecAbortError) as error:
        print(repr(error), flush=True)
