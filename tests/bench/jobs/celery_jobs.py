"""Celery, with late acknowledgements. See ../jobs.py."""
from celery import Celery

from notes import URL, keep_sending, note

app = Celery("notes", broker=URL)
app.conf.update(task_acks_late=True, broker_transport_options={"visibility_timeout": 10})
keep_sending(app.task(note).delay)
app.worker_main(["--quiet", "worker", "--pool", "solo", "--without-mingle", "--without-gossip"])
