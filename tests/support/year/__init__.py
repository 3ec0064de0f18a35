"""A fleet's year without an operator, in virtual time.

`cloud` runs the real task manager, rollout controller and inventory keeper on a bus. `host` runs the agent's real
health monitor over `unit`, a model of systemd that `tests/e2e/hosts/test_ordinary_life.py` compares with the real one.
`life` is what happens to the hosts, and `year` publishes the releases and keeps the score.
`unattended` adds the reboot policy, the notifier and the monthly kernels.

    python -m tests.support.year [--hosts N] [--days N] SEED...

To add something that happens to hosts, write a coroutine and list it in `life.HABITS`. Releases arrive through a
channel. To deliver them in another way, give `Year` another `publish`, such as `set_version`.
"""
