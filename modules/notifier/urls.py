"""Read the file of URLs as people save it, and say what to write in place of a URL from kured. No text quotes a URL."""

import hashlib
import re
from functools import lru_cache
from pathlib import Path

from beehive.documents import NOT_UTF8, decode, is_garbled
from beehive.errors import UnavailableError
from beehive.files import read_bytes

_QUOTES = "\"'`\u2018\u2019\u201c\u201d"
_FORMS = {
    "slack": "slack://TOKEN_A/TOKEN_B/TOKEN_C or slack://xoxb-TOKEN/#CHANNEL",
    "discord": "discord://WEBHOOK_ID/TOKEN",
    "telegram": "tgram://BOT_TOKEN/CHAT_ID",
    "teams": "workflows://HOST/WORKFLOW/SIGNATURE",
    "smtp": "mailtos://USER:PASSWORD@HOST:PORT?from=SENDER&to=RECIPIENT",
    "rocketchat": "rockets://TOKEN_A/TOKEN_B@HOST/#CHANNEL",
    "mattermost": "mmosts://HOST/TOKEN",
    "pushover": "pover://USER_KEY@TOKEN",
    "pushbullet": "pbul://TOKEN",
    "googlechat": "gchat://SPACE/KEY/TOKEN",
    "hangouts": "gchat://SPACE/KEY/TOKEN",
    "zulip": "zulip://BOT@ORGANIZATION/TOKEN/STREAM",
    "ifttt": "ifttt://KEY@EVENT",
    "join": "join://API_KEY/DEVICE",
    "opsgenie": "opsgenie://API_KEY",
    "generic": "jsons://HOST/PATH",
    "https": "jsons://HOST/PATH",
    "http": "json://HOST/PATH",
}
"""Apprise's form for each scheme of Shoutrrr, which kured uses, and for a plain webhook."""
_PLAIN_HTTP = re.compile(r"(gotify|bark)://|(ntfy|matrix)://[^/@]*+[@/].", re.IGNORECASE)
"""The URLs that mean HTTPS to Shoutrrr, and HTTP to Apprise. `ntfy://TOPIC` uses the public server with HTTPS."""


def read_urls(file: str) -> list[str]:
    """Return the URLs in the file. Raise UnavailableError if it cannot be read."""
    try:
        return urls_in(read_bytes(Path(file)))
    except OSError as error:
        raise UnavailableError(f"{file} (notifier.urlsFile) cannot be read: {error.strerror}") from None


def urls_in(content: bytes) -> list[str]:
    """Return the lines that are neither empty nor comments, without the quotes around them."""
    lines = (_unquoted(line.strip()) for line in decode(content).splitlines())
    return list(dict.fromkeys(line for line in lines if line and not line.startswith("#")))


def _unquoted(line: str) -> str:
    return line[1:-1].strip() if line and line[0] in _QUOTES and line[-1] in _QUOTES else line


@lru_cache(maxsize=256)
def receiver_id(url: str) -> str:
    """Return the name under which a URL is recorded. It is short and slow to compute, as a URL may hold a password."""
    return hashlib.pbkdf2_hmac("sha256", url.encode(), b"beehive-notifier", 20_000).hex()[:8]


def explain_unknown(url: str) -> str:
    """Say what is wrong with a URL that Apprise refuses, as the rest of a sentence about it."""
    if is_garbled(url):
        return NOT_UTF8
    scheme = url.partition(":")[0].partition("+")[0].lower()
    advice = f"; write {_FORMS[scheme]}" if scheme in _FORMS else ""
    return f"is not a URL that Apprise knows{advice}"


def find_risk(url: str) -> str | None:
    """Say how Apprise reads a URL otherwise than kured does, as the rest of a sentence about it."""
    scheme = url.partition(":")[0].lower()
    if _PLAIN_HTTP.match(url):
        return f"uses plain HTTP, also for its login; for HTTPS, write {scheme}s://"
    if url.lower().startswith("opsgenie://api."):
        return f"has a host where Apprise expects the key; write {_FORMS[scheme]}"
    return None
