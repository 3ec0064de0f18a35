# Alerts on Beehive's own metrics (docs/metrics.md says what each is; docs/operations.md what to do about each alert).
# promtool check rules configs/prometheus/alerts.yaml; the job of the scrape is expected to be `beehive`.
groups:
- name: beehive
  rules:
  - alert: BeehiveAbsent
    expr: absent(up{job="beehive"} == 1)
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: No process of Beehive's cloud side can be scraped.
      action: "kubectl -n kubeedge get pods -l app.kubernetes.io/name=beehive. Upgrades stand still; nodes in flight finish by themselves."
      runbook: docs/operations.md#beehiveabsent
  - alert: BeehiveNobodyLeads
    expr: sum(beehive_lease_held) < 1
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No process holds the Lease, so no node is started and edge hosts are turned away.
      action: "kubectl -n kubeedge get lease beehive -o yaml, and the log of the Pods: rights (configs/rbac.yaml), API server, clocks."
      runbook: docs/operations.md#beehivenobodyleads
  - alert: BeehiveTwoLead
    expr: sum(beehive_lease_held) > 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: More than one process says that it leads.
      action: "Two installations share a cluster but not a Lease: compare informer.namespace and informer.lease.name. Stop one."
      runbook: docs/operations.md#beehivetwolead
  - alert: BeehiveAnotherController
    expr: max(beehive_jobs_contested) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: Another controller writes the status of Beehive's jobs.
      action: "/readyz?verbose and the Event AnotherController on the job name it. Switch it off: docs/beside-kubeedge.md."
      runbook: docs/operations.md#beehiveanothercontroller
  - alert: BeehiveModuleNotReady
    expr: beehive_module_ready == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "Module {{ $labels.module }} on {{ $labels.instance }} cannot do its work."
      action: "GET /readyz?verbose on its admin port says what it waits for."
      runbook: docs/operations.md#beehivemodulenotready
  - alert: BeehiveModuleFails
    expr: increase(beehive_module_failures_total[15m]) > 2
    labels: {severity: warning}
    annotations:
      summary: "Module {{ $labels.module }} on {{ $labels.instance }} fails again and again and is restarted."
      action: "The log says why, at level debug with the place. Report it; too many failures end the process with code 70."
      runbook: docs/operations.md#beehivemodulefails
  - alert: BeehiveInboxLags
    expr: beehive_inbox_oldest_seconds > 30
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: "A message to module {{ $labels.module }} on {{ $labels.instance }} waits for {{ $value | humanizeDuration }}."
      action: "The module waits for a server, or the process has too little CPU: /readyz?verbose, and container_cpu_cfs_throttled_seconds_total."
      runbook: docs/operations.md#beehiveinboxlags
  - alert: BeehiveLoopStands
    expr: increase(beehive_loop_stalled_seconds_total[10m]) > 10
    labels: {severity: warning}
    annotations:
      summary: "The event loop of {{ $labels.instance }} stood still for {{ $value | humanizeDuration }} of ten minutes."
      action: "Give the process more CPU; if it has enough, report it with the log."
      runbook: docs/operations.md#beehiveloopstands
  - alert: BeehiveReconcileErrors
    expr: sum by (kind) (increase(beehive_reconcile_errors_total[10m])) > 5
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "Looks at jobs come to nothing: {{ $labels.kind }}."
      action: "plan: a defect, the log has the incident. refused: the API server does not take the status. unanswered, unread: it does not answer."
      runbook: docs/operations.md#beehivereconcileerrors
  - alert: BeehiveApiCallsFail
    expr: sum by (instance) (rate(beehive_api_calls_total{code=~"5..|429|403|401|none"}[10m])) * 600 > 50
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "kube-apiserver refuses or does not answer {{ $labels.instance }}."
      action: "beehive_api_calls_total by code: 401 and 403 are rights (configs/rbac.yaml), 429 its limits, 5xx and none its health or the network."
      runbook: docs/operations.md#beehiveapicallsfail
  - alert: BeehiveCertificateEnds
    expr: min by (instance, certificate) (beehive_certificate_expiry_seconds) < 14 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: "Certificate {{ $labels.certificate }} of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}, and was not renewed."
      action: "hub, node and webhook renew themselves: the log says what keeps them from it. hub_ca: beehive ca rotate. webhook_ca: docs/operations.md."
      runbook: docs/operations.md#beehivecertificateends
- name: beehive-jobs
  rules:
  - alert: BeehiveRollbackFailed
    expr: max(beehive_nodes{reason="RollbackFailed"}) > 0
    labels: {severity: critical}
    annotations:
      summary: "{{ $value }} hosts run neither the new version nor the old one."
      action: "Run beehive job describe JOB. On each host with reason RollbackFailed, run exactly the command that its message gives: any other rollback can restore an older version with older data. This alert ends when the job is retried or deleted."
      runbook: docs/operations.md#beehiverollbackfailed
  - alert: BeehiveJobFailed
    expr: max(delta(beehive_jobs{phase="Failure"}[10m])) > 0
    labels: {severity: warning}
    annotations:
      summary: A job has ended as Failure.
      action: "beehive job list, then beehive job describe NAME: it says which nodes failed and why."
      runbook: docs/operations.md#beehivejobfailed
  - alert: BeehiveBudgetAlmostSpent
    expr: min by (nodeupgradejob) (beehive_job_budget_left) == 0 and max by (nodeupgradejob) (beehive_job_budget_spent) > 0
    for: 1m
    labels: {severity: info}
    annotations:
      summary: "One more failed node stops job {{ $labels.nodeupgradejob }}."
      action: "beehive job describe {{ $labels.nodeupgradejob }} says which failed and why; beehive job suspend {{ $labels.nodeupgradejob }} gives time to look."
      runbook: docs/operations.md#beehivebudgetalmostspent
  - alert: BeehiveDispatchUnanswered
    expr: max(beehive_dispatch_unanswered_seconds) > 240
    labels: {severity: warning}
    annotations:
      summary: "A node was told to start {{ $value | humanizeDuration }} ago and has not said a word."
      action: "beehive job describe NAME --all names it: is its agent up, and is it connected? It counts as failed at its deadline."
      runbook: docs/operations.md#beehivedispatchunanswered
  - alert: BeehiveJobStands
    expr: >-
      max(beehive_nodes{phase="InProgress"}) == 0
      and max(sum by (instance) (beehive_nodes{phase="Pending"})) > 0
      and max(beehive_jobs{phase="InProgress"}) > max(beehive_jobs_suspended)
    for: 1h
    labels: {severity: info}
    annotations:
      summary: Nodes wait to be upgraded, and none has been in flight for an hour.
      action: "beehive job describe NAME says what they wait for: offline nodes, another job, the etcd quorum."
      runbook: docs/operations.md#beehivejobstands
- name: beehive-hub
  rules:
  - alert: BeehiveNodesGone
    expr: sum(beehive_connected_nodes) < 0.7 * sum(beehive_connected_nodes offset 10m)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Three in ten nodes that were connected ten minutes ago are not.
      action: "Did the hub's Service or a firewall change (ports 10000, 10002)? beehive_handshakes_refused_total says whether they are turned away."
      runbook: docs/operations.md#beehivenodesgone
  - alert: BeehiveHandshakesRefused
    expr: sum by (instance, reason) (rate(beehive_handshakes_refused_total{reason!="standby"}[10m])) * 600 > 20
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} turns connections away: {{ $labels.reason }}."
      action: "The log names the peers. A host whose certificate has expired joins again; an unknown one does not belong here."
      runbook: docs/operations.md#beehivehandshakesrefused
  - alert: BeehiveDuplicateIdentity
    expr: max(beehive_duplicate_identities) > 0
    labels: {severity: warning}
    annotations:
      summary: "Two hosts are connected with the identity of one node. Neither can be upgraded."
      action: "Find the node with kubectl get events -A --field-selector reason=DuplicateIdentity, and join the copy under its own name."
      runbook: docs/operations.md#beehiveduplicateidentity
  - alert: BeehiveReportsPending
    expr: max(min_over_time(beehive_reports_pending[10m])) > 0
    labels: {severity: warning}
    annotations:
      summary: "Reports of nodes are not written into the status of their jobs for ten minutes."
      action: "The API server does not take them: beehive_reconcile_errors_total by kind, and the log. Nothing is lost: nodes repeat them."
      runbook: docs/operations.md#beehivereportspending
- name: beehive-etcd
  rules:
  - alert: BeehiveEtcdWithoutQuorum
    expr: beehive_etcd_has_quorum == 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: etcd has no quorum.
      action: "beehive etcd status names the members that are silent. Bring one back; do not remove members now."
      runbook: docs/operations.md#beehiveetcdwithoutquorum
  - alert: BeehiveEtcdNoMemberToSpare
    expr: beehive_etcd_voters_living == on (instance) beehive_etcd_voters_needed and on (instance) beehive_etcd_voters > 2
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: One more silent voter, and etcd loses its quorum.
      action: "beehive etcd status; upgrades of critical nodes wait by themselves."
      runbook: docs/operations.md#beehiveetcdnomembertospare
  - alert: BeehiveEtcdBlind
    expr: time() - beehive_etcd_last_success_timestamp_seconds > 120
    labels: {severity: warning}
    annotations:
      summary: The etcd members have not been seen for two minutes; what Nodes say about voters is old.
      action: "Check the endpoints and the client certificate in the etcdmanager settings. The log and /readyz?verbose show the last error."
      runbook: docs/operations.md#beehiveetcdblind
