"""The CEL expressions of `waitFor`: `syntax.py` compiles one, and `evaluation.py` runs it in a child process."""
