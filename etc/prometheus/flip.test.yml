# promtool test rules flip.test.yml
rule_files: [flip.rules.yml]
evaluation_interval: 15s

tests:
  # One of three nodes fails, and the alive hook fails on a peer, so its data points stay unserved.
  - interval: 15s
    input_series:
      - {series: 'up{job="flip", instance="a"}', values: "1x40"}
      - {series: 'up{job="flip", instance="b"}', values: "1x40"}
      - {series: 'up{job="flip", instance="c"}', values: "1x4 0x36"}
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "1x40"}
      - {series: 'flip_in_touch{job="flip", instance="b"}', values: "1x40"}
      - {series: 'flip_members{job="flip", instance="a", state="down"}', values: "0x4 1x36"}
      - {series: 'flip_members{job="flip", instance="b", state="down"}', values: "0x4 1x36"}
      - {series: 'flip_unserved{job="flip", instance="a", system="ip"}', values: "0x4 2x36"}
      - {series: 'flip_unserved{job="flip", instance="b", system="ip"}', values: "0x4 2x36"}
      - series: 'flip_hook_duration_seconds_count{job="flip", instance="a", system="ip", event="alive", result="failed"}'
        values: "0x4 0+1x36"
    alert_rule_test:
      - {eval_time: 1m, alertname: FlipDataUnserved}
      - eval_time: 2m
        alertname: FlipDataUnserved
        exp_alerts:
          - exp_labels: {job: flip, system: ip, severity: critical}
            exp_annotations:
              summary: "ip: 2 data point(s) not served by any node"
              description: "Run 'flip status' to see the affected data points and the cause."
      - {eval_time: 5m, alertname: FlipMemberDown}
      - eval_time: 8m
        alertname: FlipMemberDown
        exp_alerts:
          - exp_labels: {job: flip, severity: warning}
            exp_annotations: {summary: "flip: 1 node(s) down"}
      - eval_time: 8m
        alertname: FlipGone
        exp_alerts:
          - exp_labels: {job: flip, instance: c, severity: warning}
            exp_annotations: {summary: "flip on c cannot be scraped"}
      - eval_time: 8m
        alertname: FlipHooksFail
        exp_alerts:
          - exp_labels: {job: flip, instance: a, system: ip, event: alive, severity: warning}
            exp_annotations: {summary: "ip: the alive hook keeps failing on a"}
      - {eval_time: 8m, alertname: FlipNoQuorum}
      - {eval_time: 8m, alertname: FlipAlarm}

  # A node is isolated: only the view of the nodes with quorum counts.
  - interval: 15s
    input_series:
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "0x10"}
      - {series: 'flip_unserved{job="flip", instance="a", system="ip"}', values: "3x10"}
      - {series: 'flip_in_touch{job="flip", instance="b"}', values: "1x10"}
      - {series: 'flip_unserved{job="flip", instance="b", system="ip"}', values: "0x10"}
    alert_rule_test:
      - {eval_time: 2m, alertname: FlipDataUnserved}
      - eval_time: 2m
        alertname: FlipNoQuorum
        exp_alerts:
          - exp_labels: {job: flip, instance: a, severity: critical}
            exp_annotations:
              summary: "flip on a has no quorum and cannot take over resources"
              description: "This node is cut off from the network, or too many of its peers are down."

  # A data point has two owners for over a minute. One node is slow and has an alarm.
  - interval: 15s
    input_series:
      - {series: 'flip_served_twice{job="flip", instance="a", system="ip"}', values: "1x40"}
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "1x40"}
      - {series: 'flip_health{job="flip", instance="a"}', values: "2x40"}
      - {series: 'flip_alarm{job="flip", instance="a", code="hook-failed", severity="warning"}', values: "1x40"}
    alert_rule_test:
      - eval_time: 2m
        alertname: FlipDataServedTwice
        exp_alerts:
          - exp_labels: {job: flip, system: ip, severity: critical}
            exp_annotations: {summary: "ip: 1 data point(s) active on more than one node (split brain)"}
      - eval_time: 6m
        alertname: FlipSlow
        exp_alerts:
          - exp_labels: {job: flip, instance: a, severity: warning}
            exp_annotations: {summary: "flip on a is responding slowly; check the load on the host"}
      - eval_time: 2m
        alertname: FlipAlarm
        exp_alerts:
          - exp_labels: {job: flip, instance: a, code: hook-failed, severity: warning}
            exp_annotations:
              summary: "flip on a has the alarm hook-failed"
              description: "Run 'flip status' on that node for details and the remedy."

  # Two of three nodes fail in sequence, and the alerts keep firing after quorum is lost. The last
  # node rates itself as slow because no peer answers, which must not raise FlipSlow.
  - interval: 15s
    input_series:
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "1x24 0x40"}
      - {series: 'flip_in_touch{job="flip", instance="b"}', values: "1x24 stale"}
      - {series: 'flip_members{job="flip", instance="a", state="down"}', values: "1x64"}
      - {series: 'flip_unserved{job="flip", instance="a", system="ip"}', values: "1x64"}
      - {series: 'flip_health{job="flip", instance="a"}', values: "0x24 3x40"}
      # Quorum in a different cluster must not affect the result.
      - {series: 'flip_in_touch{job="other", instance="x"}', values: "1x64"}
    alert_rule_test:
      - eval_time: 15m
        alertname: FlipDataUnserved
        exp_alerts:
          - exp_labels: {job: flip, system: ip, severity: critical}
            exp_annotations:
              summary: "ip: 1 data point(s) not served by any node"
              description: "Run 'flip status' to see the affected data points and the cause."
      - eval_time: 15m
        alertname: FlipMemberDown
        exp_alerts:
          - exp_labels: {job: flip, severity: warning}
            exp_annotations: {summary: "flip: 1 node(s) down"}
      - {eval_time: 15m, alertname: FlipSlow}

  # Whole clusters are lost: "db" dies, "flip-new" never starts, and service discovery drops
  # "cloud". The job "flip" is healthy, and "printer" is not flip.
  - interval: 1m
    input_series:
      - {series: 'up{job="db", instance="a"}', values: "1x4 0x1500"}
      - {series: 'flip_in_touch{job="db", instance="a"}', values: "1x4 stale"}
      - {series: 'up{job="flip-new", instance="a"}', values: "0x15"}
      - {series: 'flip_in_touch{job="cloud", instance="a"}', values: "1x4 stale"}
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "1x15"}
      - {series: 'up{job="printer", instance="a"}', values: "0x15"}
    promql_expr_test:
      - expr: group by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="FlipGone", job="db"}', value: 1}
          - {labels: '{alertname="FlipGone", job="flip-new"}', value: 1}
          - {labels: '{alertname="FlipClusterGone", job="db"}', value: 1}
          - {labels: '{alertname="FlipClusterGone", job="flip-new"}', value: 1}
          - {labels: '{alertname="FlipClusterGone", job="cloud"}', value: 1}
      - expr: count by (job) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples: [{labels: '{job="db"}', value: 2}]

  # Each alarm becomes one alert, with its code, subject and severity.
  - interval: 15s
    input_series:
      - {series: 'flip_alarms{job="flip", instance="a"}', values: "1x10"}
      - series: 'flip_alarm{job="flip", instance="a", code="lease-expired", severity="critical", subject="db/main"}'
        values: "1x10"
      - series: 'flip_alarm{job="flip", instance="a", code="node-stopped", severity="warning", subject="b"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 2m
        alertname: FlipAlarm
        exp_alerts:
          - exp_labels: {job: flip, instance: a, code: lease-expired, severity: critical, subject: db/main}
            exp_annotations:
              summary: "flip on a has the alarm lease-expired for db/main"
              description: "Run 'flip status' on that node for details and the remedy."

  # A standby is stopped for 10 minutes, and later for longer: only the second period is reported.
  - interval: 1m
    input_series:
      - series: 'flip_alarm{job="flip", instance="a", code="no-standby", severity="warning", subject="ip"}'
        values: "1x10 stale _x4 1x20"
      - {series: 'flip_member_drained{job="flip", instance="a", member="a"}', values: "0x35"}
      - {series: 'flip_member_drained{job="flip", instance="a", member="b"}', values: "1x35"}
    alert_rule_test:
      - {eval_time: 10m, alertname: FlipAlarm}
      - {eval_time: 10m, alertname: FlipAtRisk}
      - eval_time: 33m
        alertname: FlipAtRisk
        exp_alerts:
          - exp_labels: {job: flip, code: no-standby, subject: ip, severity: warning}
            exp_annotations:
              summary: "flip would not survive the loss of a host: no-standby"
              description: "b is drained. Run 'flip health' on any node to see what is missing."

  # A lease voter is rebooted, and later a configured server does not join.
  - interval: 1m
    input_series:
      - series: 'flip_alarm{job="flip", instance="a", code="voters-unreachable", severity="warning", subject="db"}'
        values: "1x4 stale"
      - series: 'flip_alarm{job="flip", instance="a", code="node-down", severity="warning", subject="d"}'
        values: "_x10 1x30"
      - series: 'flip_members{job="flip", instance="a", state="down"}'
        values: "0x30 1x10"
    alert_rule_test:
      - {eval_time: 4m, alertname: FlipAlarm}
      - {eval_time: 20m, alertname: FlipServerMissing}
      - eval_time: 27m
        alertname: FlipServerMissing
        exp_alerts:
          - exp_labels: {job: flip, code: node-down, subject: d, severity: warning}
            exp_annotations:
              summary: "flip has had the alarm node-down for 15 minutes"
              description: "Run 'flip health' on any node to see which server is missing."
      - {eval_time: 35m, alertname: FlipServerMissing}

  # The service fails on all nodes, and b keeps the data point. That pages once.
  - interval: 15s
    input_series:
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "1x10"}
      - {series: 'flip_verdict{job="flip", instance="a"}', values: "2x10"}
      - {series: 'flip_service_down{job="flip", instance="a", system="db"}', values: "1x10"}
      - {series: 'flip_owner{job="flip", instance="a", system="db", datum="x", member="b"}', values: "0x10"}
      - {series: 'flip_owner{job="flip", instance="a", system="db", datum="y", member="a"}', values: "1x10"}
      - series: 'flip_alarm{job="flip", instance="a", code="service-down", severity="critical", subject="db"}'
        values: "1x10"
    alert_rule_test:
      - eval_time: 15s
        alertname: FlipServiceDown
        exp_alerts:
          - exp_labels: {job: flip, system: db, severity: critical}
            exp_annotations:
              summary: "db: the service of 1 data point(s) works on no node"
              description: "b is an owner, but does not serve. Run 'flip status' on an owner to see the cause."
      - {eval_time: 2m, alertname: FlipAlarm}
      - {eval_time: 2m, alertname: FlipCritical}

  # The verdict stays CRITICAL, but no single cause lasts long enough for its own rule.
  - interval: 15s
    input_series:
      - {series: 'flip_verdict{job="flip", instance="a"}', values: "2x7"}
      - {series: 'flip_unserved{job="flip", instance="a", system="db"}', values: "1 0 1 0 1 0 1 0"}
      - {series: 'flip_service_down{job="flip", instance="a", system="db"}', values: "0 1 0 1 0 1 0 1"}
    alert_rule_test:
      - eval_time: 90s
        alertname: FlipCritical
        exp_alerts:
          - exp_labels: {job: flip, severity: critical}
            exp_annotations:
              summary: "the verdict of flip is CRITICAL"
              description: "Run 'flip health' on each node to see the cause."

  # b is drained with a slow stop, is upgraded for 3 minutes, and stays drained. No alert fires.
  - interval: 1m
    input_series:
      - {series: 'up{job="flip", instance="b"}', values: "1x4 0x2 1x22"}
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "1x30"}
      - {series: 'flip_verdict{job="flip", instance="a"}', values: "0x4 1x2 0x22"}
      - {series: 'flip_member_drained{job="flip", instance="a", member="b"}', values: "1x30"}
      - {series: 'flip_moving{job="flip", instance="a", system="db"}', values: "1x3 0x26"}
      - {series: 'flip_owner{job="flip", instance="a", system="db", datum="x", member="b"}', values: "0x3 stale"}
      - series: 'flip_alarm{job="flip", instance="a", code="node-stopped", severity="warning", subject="b"}'
        values: "_x5 1x2 stale"
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}

  # A pause is one alert, however many nodes report it.
  - interval: 1m
    input_series:
      - {series: 'flip_member_paused{job="flip", instance="a", member="a"}', values: "0x2"}
      - {series: 'flip_member_paused{job="flip", instance="a", member="b"}', values: "1x2"}
      - {series: 'flip_member_paused{job="flip", instance="b", member="b"}', values: "1x2"}
      - {series: 'flip_alarm{job="flip", instance="a", code="paused", severity="warning"}', values: "1x2"}
    promql_expr_test:
      - expr: count by (alertname, job, member) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="FlipPaused", job="flip", member="b"}', value: 1}
