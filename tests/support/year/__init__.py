"""A fleet's year without an operator, in virtual time.

`cloud` runs the real task manager, rollout controller and inventory keeper on a bus. `host` runs the agent's real
health monitor over `unit`, a model of systemd that `tests/e2e/hosts/test_ordinary_life.py` compares with the real one.
`life` is what happens to the hosts, and `year` publishes the releases and keeps the score.

    python -m tests.support.year [--hosts N] [--days N] [--release 0.5.0] SEED...

To add something that happens to hosts, write a coroutine and list it in `life.HABITS`. To deliver releases in another
way, give `Year` another `publish`, such as `move_channel`. Everything else
also runs on the source of release 0.5.0.
"""
