"""The pure types and rules that the features, the planner and the commands share. They import none of these.

* `model` defines the planner's input and output. `node_index` finds the few Nodes that matter to every job.
* `jobs` and `entries` answer questions about a job and its entries. `ownership` reads which job holds a Node.
* `eligibility`, `targets` and `windows` say whether and when a job applies to a node.
* `auto_suspension` suspends old and restored jobs. `builds` binds a job to the first build that a node reports.
* `summary` derives counters and conditions. `commands` and `task_spec` build what a node is sent.
* `rate_limit` is the token bucket for status writes.
"""
