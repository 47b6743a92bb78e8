"""replicated.py BINARY: runs kubernetes-replicated.yaml in network namespaces, and restarts its pods at new addresses."""

import os
import sys

from pods import SECRET, Cluster, isolate, kubernetes, wait_until

isolate()
(SECRET / "secret.conf").write_text("requirepass app-1\nmasterauth app-1\ncluster-secret bus-1\n")
group = Cluster(os.path.abspath(sys.argv[1]), lambda: kubernetes("kubernetes-replicated.yaml"), {"password": "app-1"})
group.start(group.pods)
with group.logs_on_failure():
    writes = 0
    for pods, orderly in [([], True), *(([pod], True) for pod in group.pods), (group.pods[:1], False), (group.pods, True)]:
        for pod in pods if orderly else []:
            pod.terminate()
        for pod in pods:
            pod.remove(orderly)
        group.start(pods)
        seconds = wait_until("all are ready", lambda: [pod.name for pod in group.pods if not all(probe(pod) for probe in pod.probes)])
        for pod in group.pods:
            writes += 1
            assert group.node(pod).incr("writes") == writes
        print(f"{len(pods)} restarted, ready after {seconds:.1f} s", flush=True)
