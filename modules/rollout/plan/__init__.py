"""The rules of a rollout as pure functions: the stored objects and the time in, a status and job changes out.

`planner.decide` is the entry point. No rule remembers anything, so a process can stop after any write:

* The status holds the revision, the attempt, each stage's phase and the failure.
* The jobs hold which stage each node belongs to and what happened to it (`ledger.py`).
* A job's name follows from the jobs before it (`jobs.py`), so creating it twice fails.
"""
