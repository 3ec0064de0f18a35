"""What a job can do besides sending its task, with one folder for each feature.

`table` lists the features, and `base` defines the points at which they take part in a reconcile.
In each folder, `rules.py` is pure, so the planner and the commands can use it.
"""
