# promtool test rules rules_test.yml
rule_files:
  - rules.yml

tests:
  - name: a node stops answering
    interval: 1m
    input_series:
      - series: 'up{job="isonomia", instance="n1"}'
        values: 1x9 0x30
    alert_rule_test:
      - alertname: IsonomiaNodeNotScraped
        eval_time: 11m
      - alertname: IsonomiaNodeNotScraped
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: isonomia, instance: n1, severity: warning}
            exp_annotations:
              summary: "n1 cannot be scraped. See: isonomia members"

  - name: a handover is no alert, but no leader is
    interval: 1m
    input_series:
      - series: 'isonomia_raft_is_leader{node="n1"}'
        values: 1x4 0x30
      - series: 'isonomia_raft_is_leader{node="n2"}'
        values: 0x4 1x4 0x30
    alert_rule_test:
      - alertname: IsonomiaNoLeader
        eval_time: 9m
      - alertname: IsonomiaNoLeader
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No scraped node leads. See: isonomia status --stale"

  - name: one election is no alert
    interval: 1m
    input_series:
      - series: 'isonomia_raft_term{node="n1"}'
        values: 2x4 3x4 4+1x10
    alert_rule_test:
      - alertname: IsonomiaFrequentElections
        eval_time: 11m
      - alertname: IsonomiaFrequentElections
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The leader keeps changing. See: isonomia events"

  - name: a problem outlasts a change of the leader, and counts once
    interval: 1m
    input_series:
      - series: 'isonomia_cluster_problems{instance="n1", code="service_unavailable", severity="critical", system="shop", service="db"}'
        values: 1 1 stale
      - series: 'isonomia_cluster_problems{instance="n2", code="service_unavailable", severity="critical", system="shop", service="db"}'
        values: _ 1 1 1
      - series: 'isonomia_cluster_problems{instance="n2", code="single_voter", severity="info"}'
        values: 1x5
    alert_rule_test:
      - alertname: IsonomiaProblem
        eval_time: 1m
      - alertname: IsonomiaProblem
        eval_time: 2m
        exp_alerts:
          - exp_labels: {system: shop, service: db, code: service_unavailable, severity: critical}
            exp_annotations:
              summary: "The cluster reports service_unavailable. See: isonomia status --all"

  - name: a restart of the agent is none of the service
    interval: 1m
    input_series:
      - series: 'isonomia_service_restarts_total{system="shop", service="db", node="n1"}'
        values: 50x4 0x4 1+1x10
    alert_rule_test:
      - alertname: IsonomiaServiceRestarts
        eval_time: 10m
      - alertname: IsonomiaServiceRestarts
        eval_time: 18m
        exp_alerts:
          - exp_labels: {system: shop, service: db, severity: warning}
            exp_annotations:
              summary: "db keeps restarting. See: isonomia logs db --system shop"

  - name: memory near the limit
    interval: 1m
    input_series:
      - series: 'isonomia_service_memory_bytes{system="shop", service="db", node="n1"}'
        values: 80x14 95x20
      - series: 'isonomia_service_memory_reserved_bytes{system="shop", service="db", node="n1"}'
        values: 100x40
    alert_rule_test:
      - alertname: IsonomiaServiceNearMemoryLimit
        eval_time: 20m
      - alertname: IsonomiaServiceNearMemoryLimit
        eval_time: 26m
        exp_alerts:
          - exp_labels: {system: shop, service: db, node: n1, severity: warning}
            exp_annotations:
              summary: "db on n1 is near its memory limit. See: isonomia top --sort memory"

  - name: a disk fills
    interval: 1m
    input_series:
      - series: 'isonomia_node_disk_used_bytes{node="n1"}'
        values: 80x14 95x20
      - series: 'isonomia_node_disk_capacity_bytes{node="n1"}'
        values: 100x40
    alert_rule_test:
      - alertname: IsonomiaDiskNearlyFull
        eval_time: 20m
      - alertname: IsonomiaDiskNearlyFull
        eval_time: 26m
        exp_alerts:
          - exp_labels: {node: n1, severity: warning}
            exp_annotations:
              summary: "The disk of n1 is nearly full. See: isonomia top nodes"

  - name: damage that is not healed
    interval: 1m
    input_series:
      - series: 'isonomia_store_damaged_objects{node="n1"}'
        values: 0x14 2x20
    alert_rule_test:
      - alertname: IsonomiaStoreDamaged
        eval_time: 20m
      - alertname: IsonomiaStoreDamaged
        eval_time: 26m
        exp_alerts:
          - exp_labels: {node: n1, severity: warning}
            exp_annotations:
              summary: "The store of n1 is damaged. Run: isonomia check"

  - name: a day without a backup
    interval: 1m
    input_series:
      - series: 'isonomia_cluster_last_backup_timestamp_seconds{remote="s3"}'
        values: -93000x15 # the test begins at time 0
    alert_rule_test:
      - alertname: IsonomiaBackupOld
        eval_time: 9m
      - alertname: IsonomiaBackupOld
        eval_time: 11m
        exp_alerts:
          - exp_labels: {remote: s3, severity: warning}
            exp_annotations:
              summary: "Remote s3 has had no backup for over a day. See: isonomia backup status"
