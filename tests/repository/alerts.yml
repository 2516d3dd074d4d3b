# The alerts of debian/examples: `promtool test rules tests/repository/alerts.yml`. promtool comes with Debian's prometheus, and
# without its server by: apt-get download prometheus && dpkg -x prometheus_*.deb DIR
rule_files:
  - ../../debian/examples/prometheus-alerts.yml
evaluation_interval: 1m
tests:
  - name: a healthy pair, a resync and a migration are no alerts
    interval: 1m
    input_series:
      - series: xen_drbd_domu{domu="web",state="running",drbd="ok",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_failover_ready{domu="web",host="dom0-alpha",instance="dom0-beta"}
        values: 1x120
      - series: xen_drbd_domu{domu="db",state="running",drbd="resync",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_domu{domu="mail",state="migrating",drbd="dual-primary",instance="dom0-alpha"}
        values: 1x10
      - series: xen_drbd_open_windows{instance="dom0-alpha"}
        values: 1x10 0x110
      - series: xen_drbd_daemon_wanted{instance="dom0-alpha"}
        values: 0x120
      - series: xen_drbd_daemon_up{instance="dom0-alpha"}
        values: 0x120
    promql_expr_test:
      - expr: ALERTS
        eval_time: 9m
        exp_samples:
          - labels: ALERTS{alertname="XenDualPrimaryLeftOn",alertstate="pending",instance="dom0-alpha",severity="warning"}
            value: 1
      - expr: ALERTS
        eval_time: 90m
        exp_samples: []
  - name: a replicated guest is told if no standby could start it
    interval: 1m
    input_series:
      - series: xen_drbd_domu{domu="web",state="running",drbd="ok",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_failover_ready{domu="web",host="dom0-alpha",instance="dom0-beta"}
        values: 0x120
      - series: xen_drbd_domu{domu="db",state="running",drbd="ok",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_failover_ready{domu="db",host="dom0-alpha",instance="dom0-beta"}
        values: 0x120
      - series: xen_drbd_failover_ready{domu="db",host="dom0-alpha",instance="dom0-gamma"}
        values: 1x120
    promql_expr_test:
      - expr: count by (alertname, domu) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - labels: '{alertname="XenDomuCannotFailOver",domu="web"}'
            value: 1
  - name: each problem is told
    interval: 1m
    input_series:
      - series: xen_drbd_domu{domu="web",state="stopped",drbd="ok",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_domu{domu="db",state="running",drbd="not connected",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_domu{domu="mail",state="interrupted",drbd="ok",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_open_windows{instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_daemon_wanted{instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_daemon_up{instance="dom0-alpha"}
        values: 0x120
      - series: xen_drbd_xen_up{instance="dom0-beta"}
        values: 0x120
      - series: xen_drbd_cluster_ready{instance="dom0-beta"}
        values: 0x120
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - labels: '{alertname="XenDomuDown"}'
            value: 1
          - labels: '{alertname="XenDomuNotReplicated"}'
            value: 1
          - labels: '{alertname="XenMigrationInterrupted"}'
            value: 1
          - labels: '{alertname="XenDualPrimaryLeftOn"}'
            value: 1
          - labels: '{alertname="XenDrbdAutoDied"}'
            value: 1
          - labels: '{alertname="XenHostUnreadable"}'
            value: 1
          - labels: '{alertname="XenClusterNotReady"}'
            value: 1
    alert_rule_test:
      - alertname: XenDomuDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: {domu: web, state: stopped, drbd: ok, instance: dom0-alpha, severity: critical}
            exp_annotations: {summary: web is stopped on dom0-alpha, fix: xen-migrate status --fleet}
  - name: a guest that hangs, a stalled resync and a missing third host each have one alert of their own
    interval: 1m
    input_series:
      - series: xen_drbd_domu{domu="web",state="running",drbd="suspended",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_domu{domu="db",state="running",drbd="no quorum",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_domu{domu="mail",state="running",drbd="resync stalled",instance="dom0-alpha"}
        values: 1x120
      - series: xen_drbd_domu{domu="ftp",state="running",drbd="degraded",instance="dom0-alpha"}
        values: 1x120
    promql_expr_test:
      - expr: count by (alertname, domu) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - labels: '{alertname="XenDomuHangs",domu="web"}'
            value: 1
          - labels: '{alertname="XenDomuHangs",domu="db"}'
            value: 1
          - labels: '{alertname="XenResyncStalled",domu="mail"}'
            value: 1
          - labels: '{alertname="XenDomuDegraded",domu="ftp"}'
            value: 1
  - name: a critical problem is an alert, whatever the state of the domU is called
    interval: 1m
    input_series:
      - series: xen_drbd_domu_critical{domu="web",instance="dom0-alpha"}
        values: 1x20
      - series: xen_drbd_domu_critical{domu="db",instance="dom0-alpha"}
        values: 0x20
    promql_expr_test:
      - expr: count by (alertname, domu) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - labels: '{alertname="XenDomuCritical",domu="web"}'
            value: 1
  - name: the guest of a dead host is told, and one behind a cut link is not
    interval: 1m
    input_series:
      - series: xen_drbd_domu_missing{domu="web",instance="dom0-beta"}
        values: 1x20
      - series: xen_drbd_domu_missing{domu="db",instance="dom0-beta"}
        values: 1x20
      - series: xen_drbd_domu{domu="db",state="running",drbd="not connected",instance="dom0-gamma"}
        values: 1x20
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="XenDomuMissing",alertstate="firing",domu="web",instance="dom0-beta",severity="critical"}
            value: 1
