"""Join tokens: `{sha256 of the CA}.{JWT}`, HS256 with a random key of our own (product.md 4). Pure.

The Secret (`Config.secrets.tokens`) holds the key under `key` and, under `tokens`, what is known of each token. A token
that is not in it was revoked, whatever its signature says. A *use* is a node with one key: a node that asks again with
the key that it asked with before uses up nothing, so a lost answer costs no use. Of a token for any number of nodes no
use is noted, or the Secret would grow with the fleet and be written at each join.
"""

import hashlib
from collections.abc import Mapping

import jwt
import msgspec
from msgspec import Struct
from msgspec.structs import replace

from beehive.errors import RejectedError
from modules.cloudhub.identity import MOST_NAME

KEY, TOKENS = "key", "tokens"
KEY_BYTES = 32
MOST_USES = 1000
"""That a token can count: each is a line in the Secret."""
_MOST_BYTES = 1 << 20
"""That the API server takes in a Secret."""
_FAILURE = "token validation failure, "
"""How KubeEdge's own refusals begin (spec/kubeedge.md 5.8)."""


class UnlistedTokenError(RejectedError):
    """Signed by this book's key, and not in it: revoked, or newer than the book."""


class Use(Struct, frozen=True):
    """Who joined with a token."""

    node: str
    key: str
    """Fingerprint of its public key."""


class Token(Struct, frozen=True, omit_defaults=True):
    """What is known of a token; never the token itself."""

    id: str
    expires: float
    """Seconds since the epoch."""
    node: str = ""
    """The only node that may use it; empty for any."""
    uses: int = 1
    """How many nodes may join with it; 0 for any number."""
    used: tuple[Use, ...] = ()
    """Empty for a token for any number."""
    made: float = 0.0
    """Seconds since the epoch; 0.0: not written down."""


class TokenList(Struct, frozen=True):
    """The Secret's content."""

    key: bytes
    tokens: tuple[Token, ...] = ()


def read(data: Mapping[str, bytes]) -> TokenList | None:
    """The book; None where there is none yet. Raises RejectedError for one that cannot be used."""
    if not data.get(KEY):
        return None
    if len(data[KEY]) < KEY_BYTES:
        raise RejectedError(
            f"the key of the join tokens has fewer than {KEY_BYTES} bytes; delete the Secret to begin anew"
        )
    try:
        return TokenList(data[KEY], _TOKENS.decode(data.get(TOKENS, b"[]")))
    except msgspec.MsgspecError as error:
        raise RejectedError(
            f"the list of join tokens cannot be read ({error}); delete the Secret to begin anew"
        ) from None


def write(book: TokenList, now: float) -> dict[str, bytes]:
    """The Secret's data; tokens that ended a day ago are forgotten."""
    kept = tuple(token for token in book.tokens if token.expires > now - 86400)
    return {KEY: book.key, TOKENS: msgspec.json.encode(kept)}


def create(book: TokenList, token: Token, ca: bytes) -> tuple[TokenList, str]:
    """Note a new token; the text goes to who may join, and is kept nowhere. `ca` is the CA's certificate in DER.

    Raises RejectedError for more uses than can be counted, or than the Secret holds once all that are open are made:
    full, it would let nobody join.
    """
    if token.uses > MOST_USES:
        raise RejectedError(
            f"a token can count {MOST_USES:,} uses, not {token.uses:,}; make one for any number (--uses 0)"
        )
    book = replace(book, tokens=(*book.tokens, token))
    if token.uses and _once_used(book, token.made) > _MOST_BYTES:
        raise RejectedError(
            "no more uses of join tokens can be counted than those that are still open; make one token for many nodes "
            "instead of one for each (--uses 0: any number), or take out what nobody needs: beehive token list"
        )
    claims: dict[str, object] = {"exp": int(token.expires), "jti": token.id}
    if token.node:
        claims["sub"] = token.node
    text = f"{hashlib.sha256(ca).hexdigest()}.{jwt.encode(claims, book.key, algorithm='HS256')}"
    return book, text


def _once_used(book: TokenList, now: float) -> int:
    """Bytes of the Secret when every use that is open at `now` has been made, by nodes with the longest names."""
    size = sum(map(len, write(book, now).values()))
    for token in book.tokens:
        still_open = token.uses - len(token.used)
        if still_open > 0 and token.expires > now:
            size += (0 if token.used else _LIST) + still_open * (_USE + (len(token.node) or MOST_NAME))
    return size


def revoke(book: TokenList, token_id: str) -> TokenList:
    """Take a token out. Raises RejectedError when there is none of this id."""
    kept = tuple(token for token in book.tokens if token.id != token_id)
    if len(kept) == len(book.tokens):
        raise RejectedError(f"there is no join token {token_id!r}; `beehive token list` names those that are good")
    return replace(book, tokens=kept)


def bearer(authorization: str) -> str:
    """The token in an Authorization header. Raises RejectedError with KubeEdge's texts."""
    if not authorization:
        raise RejectedError(f"{_FAILURE}token is empty")
    parts = authorization.split(" ")
    if len(parts) != 2:
        raise RejectedError(f"{_FAILURE}token cannot be split")
    return parts[1]


def redeem(book: TokenList | None, text: str, use: Use, now: float, revoked: float = 0.0) -> TokenList:
    """`use.node` wants to join with the JWT `text`: the book with that use noted, the same one when it was free.

    `revoked` is when the node was revoked, rounded up to the second: older tokens let it in no more.
    Raises RejectedError (401) for a token that is wrong, expired, revoked, for another node, or used up.
    """
    if book is None:
        raise RejectedError(f"{_FAILURE}err: no token was ever made")
    token = _known(book, text)
    if token.expires <= now:
        raise RejectedError(f"{_FAILURE}err: the token has expired")
    if token.node and token.node != use.node:
        raise RejectedError(f"{_FAILURE}err: the token is for another node")
    if token.made + 1 < revoked:
        raise RejectedError(f"{_FAILURE}err: the token is older than the revocation of {use.node}; it needs a new one")
    if not token.uses or use in token.used:
        return book
    if len(token.used) >= token.uses:
        raise RejectedError(f"{_FAILURE}err: the token is used up")
    noted = replace(token, used=(*token.used, use))
    return replace(book, tokens=tuple(noted if one.id == token.id else one for one in book.tokens))


def _known(book: TokenList, text: str) -> Token:
    options: jwt.types.Options = {"require": ["exp", "jti"], "verify_exp": False}  # by our own clock, in `redeem`
    try:
        claims = jwt.decode(text, book.key, algorithms=["HS256"], options=options)
    except (jwt.PyJWTError, ValueError, RecursionError):
        raise RejectedError(f"{_FAILURE}err: the token was not made by this cloud") from None
    for token in book.tokens:
        if token.id == claims["jti"]:
            return token
    raise UnlistedTokenError(f"{_FAILURE}err: the token was revoked")


_LIST = len('"used":[]')
_USE = len(msgspec.json.encode(Use("", "f" * 32))) + len(",")
"""Bytes of a use beside the node's name."""
_TOKENS = msgspec.json.Decoder(tuple[Token, ...])
