# Alerts for Prometheus over the figures of `xen-drbd-auto status --metrics` (xen-drbd-metrics.timer). Copy this file beside
# prometheus.yml and name it there under rule_files. `fix` is typed on the instance.
groups:
  - name: xen-drbd
    rules:
      - alert: XenDomuDown
        expr: xen_drbd_domu{state=~"stopped.*|unknown|not found|crashed|shut down"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domu }} is {{ $labels.state }} on {{ $labels.instance }}"
          fix: xen-migrate status --fleet
      - alert: XenDomuHangs
        expr: xen_drbd_domu{drbd=~"suspended|no quorum"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domu }} on {{ $labels.instance }} cannot write to its disk, DRBD: {{ $labels.drbd }}"
          fix: xen-migrate status
      - alert: XenDomuCritical
        expr: xen_drbd_domu_critical == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domu }} has a critical problem, as {{ $labels.instance }} sees it"
          fix: xen-migrate status --fleet
      - alert: XenDomuMissing
        expr: xen_drbd_domu_missing unless on (job, domu) xen_drbd_domu
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No host reports {{ $labels.domu }}, and its standby {{ $labels.instance }} does not see it running"
          fix: xen-migrate status --fleet
      - alert: XenDomuNotStarted
        expr: xen_drbd_waiting_seconds > 900
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.domu }} has been waiting to be started on {{ $labels.instance }} for {{ $value | humanizeDuration }}"
          fix: xen-drbd-auto status
      - alert: XenDomuNotReplicated
        expr: xen_drbd_domu{drbd!~"ok|resync|dual-primary|-|degraded|resync stalled|suspended|no quorum"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domu }} on {{ $labels.instance }} is not replicated, DRBD: {{ $labels.drbd }}"
          fix: xen-migrate status
      - alert: XenDomuDegraded
        expr: xen_drbd_domu{drbd="degraded"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.domu }} on {{ $labels.instance }} is replicated, but one of its hosts is not connected"
          fix: xen-migrate status --fleet
      - alert: XenDomuCannotFailOver
        expr: count by (job, domu) (xen_drbd_domu{state="running",drbd="ok"}) unless on (job, domu) (xen_drbd_failover_ready == 1)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "No standby could start {{ $labels.domu }} if its host died"
          fix: xen-migrate status --fleet
      - alert: XenClusterNotReady
        expr: xen_drbd_cluster_ready == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The cluster of {{ $labels.instance }} is not ready for a host's death"
          fix: xen-migrate status --fleet
      - alert: XenResyncStalled
        expr: xen_drbd_domu{drbd="resync stalled"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The resync of {{ $labels.domu }} on {{ $labels.instance }} makes no progress"
          fix: xen-migrate status
      - alert: XenMigrationInterrupted
        expr: xen_drbd_domu{state="interrupted"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A migration of {{ $labels.domu }} was interrupted"
          fix: xen-migrate recover {{ $labels.domu }}
      - alert: XenDualPrimaryLeftOn
        expr: xen_drbd_open_windows > 0 or xen_drbd_guards > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "DRBD on {{ $labels.instance }} still has the options of a migration or a start"
          fix: xen-migrate recover
      - alert: XenDrbdAutoDied
        expr: xen_drbd_daemon_wanted == 1 and xen_drbd_daemon_up == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Nothing on {{ $labels.instance }} waits to start its domUs any more"
          fix: xen-drbd-auto start
      - alert: XenDomuConfigError
        expr: xen_drbd_domus{decision="fault"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} domUs on {{ $labels.instance }} are not started because of an error in their config"
          fix: xen-drbd-auto status
      - alert: XenHostUnreadable
        expr: xen_drbd_record_readable == 0 or xen_drbd_xen_up == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Xen on {{ $labels.instance }} does not answer, or the state file there is damaged"
          fix: xen-migrate status
      - alert: XenDrbdFiguresOld
        expr: time() - node_textfile_mtime_seconds{file=~".*/xen-drbd.prom"} > 600
        labels: {severity: warning}
        annotations:
          summary: "The figures of {{ $labels.instance }} are no longer written"
          fix: systemctl status xen-drbd-metrics.timer
