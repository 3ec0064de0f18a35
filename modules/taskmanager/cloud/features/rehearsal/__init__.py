"""Run the hosts' checks without changing anything, for a job with `spec.rehearse`. `plan/rehearsal.py` judges."""
