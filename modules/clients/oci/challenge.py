"""Parses a registry's `WWW-Authenticate` challenges (RFC 9110, 11.6.1) and its token server's responses."""

import base64
import re
from typing import Final
from urllib.parse import urlencode, urlsplit

import msgspec

from beehive.errors import RejectedError

_SCHEME: Final = re.compile(r"\s*+,?\s*+([A-Za-z0-9._~+/-]+)(?:\s+|$)")
_PARAMETER: Final = re.compile(r'\s*+,?\s*+([A-Za-z0-9._~+-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]+))')
_MAX_LENGTH: Final = 8192


class Challenge(msgspec.Struct, frozen=True):
    """One authentication challenge."""

    scheme: str
    """The scheme's name in lower case."""
    parameters: dict[str, str]


class _Token(msgspec.Struct):
    token: str = ""
    access_token: str = ""


_TOKEN: Final = msgspec.json.Decoder(_Token)


def parse(header: str) -> list[Challenge]:
    """Return the challenges in a header, stopping at the first part that cannot be parsed."""
    challenges: list[Challenge] = []
    at = 0
    text = header[:_MAX_LENGTH]
    while scheme := _SCHEME.match(text, at):
        at = scheme.end()
        parameters: dict[str, str] = {}
        while parameter := _PARAMETER.match(text, at):
            at = parameter.end()
            name, quoted_value, plain_value = parameter.groups()
            if plain_value is None:
                parameters[name.lower()] = re.sub(r"\\(.)", r"\1", quoted_value)  # removes the backslash escapes
            else:
                parameters[name.lower()] = plain_value
        (scheme_name,) = scheme.groups()
        challenges.append(Challenge(scheme_name.lower(), parameters))
    return challenges


def for_pushing(challenge: Challenge, repository: str) -> Challenge:
    """Return the challenge with a scope that includes pushing, if it asks only for pulling."""
    scopes = (challenge.parameters.get("scope") or f"repository:{repository}:pull").split()
    scope = " ".join(f"{asked},push" if asked.endswith(":pull") else asked for asked in scopes)
    return Challenge(challenge.scheme, {**challenge.parameters, "scope": scope})


def token_address(challenge: Challenge, repository: str) -> str:
    """Return the URL from which to request a bearer token for pulling from `repository`."""
    realm = challenge.parameters.get("realm", "")
    parts = urlsplit(realm)
    if parts.scheme not in ("http", "https") or not parts.hostname or parts.username is not None:
        raise RejectedError("The registry asks for a token but does not say where to get one.")
    scope = challenge.parameters.get("scope") or f"repository:{repository}:pull"
    query = [("scope", scope)]
    if service := challenge.parameters.get("service"):
        query.insert(0, ("service", service))
    return f"{realm}{'&' if parts.query else '?'}{urlencode(query)}"


def refresh_form(challenge: Challenge, repository: str, identity_token: str) -> dict[str, str]:
    """Return the form that exchanges an identity token for a bearer token (OAuth 2 refresh grant)."""
    return {
        "grant_type": "refresh_token",
        "refresh_token": identity_token,
        "client_id": "beehive",
        "service": challenge.parameters.get("service", ""),
        "scope": challenge.parameters.get("scope") or f"repository:{repository}:pull",
    }


def read_token(body: bytes) -> str:
    """Return the token in a token server's response. Raises RejectedError if there is no valid one."""
    try:
        answer = _TOKEN.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise RejectedError("The registry's token server returned an invalid token.") from error
    token = answer.token or answer.access_token
    if not re.fullmatch(r"[\x21-\x7e]+", token):
        raise RejectedError("The registry's token server returned an invalid token.")
    return token


def basic(username: str, password: str) -> str:
    """Return an `Authorization` header value for basic authentication."""
    return "Basic " + base64.b64encode(f"{username}:{password}".encode()).decode()
