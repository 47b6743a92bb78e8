# promtool test rules alerts.test.yml: every alert fires for the instance "ill", and none for "well".
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'up{instance="well"}', values: 1+0x30 }
      - { series: 'up{instance="ill"}', values: 1 0+0x29 }
      - { series: 'ringmaster_cores{instance="well"}', values: 1+0x30 }
      - { series: 'ringmaster_cores{instance="ill"}', values: 2+0x30 }
      - { series: 'ringmaster_core_up{instance="well",core="0"}', values: 1+0x30 }
      - { series: 'ringmaster_core_up{instance="ill",core="0"}', values: 1+0x30 }
      - { series: 'ringmaster_health_check_failing{instance="well",core="0",check="cluster_down",severity="critical"}', values: 0+0x30 }
      - { series: 'ringmaster_health_check_failing{instance="ill",core="0",check="cluster_down",severity="critical"}', values: 0+0x30 }
      - { series: 'ringmaster_health_check_failing{instance="ill",core="1",check="cluster_down",severity="critical"}', values: 1+0x30 }
      - { series: 'ringmaster_health_check_failing{instance="well",core="0",check="half_of_votes",severity="warning"}', values: 0+0x30 }
      - { series: 'ringmaster_health_check_failing{instance="ill",core="0",check="half_of_votes",severity="warning"}', values: 1+0x30 }
      - { series: 'ringmaster_health_check_failing{instance="ill",core="1",check="half_of_votes",severity="warning"}', values: 1+0x30 }
      - { series: 'ringmaster_replication_replica_lag_seconds{instance="well",core="0"}', values: 1+0x30 }
      - { series: 'ringmaster_replication_replica_lag_seconds{instance="ill",core="0"}', values: 0+60x30 }
      - { series: 'ringmaster_group_epoch{instance="well"}', values: 1+0x20 2+0x9 }
      - { series: 'ringmaster_group_epoch{instance="ill"}', values: 1+1x30 }
      - { series: 'ringmaster_memory_bytes{instance="well",core="0"}', values: 95+0x30 }
      - { series: 'ringmaster_memory_bytes{instance="ill",core="0"}', values: 95+0x30 }
      - { series: 'ringmaster_maxmemory_bytes{instance="well"}', values: 0+0x30 }
      - { series: 'ringmaster_maxmemory_bytes{instance="ill"}', values: 100+0x30 }
      - { series: 'ringmaster_busy_seconds_total{instance="well",core="0"}', values: 0+30x30 }
      - { series: 'ringmaster_busy_seconds_total{instance="ill",core="0"}', values: 0+59x30 }
      - { series: 'ringmaster_connections_rejected_total{instance="well",core="0"}', values: 3+0x30 }
      - { series: 'ringmaster_connections_rejected_total{instance="ill",core="0"}', values: 0+1x30 }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples: [{ labels: '{instance="ill"}', value: 9 }]
    alert_rule_test:
      - alertname: RingmasterHealthWarning
        eval_time: 6m
        exp_alerts:
          - exp_labels: { instance: ill, check: half_of_votes, severity: warning }
            exp_annotations: { summary: ill fails the health check half_of_votes }
