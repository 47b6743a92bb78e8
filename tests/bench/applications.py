#!/usr/bin/env python3
"""Which share of the requests of real applications takes the coordinator lock, on an ingress with an AOF and a replica.

Run it with tests/.venv/bin/python. The counts are those of INFO, and include the start and the end of each application.
If any request took the lock, a short second run records the scripts with MONITOR. Each is then called again alone, and listed
if that takes the lock.
"""
import argparse, ast, asyncio, contextlib, hashlib, multiprocessing, os, re, subprocess, tempfile

import units
from servers import Client, median, production

SIDEKIQ = """
Redis.silence_deprecations = true
COUNT, DONE = ENV['COUNT'].to_i, Queue.new
class Job
  include Sidekiq::Worker
  def perform = DONE << true
end
Sidekiq.options[:poll_interval_average] = 0.5
Sidekiq.on(:startup) do
  Thread.new do
    COUNT.times { |n| n % 10 == 0 ? Job.perform_in(0.1) : Job.set(queue: %w[high low][n % 2]).perform_async }
    COUNT.times { DONE.pop }
    Process.kill('TERM', Process.pid)
  end
end
"""

FLOWS = """
import { FlowProducer, Worker } from 'bullmq';
import Redis from 'ioredis';
const [port, count] = process.argv.slice(1).map(Number);
const options = () => ({ prefix: '{flows}', connection: new Redis({ host: '127.0.0.1', port, maxRetriesPerRequest: null }) });
const flows = new FlowProducer(options()), step = { name: 'step', queueName: 'steps' };
let done = 0;
new Worker('steps', async () => {}, options());
new Worker('ends', async () => {}, options()).on('completed', () => ++done === count && process.exit(0));
for (let n = 0; n < count; n++) await flows.add({ name: 'end', queueName: 'ends', children: [step, step] });
"""


def url(port):
    return f"redis://127.0.0.1:{port}/0"


def celery(port, count):
    from celery import Celery, chord
    from celery.contrib.testing.worker import start_worker
    app = Celery(broker=url(port), backend=url(port))

    @app.task
    def echo(value):
        return value

    with start_worker(app, perform_ping_check=False, pool="solo", loglevel="ERROR"):
        results = [echo.delay(n) for n in range(count)]
        assert [result.get(timeout=60) for result in results] == list(range(count))
        assert len(chord(echo.s(n) for n in range(10))(echo.s()).get(timeout=60)) == 10


def rq(port, count):
    from redis import Redis
    from rq import Queue, SimpleWorker
    redis = Redis.from_url(url(port))
    queues = [Queue(name, connection=redis) for name in ("high", "low")]
    jobs = [queues[n % 2].enqueue("operator.neg", n) for n in range(count)]
    SimpleWorker(queues, connection=redis).work(max_jobs=count, logging_level="ERROR")
    assert all(job.return_value() == -n for n, job in enumerate(jobs))


def sidekiq(port, count):
    with tempfile.NamedTemporaryFile("w", suffix=".rb", buffering=1) as file:
        file.write(SIDEKIQ)
        subprocess.run([*"sidekiq -c 5 -q high -q default -q low -r".split(), file.name], check=True, timeout=120,
                       env={**os.environ, "REDIS_URL": url(port), "COUNT": str(count)}, stdout=subprocess.DEVNULL)


def django_redis(port, count):
    from django.conf import settings
    from django.core.cache import cache
    settings.configure(CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url(port)}})
    for n in range(count):
        parts = {f"part:{n}:{part}": part for part in range(5)}
        with cache.lock(f"lock:{n}", timeout=60):
            cache.set_many(parts)
        assert cache.get_many(parts) == parts
        assert cache.get_or_set(f"views:{n}", 0) == 0 and cache.incr(f"views:{n}") == 1
        cache.delete_many(parts)


def limits(port, count):
    from limits import parse, storage, strategies
    limit = parse("5/minute")
    for name, strategy in strategies.STRATEGIES.items():
        limiter = strategy(storage.storage_from_string(url(port)))
        for n in range(count):
            limiter.hit(limit, name, str(n % 50))
            limiter.get_window_stats(limit, name, str(n % 50))


def bullmq(port, count):
    units.bullmq(port, 4 * count, [f"{{queue{n}}}" for n in range(8)])


def bullmq_flows(port, count):
    subprocess.run(["node", "--input-type=module", "-e", FLOWS, str(port), str(count)], cwd=os.path.dirname(units.HERE), check=True, timeout=120)


def dramatiq(port, count):
    from dramatiq import Worker, actor
    from dramatiq.brokers.redis import RedisBroker
    broker, done = RedisBroker(url=url(port), namespace="{dramatiq}"), []
    note, worker = actor(lambda n: done.append(n), actor_name="note", broker=broker), Worker(broker)
    worker.start()
    for n in range(count):
        note.send(n)
    broker.join(note.queue_name, timeout=60_000)
    worker.stop()
    assert sorted(done) == list(range(count))


def channels(port, count):
    from channels_redis.core import RedisChannelLayer

    async def exchange():
        layer = RedisChannelLayer(hosts=[url(port)])
        name = await layer.new_channel()
        await layer.group_add("room", name)
        for n in range(count):
            await layer.group_send("room", {"type": n})
            assert await layer.receive(name) == {"type": n}

    asyncio.run(exchange())


APPLICATIONS = {one.__name__: one for one in (celery, rq, sidekiq, django_redis, limits, bullmq, bullmq_flows, dramatiq, channels)}


def requests(server):
    """How many requests have taken the lock on the whole process, how many on their own cores, and how many there were."""
    ways = {name: int(n) for name, n in server.client.info("default").items() if name.startswith("ringmaster_ingress_requests_")}
    return ways["ringmaster_ingress_requests_locked"], ways["ringmaster_ingress_requests_held"], sum(ways.values())


def run(server, name, count):
    """Runs an application in a process of its own, so that its connections end with it. Returns its `requests`."""
    server.client.call("FLUSHALL", "SYNC")
    before = requests(server)
    process = multiprocessing.get_context("fork").Process(target=APPLICATIONS[name], args=(server.client_port, count))
    process.start()
    process.join()
    if process.exitcode:
        raise SystemExit(f"{name} has failed")
    return [new - old for new, old in zip(requests(server), before)]


def cpu_seconds(server, name, count):
    start = server.cpu_seconds()
    run(server, name, count)
    return server.cpu_seconds() - start


def scripts(server, name):
    """The last call of each script of an application, by its SHA-1."""
    monitor, calls = Client(server.client_port), {}
    monitor.call("MONITOR")
    run(server, name, 10)
    server.client.call("ECHO", "the end")
    while not (line := monitor.read().decode()).endswith('"the end"'):
        words = [ast.literal_eval("b" + word) for word in re.findall(r'"(?:\\.|[^"\\])*"', line)]
        if words[0].upper().startswith(b"EVAL"):
            calls[words[1].decode() if b"SHA" in words[0].upper() else hashlib.sha1(words[1]).hexdigest()] = words
    monitor.call("RESET")
    return calls


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cores", type=int, default=32)
    parser.add_argument("--jobs", type=int, default=400, help="of each application; BullMQ does four times as many")
    parser.add_argument("--scripts", default="tagged", help="the value of ingress-parallel-scripts")
    parser.add_argument("--before", metavar="BINARY", help="also show the master's CPU time relative to that of this binary")
    parser.add_argument("applications", nargs="*", default=list(APPLICATIONS), help=" ".join(APPLICATIONS))
    options = parser.parse_args()
    directives = f"--ingress-standalone yes --ingress-parallel-scripts {options.scripts}"
    server, _ = production("ours", directives, options.cores)
    before = options.before and production("ours", directives, options.cores, binary=os.path.abspath(options.before))[0]
    for name in options.applications:
        locked, held, total = run(server, name, options.jobs)
        print(f"{name:13}{locked / total:7.2%} serialized ({locked} of {total} requests), {held / total:.1%} hold their cores", flush=True)
        if before:
            ratios = [cpu_seconds(server, name, options.jobs) / cpu_seconds(before, name, options.jobs) for _ in range(5)]
            print(f"    CPU time: {median(ratios):.2f} (median of 5 runs in turn, {min(ratios):.2f} to {max(ratios):.2f})", flush=True)
        for sha, call in scripts(server, name).items() if locked else ():
            for _ in range(2):  # the first call may have to fetch the script from another core
                earlier = requests(server)[0]
                with contextlib.suppress(RuntimeError):  # its job may be gone
                    server.client.call(*call)
            if requests(server)[0] > earlier:
                text = " ".join(server.client.call("SCRIPT", "SHOW", sha).decode().split())
                print(f"    {sha[:8]}, {int(call[2])} keys: {text[:90]}", flush=True)


if __name__ == "__main__":
    main()
