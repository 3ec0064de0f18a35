"""The files of a release other than its program: the target's `directory`, what is below `link`, and its `companions`.

Each of these is a *tree* (`trees.py`), in which the user's files may lie among those of the release. A file belongs to
a release only if a *record* says so (`records.py`). `survey.py` works out what an upgrade changes in a tree, and
`rollback.py` what a rollback does. `replacement.py` changes a tree in its place, and `carrying.py` takes the user's
files along when `link` moves to another directory. The packages of npm and pip (`libraries.py`) are not compared file
by file if they are dependencies (`dependencies.py`).
"""
