"""What a job can do besides sending its task, with one folder for each feature.

In each folder, `rules.py` is pure, so the planner and the console can use it.
"""
