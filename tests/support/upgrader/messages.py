"""Reads a host's message as a person does."""

from beehive.api.objects.remarks.text import read_remarks


def find_warnings(message):
    """Return the parts of the message that warn, word for word."""
    return [part for part in message.split("; ") if any(remark.warns for remark in read_remarks(part))]
