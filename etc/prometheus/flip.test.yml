# promtool test rules flip.test.yml
rule_files: [flip.rules.yml]
evaluation_interval: 15s

tests:
  # One of three servers dies, and one of its hooks fails on another: what it had stays unserved.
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
              summary: "ip: nobody serves 2 data points"
              description: "flip status says which, and why."
      - {eval_time: 5m, alertname: FlipMemberDown}
      - eval_time: 8m
        alertname: FlipMemberDown
        exp_alerts:
          - exp_labels: {job: flip, severity: warning}
            exp_annotations: {summary: "1 servers of flip are down"}
      - eval_time: 8m
        alertname: FlipGone
        exp_alerts:
          - exp_labels: {job: flip, instance: c, severity: warning}
            exp_annotations: {summary: "flip on c cannot be asked"}
      - eval_time: 8m
        alertname: FlipHooksFail
        exp_alerts:
          - exp_labels: {job: flip, instance: a, system: ip, event: alive, severity: warning}
            exp_annotations: {summary: "ip: the alive hook keeps failing on a"}
      - {eval_time: 8m, alertname: FlipNoQuorum}
      - {eval_time: 8m, alertname: FlipAlarm}

  # A server is cut off: only the others know what is served.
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
              summary: "flip on a reaches no quorum, and takes nothing over"
              description: "The network of this server, or too many others are off."

  # Two servers have the same for a minute; one is slow, and has an alarm.
  - interval: 15s
    input_series:
      - {series: 'flip_served_twice{job="flip", instance="a", system="ip"}', values: "1x40"}
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "1x40"}
      - {series: 'flip_health{job="flip", instance="a"}', values: "2x40"}
      - {series: 'flip_alarms{job="flip", instance="a"}', values: "1x40"}
    alert_rule_test:
      - eval_time: 2m
        alertname: FlipDataServedTwice
        exp_alerts:
          - exp_labels: {job: flip, system: ip, severity: critical}
            exp_annotations: {summary: "ip: two servers have 1 data points"}
      - eval_time: 6m
        alertname: FlipSlow
        exp_alerts:
          - exp_labels: {job: flip, instance: a, severity: warning}
            exp_annotations: {summary: "flip on a is slow itself: is that server busy?"}
      - eval_time: 2m
        alertname: FlipAlarm
        exp_alerts:
          - exp_labels: {job: flip, instance: a, severity: warning}
            exp_annotations:
              summary: "flip on a has 1 alarms"
              description: "flip status on that server says what to do."

  # Two of three servers die, one after the other: what was wrong still is. The last one takes
  # itself for slow, for nobody answers.
  - interval: 15s
    input_series:
      - {series: 'flip_in_touch{job="flip", instance="a"}', values: "1x24 0x40"}
      - {series: 'flip_in_touch{job="flip", instance="b"}', values: "1x24 stale"}
      - {series: 'flip_members{job="flip", instance="a", state="down"}', values: "1x64"}
      - {series: 'flip_unserved{job="flip", instance="a", system="ip"}', values: "1x64"}
      - {series: 'flip_health{job="flip", instance="a"}', values: "0x24 3x40"}
      # Another cluster is no witness.
      - {series: 'flip_in_touch{job="other", instance="x"}', values: "1x64"}
    alert_rule_test:
      - eval_time: 15m
        alertname: FlipDataUnserved
        exp_alerts:
          - exp_labels: {job: flip, system: ip, severity: critical}
            exp_annotations:
              summary: "ip: nobody serves 1 data points"
              description: "flip status says which, and why."
      - eval_time: 15m
        alertname: FlipMemberDown
        exp_alerts:
          - exp_labels: {job: flip, severity: warning}
            exp_annotations: {summary: "1 servers of flip are down"}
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

  # An alarm is one alert, with its code, subject and severity.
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
              description: "flip status on that server says what to do."
