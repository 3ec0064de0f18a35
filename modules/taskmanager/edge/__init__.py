"""The edge side of the task manager, which runs one node's upgrade attempt and keeps its state in the journal.

`module` does the I/O, and `clock` reads the host's boot clock. The rest is pure: `handlers` has one function per
message, `state_machine` orders the actions, `recovery` continues after a restart, `reports` builds what is sent to the
cloud, `fallback` replaces a decision that cannot be encoded or saved, and `state` is the journal record.
"""
