"""RQ, which tries a job again if its worker has lost it. See ../jobs.py."""
from redis import Redis
from rq import Queue, Retry, SimpleWorker

from notes import URL, keep_sending, note

queue = Queue(connection=Redis.from_url(URL))
keep_sending(lambda name: queue.enqueue(note, name, retry=Retry(max=10), job_timeout=10, result_ttl=0))
SimpleWorker([queue.name], connection=Redis.from_url(URL), maintenance_interval=5, worker_ttl=20).work(logging_level="WARNING")
