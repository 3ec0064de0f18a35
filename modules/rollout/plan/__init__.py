"""The rules of a rollout as pure functions: the stored objects and the time in, a status and job changes out.

`planner.decide` is the entry point. It makes one pass in one direction, and needs nothing from the last pass:

1. `observe` finds out what each node runs, and what this rollout last did to it.
2. `revision` applies the edits and the requests to the status.
3. `classify` gives each node one state.
4. `verdicts` judges the upgraded hosts, and `evidence` counts them against the tolerance.
5. `allocation`, `stage`, `soak`, `repairs`, `catch_up` and `rollback` decide what must happen next.
6. `jobs` and `next_job` turn that into jobs, and `summary` into the status.

A node's claim, facts and state follow from that node alone. `Claims`, `FactIndex` and `StateIndex` keep them between
passes and derive them again only for the nodes that have changed. Empty indexes derive everything and give the same
decision, which `tests/support/rollouts/simulation.py` checks.
"""
