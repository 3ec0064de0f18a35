"""Writes changed values into a YAML or JSON file, and keeps its comments, order, quoting and indentation."""

import codecs
import io
import json
import re
import uuid
from typing import Any

from ruamel.yaml import YAML
from ruamel.yaml.comments import CommentedMap, CommentedSeq
from ruamel.yaml.error import YAMLError
from ruamel.yaml.representer import RoundTripRepresenter
from ruamel.yaml.scalarstring import DoubleQuotedScalarString

from modules.upgrader.host.kubernetes.rancher import BOOLEANS
from modules.upgrader.kinds.configuration import tree
from modules.upgrader.kinds.configuration.tree import Tree, UnusableError

_HEAD = re.compile(r"(?:(?:[ \t]*(?:#.*)?|%.*)\n)*(?:---[ \t]*(?:#.*)?\n)?")
"""The comments and the document marker before the first key. ruamel.yaml would drop some of them."""
_NEWLINE = re.compile(r"\r\n?|\n")
_TAIL = re.compile(r"^(?:---|\.\.\.)(?=\s|\Z)", re.MULTILINE)
_PLAIN = re.compile(r"[A-Za-z/][\w./:=@-]*(?<!:)|[0-9]+[g-z][a-z0-9]*", re.ASCII)
"""Text that both YAML 1.1 and 1.2 read as text without quotes, unless it is one of their words."""
_NESTED = r"^( *)[^\s#-](?>[^\n]*:[ \t]*(?:#.*|$))\n(?:[ \t]*(?:#.*)?\n)*\1"
_WIDTH = 2**20


def rewrite(content: bytes, wanted: Tree) -> bytes:
    """Return the file changed to hold `wanted`. Raises UnusableError if that would change anything else."""
    current = tree.load(content)
    if tree.same(current, wanted):
        return content
    text = content.decode("utf-8-sig")
    newline = match[0] if (match := _NEWLINE.search(text)) else "\n"
    text = _NEWLINE.sub("\n", text)
    is_json = tree.as_json(content) is not None
    text = _as_json(text, wanted) if is_json else _as_yaml(text, current, wanted)
    mark = codecs.BOM_UTF8 if content.startswith(codecs.BOM_UTF8) else b""
    result = mark + text.replace("\n", newline).encode()
    if not tree.same(tree.load(result), wanted):
        raise UnusableError("the change would alter other values too; replace the file's anchors by their values")
    return result


def _as_json(text: str, wanted: Tree) -> str:
    indent = re.search(r"\n([ \t]+)", text)
    mark = uuid.uuid4().hex

    def marked(value: Any) -> Any:
        """Turn the file's fractions into marked text, since `json` would round and respell them."""
        if isinstance(value, dict):
            return {key: marked(inner) for key, inner in value.items()}
        if isinstance(value, list):
            return [marked(inner) for inner in value]
        return f"{mark}{value.text}{mark}" if isinstance(value, tree.Number) else value

    try:
        written = json.dumps(marked(wanted), indent=indent[1] if indent else None, ensure_ascii=False)
    except TypeError:
        raise UnusableError(
            "it is now JSON, which has no dates or binary data; set that value with a new job"
        ) from None
    return written.replace(f'"{mark}', "").replace(f'{mark}"', "") + "\n"


def _as_yaml(text: str, current: Tree, wanted: Tree) -> str:
    text += "\n" if text and not text.endswith("\n") else ""
    head = match[0] if (match := _HEAD.match(text)) else ""
    end = match.start() if (match := _TAIL.search(text, len(head))) else len(text)
    body = text[len(head) : end]
    tail = text[end:]
    parser = _parser(body)
    output = io.StringIO()
    try:
        document = parser.load(body) or CommentedMap()
        _update(document, current, wanted)
        parser.dump(document, output)
    except YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        line = f" in line {mark.line + 1 + head.count(chr(10))}" if mark else ""
        raise UnusableError(f"it has a repeated key or unsupported YAML{line}") from None
    return head + output.getvalue() + tail


def _parser(body: str) -> YAML:
    """Return a parser that writes the indentation and the `null` of this file."""

    class Representer(RoundTripRepresenter):
        """Has its own table of types, so that `null` is chosen for each file."""

    null = "null" if not body or re.search(r": null\b", body) else ""
    Representer.add_representer(
        type(None), lambda representer, _: representer.represent_scalar("tag:yaml.org,2002:null", null)
    )
    parser = YAML(pure=True)
    parser.Representer = Representer
    parser.preserve_quotes = True
    parser.width = _WIDTH
    maps, lists = (re.search(_NESTED + end, body, re.MULTILINE) for end in (r"( +)[^\s#-]", r"( *)- "))
    offset = len(lists[2]) if lists else 0
    parser.indent(mapping=len(maps[2]) if maps else 2, sequence=offset + 2, offset=offset)
    return parser


def _update(node: Any, current: Any, wanted: Any) -> None:
    """Change a map or list of the document from `current` to `wanted`, and leave equal values alone."""
    is_list = isinstance(wanted, list)
    old, new = (dict(enumerate(collection)) if is_list else collection for collection in (current, wanted))
    for key in [key for key in new if key not in old or not tree.same(old[key], new[key])]:
        _set_entry(node, key, old, new[key], is_list=is_list)
    for key in reversed([key for key in old if key not in new and (is_list or key in node)]):
        _delete_entry(node, key, is_list=is_list)


def _set_entry(node: Any, key: Any, old: dict[Any, Any], value: Any, *, is_list: bool) -> None:
    """Change or add one entry, and keep the comments around it. `old` has the current values."""
    inner = node[key] if key in old and (is_list or key in node) else None
    if inner and value and isinstance(value, dict | list) and isinstance(inner, type(value)):
        _update(inner, old[key], value)
    elif is_list and key not in old:
        comment = _take_comment(node, key - 1, own_line=True)
        node.append(_to_node(value))
        _give_comment(node, key, comment)
    else:
        comment = _take_comment(node, key) if isinstance(inner, dict | list) else None
        node[key if key in old or is_list else _to_node(key)] = _to_node(value)
        _give_comment(node, key, comment)


def _delete_entry(node: Any, key: Any, *, is_list: bool) -> None:
    """Delete one entry, and give the comments below it to its neighbour."""
    keys = list(range(len(node)) if is_list else node)
    comment = _take_comment(node, key, own_line=True)
    del node[key]
    if len(keys) > 1:
        # The neighbour is the previous entry, or the next one if the first entry was deleted.
        _give_comment(node, keys[max(keys.index(key) - 1, 0) or int(keys[0] == key)], comment)


def _comment_slot(node: Any, key: Any) -> tuple[list[Any], int]:
    """Return where ruamel.yaml keeps the comments that follow a value: at its last scalar."""
    value = node[key]
    if isinstance(value, CommentedMap | CommentedSeq) and value and not value.fa.flow_style():
        return _comment_slot(value, len(value) - 1 if isinstance(value, list) else list(value)[-1])
    return node.ca.items.setdefault(key, [None] * 4), 0 if isinstance(node, list) else 2


def _take_comment(node: Any, key: Any, *, own_line: bool = False) -> Any:
    """Detach the comments after a value. With `own_line`, the one on the value's line stays."""
    slot, at = _comment_slot(node, key)
    token = slot[at]
    if token is None or not own_line:
        slot[at] = None
        return token
    first, _, rest = token.value.partition("\n")
    slot[at] = type(token)(f"{first}\n", token.start_mark) if first else None
    return type(token)(f"\n{rest}", token.start_mark) if rest else None


def _give_comment(node: Any, key: Any, token: Any) -> None:
    """Attach comments after a value, behind any that are there already."""
    if token:
        slot, at = _comment_slot(node, key)
        slot[at] = type(token)(slot[at].value + token.value.lstrip("\n"), slot[at].start_mark) if slot[at] else token


def _to_node(value: Any) -> Any:
    if isinstance(value, dict):
        return CommentedMap({_to_node(key): _to_node(inner) for key, inner in value.items()})
    if isinstance(value, list):
        return CommentedSeq(map(_to_node, value))
    if isinstance(value, tree.Number):  # It comes from an earlier version of the file, which was JSON.
        return float(value)
    is_plain = not isinstance(value, str) or (_PLAIN.fullmatch(value) and value.lower() not in (*BOOLEANS, "null"))
    return value if is_plain else DoubleQuotedScalarString(value)
