"""The Pods on this host: which of them run, which should run, and what keeps their volumes while EdgeCore starts."""
