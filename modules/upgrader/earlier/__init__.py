"""Reads what earlier releases have left on a host, and converts it to today's shapes.

Stored data of every release stays readable, and a backup is never rewritten. No other part of the upgrader names a past
release. Each file here serves one reader, and may import only what that reader may.
"""
