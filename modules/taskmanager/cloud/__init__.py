"""The controller of all kinds of job. Start reading at `reconciler`. Each layer imports only those below it.

1. `module` is the message loop. It creates a `reconciler` for each leader term.
2. The reconciler's parts: `sync` fills the cache, `reports` handles the messages from nodes, `writes` and `finalizer`
   patch jobs, `assignments` prepares and starts nodes, `orphans` records the outcomes of deleted jobs, and
   `event_recorder` emits Events and log lines.
3. `plan/` is the pure planner.
4. `features/` has a folder for each feature, such as the drain. Features get their data through `lookup`.
5. `term` holds what all of these share: the `cache` with each `job_state` and `write_state`, the `dispatcher` of
   messages to nodes, background `requests`, the `requeue` timer, the `yielder` and the `metrics`.
6. `rules/` has the pure types and rules that the planner and the features share.
"""
