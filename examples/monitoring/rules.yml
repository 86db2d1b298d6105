# IsonomiaProblem passes on all that the cluster itself finds: missing instances, overdue snapshots, old off-site copies.
# The other rules cover what it cannot report, and trends.
groups:
  - name: isonomia
    rules:
      - alert: IsonomiaNodeNotScraped
        expr: up{job="isonomia"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped. See: isonomia members"

      - alert: IsonomiaNoLeader
        expr: absent(isonomia_raft_is_leader == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No scraped node leads. See: isonomia status --stale"

      - alert: IsonomiaFrequentElections
        expr: changes(max(isonomia_raft_term)[30m:1m]) > 4
        labels:
          severity: warning
        annotations:
          summary: "The leader keeps changing. See: isonomia events"

      - alert: IsonomiaProblem
        expr: max by (code, severity, system, service, node) (isonomia_cluster_problems{severity!="info"})
        for: 2m
        annotations:
          summary: "The cluster reports {{ $labels.code }}. See: isonomia status --all"

      - alert: IsonomiaServiceRestarts
        expr: sum by (system, service) (increase(isonomia_service_restarts_total[30m])) > 5
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.service }} keeps restarting. See: isonomia logs {{ $labels.service }} --system {{ $labels.system }}"

      - alert: IsonomiaServiceNearMemoryLimit
        expr: isonomia_service_memory_bytes / isonomia_service_memory_reserved_bytes > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.service }} on {{ $labels.node }} is near its memory limit. See: isonomia top --sort memory"

      - alert: IsonomiaDiskNearlyFull
        expr: isonomia_node_disk_used_bytes / isonomia_node_disk_capacity_bytes > 0.9
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.node }} is nearly full. See: isonomia top nodes"

      - alert: IsonomiaStoreDamaged
        expr: isonomia_store_damaged_objects > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The store of {{ $labels.node }} is damaged. Run: isonomia check"

      - alert: IsonomiaBackupOld
        expr: time() - max by (remote) (isonomia_cluster_last_backup_timestamp_seconds) > 26 * 3600
        labels:
          severity: warning
        annotations:
          summary: "Remote {{ $labels.remote }} has had no backup for over a day. See: isonomia backup status"
