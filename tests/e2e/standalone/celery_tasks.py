"""Celery with Sentinel as its broker and for its results. See applications.rs."""

import os
import time

import kombu.exceptions
import redis
from celery import Celery
from celery.contrib.testing.worker import start_worker
from redis.sentinel import Sentinel

OF_FAILOVER = (redis.ConnectionError, redis.ReadOnlyError, redis.exceptions.ExecAbortError, kombu.exceptions.OperationalError)

ports = os.environ["SENTINEL_PORTS"].split()
master = Sentinel([("127.0.0.1", int(port)) for port in ports]).master_for("main")
url = ";".join(f"sentinel://127.0.0.1:{port}/1" for port in ports)
app = Celery("tasks", broker=url, backend=url)
app.conf.broker_transport_options = app.conf.result_backend_transport_options = {"master_name": "main"}


@app.task
def double(number):
    return number * 2


with start_worker(app, perform_ping_check=False, pool="threads", concurrency=2, loglevel="WARNING", startup_timeout=60):
    # A failover can lose a task or its result, so none is waited for.
    pending = {}
    while True:
        time.sleep(0.05)
        try:
            number = master.incr("sent:celery")
            pending[number] = double.delay(number)
            pending = dict(list(pending.items())[-10:])
            for number in [number for number, result in pending.items() if result.ready()]:
                # A task fails if its result could not be stored.
                result = pending.pop(number).result
                if isinstance(result, Exception):
                    raise result
                assert result == number * 2, result
                master.zadd("done:celery", {number: number})
        except OF_FAILOVER as error:
            print(repr(error), flush=True)
