"""Benchmarks that compare Beehive with alternatives in interleaved runs: `make bench NAME=bus`. No test runs them."""
