"""Beehive's tests. docs/contributing.md describes their layout."""

from pathlib import Path

TOP = Path(__file__).resolve().parents[1]
"""The top directory of the repository."""
