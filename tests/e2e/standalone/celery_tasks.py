"""Celery with Sentinel as its broker. See applications.rs."""

import logging
import os
import sys
import time

import kombu.exceptions
import redis
from celery import Celery
from celery.contrib.testing.worker import start_worker
from redis.sentinel import Sentinel

OF_FAILOVER = (redis.ConnectionError, redis.ReadOnlyError, redis.exceptions.ExecAbortError, kombu.exceptions.OperationalError)

ports = os.environ["SENTINEL_PORTS"].split()
master = Sentinel([("127.0.0.1", int(port)) for port in ports]).master_for("main")
app = Celery("tasks", broker=";".join(f"sentinel://127.0.0.1:{port}/1" for port in ports))
app.conf.broker_transport_options = {"master_name": "main"}


@app.task
def note(number):
    master.zadd("done:celery", {number: number})


def supervise(record):
    """Ends the process if the worker crashes. Starts it again if kombu has used a connection that it had discarded."""
    if record.levelno == logging.CRITICAL:
        error = record.exc_info and record.exc_info[1]
        print("the worker has crashed:", repr(error), flush=True)
        if isinstance(error, AttributeError) and "'NoneType' object has no attribute 'hostname'" in str(error):
            os.execv(sys.executable, [sys.executable, *sys.argv])
        os._exit(1)
    return True


logging.getLogger("celery.worker").addFilter(supervise)
with start_worker(app, perform_ping_check=False, pool="solo", loglevel="WARNING", startup_timeout=60):
    while True:
        time.sleep(0.1)
        try:
            note.delay(master.incr("sent:celery"))
        except OF_FAILOVER as error:
            print(repr(error), flush=True)
