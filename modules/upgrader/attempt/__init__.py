"""One attempt of any kind: its request, record, phases, executor, hooks and result."""
