# Alert rules for Prometheus. They expect one job for each cluster, with a name that
# starts with poplin.
groups:
- name: poplin
  rules:
  - alert: PoplinDown
    expr: up{job=~"poplin.*"} == 0
    for: 2m
    labels: {severity: critical}
    annotations: {summary: "The daemon on {{ $labels.instance }} does not answer. Run systemctl status poplin there."}
  - alert: PoplinNotInSync
    expr: poplin_in_sync == 0
    for: 5m
    labels: {severity: critical}
    annotations: {summary: "{{ $labels.instance }} does not match its documents. Run poplin status there."}
  - alert: PoplinDegraded
    expr: poplin_healthy == 0 unless (poplin_in_sync == 0 or poplin_revision_rejected == 1)
    for: 5m
    labels: {severity: critical}
    annotations: {summary: "{{ $labels.instance }} has a critical problem. Run poplin status there."}
  - alert: PoplinPeerDown
    expr: count by (job, node) (poplin_peer_up == 0)
    for: 2m
    labels: {severity: critical}
    annotations: {summary: "Node {{ $labels.node }} is unreachable from {{ $value }} of its peers."}
  - alert: PoplinServiceDown
    expr: |
      max by (job, namespace, service) (poplin_service_endpoints{state="ready"}) == 0
      and (
        max by (job, namespace, service) (poplin_service_endpoints{state="not_ready"}) > 0
        or max by (job, namespace, service) (max_over_time(poplin_service_endpoints{state="ready"}[1d])) > 0
      )
    for: 2m
    labels: {severity: critical}
    annotations: {summary: "Service {{ $labels.namespace }}/{{ $labels.service }} has no ready endpoint."}
  - alert: PoplinRevisionRejected
    expr: count by (job) (poplin_revision_rejected == 1)
    for: 5m
    labels: {severity: critical}
    annotations: {summary: "The newest revision is invalid. Run poplin status on a node."}
  # All that poplin status --check --strict fails for, except what the rules above cover.
  # PoplinServiceDown ends after a day, and misses the services beyond --metrics-services.
  - alert: PoplinAlert
    expr: |
      max by (job, code) (poplin_alerts{code!~"critical|peer-failed"}) > 0
      unless on (job, code) label_replace(ALERTS{alertname="PoplinServiceDown"}, "code", "no-endpoints", "", "")
    for: 2m
    labels: {severity: critical}
    annotations: {summary: "The cluster has the problem {{ $labels.code }}. Run poplin status alerts on a node."}
  - alert: PoplinRevisionsDiffer
    expr: count by (job) (count by (job, digest) (poplin_revision_info)) > 1
    for: 15m
    labels: {severity: warning}
    annotations: {summary: "The nodes follow {{ $value }} different revisions. Run poplin status peers on a node."}
  - alert: PoplinRepeatedDrift
    expr: sum by (job, instance) (increase(poplin_drift_repaired_total[10m])) > 0
    for: 30m
    labels: {severity: warning}
    annotations: {summary: "Another program keeps changing the network of {{ $labels.instance }}. Run journalctl -u poplin there."}
  - alert: PoplinDNSFailures
    expr: |
      sum by (job, instance) (rate(poplin_dns_requests_total{rcode="SERVFAIL"}[5m]))
      / sum by (job, instance) (rate(poplin_dns_requests_total[5m])) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations: {summary: "More than 5 % of the DNS queries on {{ $labels.instance }} fail. Run poplin status dns there."}
  # PoplinAlert covers a route that fails as a whole. This also sees one bad replica, or one broken page.
  - alert: PoplinRouteErrors
    expr: |
      (sum by (job, class, ingress) (rate(poplin_ingress_requests_total{code="5xx",ingress!=""}[5m])) > 0.1)
      / sum by (job, class, ingress) (rate(poplin_ingress_requests_total[5m])) > 0.1
    for: 10m
    labels: {severity: warning}
    annotations: {summary: "More than 10 % of the requests for {{ $labels.ingress }} get 5xx. Run poplin status routes on a node."}
  - alert: PoplinProblems
    expr: sum by (job, instance) (poplin_problems) > 0
    for: 1h
    labels: {severity: warning}
    annotations: {summary: "{{ $labels.instance }} has reported a problem for an hour. Run poplin status there."}
