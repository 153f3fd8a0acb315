# Alerting rules for flip. In prometheus.yml:
#
#   rule_files: [flip.rules.yml]
#   scrape_configs:
#     - job_name: flip
#       static_configs: [{targets: ["web1:2280", "web2:2280", "web3:2280"]}]
#
# Scrape each cluster as a separate job, named "flip" or "flip-NAME".
#
# Every node exports its own view of the cluster, so these rules aggregate cluster-wide problems
# into one alert. The view of a node without quorum is used only if no node has quorum; without that
# fallback, alerts would resolve when quorum is lost. Run `flip status` on any node for remedies.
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
          summary: "{{ $labels.system }}: {{ $value }} data point(s) not served by any node"
          description: "Run 'flip status' to see the affected data points and the cause."

      - alert: FlipServiceDown
        expr: |
          max by (job, system) (
            flip_service_down and on (job, instance) flip_in_touch == 1
            or flip_service_down unless on (job) flip_in_touch == 1
          ) > 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.system }}: the service of {{ $value }} data point(s) works on no node"
          description: >-
            {{ range printf "group by (member) (flip_owner{job=%q, system=%q} == 0)" $labels.job $labels.system | query | sortByLabel "member" -}}
            {{ .Labels.member }} is an owner, but does not serve. {{ end -}}
            Run 'flip status' on an owner to see the cause.

      - alert: FlipDataServedTwice
        expr: max by (job, system) (flip_served_twice) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.system }}: {{ $value }} data point(s) active on more than one node (split brain)"

      - alert: FlipNoQuorum
        expr: flip_in_touch == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "flip on {{ $labels.instance }} has no quorum and cannot take over resources"
          description: "This node is cut off from the network, or too many of its peers are down."

      - alert: FlipMemberDown
        expr: |
          max by (job) (
            flip_members{state="down"} and on (job, instance) flip_in_touch == 1
            or flip_members{state="down"} unless on (job) flip_in_touch == 1
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} node(s) down"

      # Every upgrade and reboot is such a period, so only a long one is reported.
      - alert: FlipAtRisk
        expr: group by (job, code, subject) (flip_alarm{code=~"no-standby|quorum-at-risk|voters-at-risk"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} would not survive the loss of a host: {{ $labels.code }}"
          description: >-
            {{ range printf "group by (member) (flip_member_drained{job=%q} == 1)" $labels.job | query | sortByLabel "member" -}}
            {{ .Labels.member }} is drained. {{ end -}}
            Run 'flip health' on any node to see what is missing.

      # A server that has not joined, or a silent lease voter. FlipMemberDown covers a failed node.
      - alert: FlipServerMissing
        expr: |
          group by (job, code, subject) (flip_alarm{code=~"node-down|voters-unreachable"})
          unless on (job) flip_members{state="down"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has had the alarm {{ $labels.code }} for 15 minutes"
          description: "Run 'flip health' on any node to see which server is missing."

      - alert: FlipPaused
        expr: max by (job, member) (flip_member_paused) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is paused, and does not react to a failure of its service"
          description: "Run 'flip resume' on that node when the work is done."

      # The excluded codes are routine, or have their own rules.
      - alert: FlipAlarm
        expr: |
          flip_alarm{code!~"starting|stopping|no-quorum|node-down|node-stopped|node-unreachable|node-slow|unserved|service-down|split-brain|no-standby|quorum-at-risk|voters-at-risk|voters-unreachable|paused"}
        for: 1m
        labels: {severity: "{{ $labels.severity }}"}
        annotations:
          summary: >-
            flip on {{ $labels.instance }} has the alarm {{ $labels.code }}
            {{- with $labels.subject }} for {{ . }}{{ end }}
          description: "Run 'flip status' on that node for details and the remedy."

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
          summary: "flip on {{ $labels.instance }} is responding slowly; check the load on the host"

      # A target counts as a flip node if its job name matches or it has exported flip's metrics.
      # The ALERTS term keeps the alert firing when an outage lasts longer than the 1d lookback.
      - alert: FlipGone
        expr: |
          up == 0 and on (job, instance) (
            up{job=~"flip([-_].*)?"} or last_over_time(flip_in_touch[1d]) or ALERTS{alertname="FlipGone"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "flip on {{ $labels.instance }} cannot be scraped"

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

      # Pages for a CRITICAL verdict that no rule above reports, as when its cause keeps changing.
      # This rule must be the last, so that it sees the alerts of the same evaluation.
      - alert: FlipCritical
        expr: |
          max by (job) (flip_verdict) == 2
          unless on (job) ALERTS{alertname=~"Flip.+", alertname!="FlipCritical", alertstate="firing", severity="critical"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the verdict of {{ $labels.job }} is CRITICAL"
          description: "Run 'flip health' on each node to see the cause."
