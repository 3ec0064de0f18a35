"""The NodeUpgradeJob controller. This package does the I/O, and the pure functions in `plan/` make the decisions.

* `module` is the message loop. It creates a new `reconciler` for each leader term.
* `cache` holds the jobs, nodes and sessions. `job_state` holds one job's unwritten reports, write state and quarantine.
* `report_handler` classifies the messages from nodes. `dispatcher` sends all messages to nodes.
* `job_writer` and `finalizer` patch jobs. `digest_resolver` looks up image digests.
* `preparation` runs the steps that precede a node's start. `pod_baseline` and `cordons` are such steps.
* `verifier` looks up what the verification of a Node needs. `orphans` records the outcomes of deleted jobs.
* `requests` runs those calls in the background, and defines the messages that carry their responses.
* `event_recorder` emits Events and log lines for each status write. `metrics` defines the metrics.
* `requeue` schedules the next reconcile. `yielder` keeps long loops from blocking the event loop.
"""
