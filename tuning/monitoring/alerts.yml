# Alert rules for Prometheus. Add this file to rule_files.
groups:
  - name: ringmaster
    rules:
      - alert: RingmasterDown
        expr: up == 0 and on (job, instance) last_over_time(ringmaster_cores[1d])
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} is not responding" }
      - alert: RingmasterCoreSilent
        expr: ringmaster_cores > count without (core) (ringmaster_core_up)
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "A core of {{ $labels.instance }} is hung or blocked by a long-running command" }
      # The server has the list of health checks, so these two rules cover new checks too.
      - alert: RingmasterHealthCritical
        expr: max without (core) (ringmaster_health_check_failing{severity="critical"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations: { summary: "{{ $labels.instance }} is refusing commands: {{ $labels.check }}" }
      - alert: RingmasterHealthWarning
        expr: max without (core) (ringmaster_health_check_failing{severity="warning"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} fails the health check {{ $labels.check }}" }
      - alert: RingmasterReplicaLags
        expr: ringmaster_replication_replica_lag_seconds > 10
        for: 2m
        labels: { severity: warning }
        annotations: { summary: "Replica {{ $labels.replica }} has not acknowledged the replication stream for over 10 seconds" }
      - alert: RingmasterGroupUnstable
        expr: changes(ringmaster_group_epoch[15m]) > 5
        labels: { severity: warning }
        annotations: { summary: "The group of {{ $labels.instance }} keeps changing its master" }
      - alert: RingmasterMemoryNearlyFull
        expr: sum without (core) (ringmaster_memory_bytes) / (ringmaster_maxmemory_bytes > 0) > 0.9
          unless sum without (core) (rate(ringmaster_keys_evicted_total[15m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "{{ $labels.instance }} is above 90% of maxmemory and is not evicting keys" }
      - alert: RingmasterCoreFull
        expr: rate(ringmaster_busy_seconds_total[5m]) > 0.9
        for: 15m
        labels: { severity: warning }
        annotations: { summary: "Core {{ $labels.core }} of {{ $labels.instance }} is more than 90% busy" }
      - alert: RingmasterConnectionsRejected
        expr: increase(ringmaster_connections_rejected_total[5m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations: { summary: "Core {{ $labels.core }} of {{ $labels.instance }} is rejecting connections" }
