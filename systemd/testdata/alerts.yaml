# For promtool test rules: every alert fires for the cluster poplin-bad, and none for
# the cluster poplin.
rule_files: [../prometheus/alerts.yaml]
tests:
- interval: 1m
  input_series:
  - {series: 'up{job="poplin"}', values: 1x70}
  - {series: 'poplin_in_sync{job="poplin"}', values: 1x68 0 0}
  - {series: 'poplin_peer_up{job="poplin",node="a"}', values: 1x70}
  - {series: 'poplin_service_endpoints{job="poplin",service="external-name",state="ready"}', values: 0x70}
  - {series: 'poplin_revision_info{job="poplin",instance="a",digest="1"}', values: 1x70}
  - {series: 'poplin_revision_info{job="poplin",instance="b",digest="1"}', values: 1x70}
  - {series: 'poplin_drift_repaired_total{job="poplin"}', values: 0x64 500x5}
  - {series: 'poplin_dns_requests_total{job="poplin",rcode="SERVFAIL"}', values: 0+1x70}
  - {series: 'poplin_dns_requests_total{job="poplin",rcode="NOERROR"}', values: 0+100x70}
  - {series: 'poplin_alerts{job="poplin",code="certificate-missing"}', values: 0x70}
  - {series: 'poplin_alerts{job="poplin-bad",code="certificate-missing"}', values: 1x70}
  - {series: 'poplin_alerts{job="poplin-bad",code="peer-failed"}', values: 1x70}
  - {series: 'poplin_alerts{job="poplin-bad",code="no-endpoints"}', values: 1x70}
  - {series: 'up{job="poplin-bad"}', values: 0x70}
  - {series: 'poplin_in_sync{job="poplin-bad"}', values: 0x70}
  - {series: 'poplin_peer_up{job="poplin-bad",node="a"}', values: 0x70}
  - {series: 'poplin_service_endpoints{job="poplin-bad",service="containers-gone",state="ready"}', values: 2 0x69}
  - {series: 'poplin_revision_rejected{job="poplin-bad"}', values: 1x70}
  - {series: 'poplin_revision_info{job="poplin-bad",instance="a",digest="1"}', values: 1x70}
  - {series: 'poplin_revision_info{job="poplin-bad",instance="b",digest="2"}', values: 1x70}
  - {series: 'poplin_drift_repaired_total{job="poplin-bad"}', values: 0+1x70}
  - {series: 'poplin_dns_requests_total{job="poplin-bad",rcode="SERVFAIL"}', values: 0+1x70}
  - {series: 'poplin_problems{job="poplin-bad"}', values: 1x70}
  - {series: 'poplin_healthy{job="poplin-bad"}', values: 0x70}
  - {series: 'poplin_healthy{job="poplin-bad",instance="in-sync"}', values: 0x70}
  promql_expr_test:
  - expr: count by (job) (ALERTS{alertstate="firing"})
    eval_time: 70m
    exp_samples: [{labels: '{job="poplin-bad"}', value: 11}]
# A Service that has no series of its own, or has been down for more than a day.
- interval: 1m
  input_series:
  - {series: 'poplin_alerts{job="poplin-bad",code="no-endpoints"}', values: 1x10}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS{alertstate="firing"})
    eval_time: 10m
    exp_samples: [{labels: '{alertname="PoplinAlert"}', value: 1}]
# Errors are summed over all proxies. A few errors of a quiet site, or a small share of a busy one, are no alert.
- interval: 1m
  input_series:
  - {series: 'poplin_ingress_requests_total{job="poplin",ingress="broken",instance="a",code="5xx"}', values: 0+30x20}
  - {series: 'poplin_ingress_requests_total{job="poplin",ingress="broken",instance="b",code="2xx"}', values: 0+30x20}
  - {series: 'poplin_ingress_requests_total{job="poplin",ingress="quiet",code="5xx"}', values: 0+1x20}
  - {series: 'poplin_ingress_requests_total{job="poplin",ingress="busy",instance="a",code="5xx"}', values: 0+30x20}
  - {series: 'poplin_ingress_requests_total{job="poplin",ingress="busy",instance="b",code="2xx"}', values: 0+900x20}
  promql_expr_test:
  - expr: count by (alertname, ingress) (ALERTS{alertstate="firing"})
    eval_time: 20m
    exp_samples: [{labels: '{alertname="PoplinRouteErrors",ingress="broken"}', value: 1}]
