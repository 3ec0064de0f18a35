"""The network code that several modules share: proxy selection, trust stores, and HTTP.

This is a library, not a module on the bus. It imports httpx only when a request is made.
"""
