# What somebody has to look at. In prometheus.yml:
#
#   rule_files: [flip.rules.yml]
#   scrape_configs:
#     - job_name: flip
#       static_configs: [{targets: ["web1:2280", "web2:2280", "web3:2280"]}]
#
# Scrape each cluster as a separate job, named "flip" or "flip-NAME".
#
# Each server sees the cluster for itself, so what is wrong with the cluster is said by several:
# these rules say it once. A server that reaches no quorum is believed about the others only while
# none does: else an alert would end as the quorum is lost. `flip status` on any server says what to do.
groups:
  - name: flip
    rules:
      - alert: FlipDataUnserved
        expr: |
          max by (job, system) (
            flip_unserved and on (job, instance) flip_in_touch == 1
            or flip_unserved unless on (job) flip_in_touch == 1
          ) > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.system }}: nobody serves {{ $value }} data points"
          description: "flip status says which, and why."

      - alert: FlipDataServedTwice
        expr: max by (job, system) (flip_served_twice) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.system }}: two servers have {{ $value }} data points"

      - alert: FlipNoQuorum
        expr: flip_in_touch == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "flip on {{ $labels.instance }} reaches no quorum, and takes nothing over"
          description: "The network of this server, or too many others are off."

      - alert: FlipMemberDown
        expr: |
          max by (job) (
            flip_members{state="down"} and on (job, instance) flip_in_touch == 1
            or flip_members{state="down"} unless on (job) flip_in_touch == 1
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} servers of {{ $labels.job }} are down"

      # The excluded codes are routine, or have their own rules. Older nodes report only a count.
      - alert: FlipAlarm
        expr: |
          flip_alarm{code!~"starting|stopping|no-quorum|node-down|node-stopped|node-unreachable|node-slow|unserved|split-brain"}
          or (flip_alarms > 0 unless on (job, instance) flip_alarm)
        for: 1m
        labels: {severity: '{{ or $labels.severity "warning" }}'}
        annotations:
          summary: >-
            flip on {{ $labels.instance }} has
            {{ with $labels.code }}the alarm {{ . }}{{ else }}{{ $value }} alarms{{ end }}
            {{- with $labels.subject }} for {{ . }}{{ end }}
          description: "flip status on that server says what to do."

      - alert: FlipHooksFail
        expr: sum by (job, instance, system, event) (increase(flip_hook_duration_seconds_count{result="failed"}[10m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.system }}: the {{ $labels.event }} hook keeps failing on {{ $labels.instance }}"

      - alert: FlipSlow
        expr: flip_health > 0 and on (job, instance) flip_in_touch == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "flip on {{ $labels.instance }} is slow itself: is that server busy?"

      # A target is a node if its job is named so, or if it exported flip's metrics. ALERTS keeps
      # that knowledge for as long as the outage lasts.
      - alert: FlipGone
        expr: |
          up == 0 and on (job, instance) (
            up{job=~"flip([-_].*)?"} or last_over_time(flip_in_touch[1d]) or ALERTS{alertname="FlipGone"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "flip on {{ $labels.instance }} cannot be asked"

      # No node is left to report the outage. If service discovery has dropped all targets, this
      # fires for one day.
      - alert: FlipClusterGone
        expr: |
          group by (job) (last_over_time(flip_in_touch[1d]) or ALERTS{alertname="FlipGone"})
          unless on (job) flip_in_touch
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no node of {{ $labels.job }} can be scraped"
          description: "The whole cluster is down, or Prometheus cannot reach it."
