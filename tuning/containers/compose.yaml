# Three processes of two cores: three masters, each with a replica in another container.
# node/docs/install.md, "Containers", has the steps, and kubernetes.yaml the reasons for the settings.
# secret.conf sets requirepass and masterauth, and cluster-secret, which closes the cluster bus.
name: ringmaster

x-process: &process
  image: ringmaster
  entrypoint: [
    "ringmaster", "/run/secrets/secret.conf",
    "--cores", "2",
    "--dir", "/data",
    "--appendonly", "yes",
    "--ingress-parallel-scripts", "tagged",
    "--maxmemory", "3gb",
    "--cluster-seeds", "ringmaster-0 ringmaster-1 ringmaster-2",
    "--cluster-replicas", "1",
    "--cluster-role-balance", "auto",
    "--cluster-node-timeout", "5000",
    "--cluster-preferred-endpoint-type", "hostname",
    "--repl-diskless-sync-delay", "0",
    "--metrics-port", "9121"]
  secrets: [secret.conf]
  healthcheck:
    test: [CMD, curl, -fsS, "http://127.0.0.1:9121/readyz"]
    interval: 5s
    start_period: 30m
  restart: unless-stopped
  stop_grace_period: 60s
  mem_limit: 4g
  # Each core locks 256 KiB, counted over all containers of a user, and accepts 10,000 clients.
  ulimits: {memlock: 8388608, nofile: 65536}
  security_opt: ["seccomp=seccomp.json", "no-new-privileges"]
  cap_drop: [ALL]
  read_only: true

services:
  ringmaster-0:
    <<: *process
    command: ["--cluster-announce-hostname", "ringmaster-0"]
    volumes: ["data-0:/data"]
  ringmaster-1:
    <<: *process
    command: ["--cluster-announce-hostname", "ringmaster-1"]
    volumes: ["data-1:/data"]
  ringmaster-2:
    <<: *process
    command: ["--cluster-announce-hostname", "ringmaster-2"]
    volumes: ["data-2:/data"]

volumes: {data-0: {}, data-1: {}, data-2: {}}

secrets:
  secret.conf: {file: secret.conf}
