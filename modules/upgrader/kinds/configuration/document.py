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

from modules.clients.rancher import BOOLEANS
from modules.upgrader.kinds.configuration import tree
from modules.upgrader.kinds.configuration.tree import Tree, UnusableError

_HEAD = re.compile(r"(?:(?:[ \t]*(?:#.*)?|%.*)\n)*(?:---[ \t]*(?:#.*)?\n)?")
"""The comments and the document marker before the first key. ruamel.yaml would drop some of them."""
_NEWLINE = re.compile(r"\r\n?|\n")
_TAIL = re.compile(r"^(?:---|\.\.\.)(?=\s|\Z)", re.MULTILINE)
_PLAIN = re.compile(r"[A-Za-z/][\w./:=@-]*(?<!:)|[0-9]+[g-z][a-z0-9]*", re.ASCII)
"""Text that both YAML 1.1 and 1.2 read as text without quotes, unless it is one of their words."""
_NESTED = r"^( *)[^\s#-](?>[^\n]*:[ \t]*(?:#.*|$))\n(?:[ \t]*(?:#.*)?\n)*\1"
"""A key without a value on its line, up to where the next line with content has reached that key's indentation."""
_WIDTH = 2**20


def rewrite(content: bytes, wanted: Tree) -> bytes:
    """Return the file changed to hold `wanted`. Raises UnusableError if that would change anything else."""
    current = tree.load(content)
    if tree.same(current, wanted):
        return content
    text = content.decode("utf-8-sig")
    first_newline = _NEWLINE.search(text)
    newline = first_newline.group() if first_newline else "\n"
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
    """Return the YAML text with the wanted values. What precedes the first key or follows the document is kept."""
    if text and not text.endswith("\n"):
        text += "\n"
    head_match = _HEAD.match(text)
    head = head_match.group() if head_match else ""
    tail_match = _TAIL.search(text, len(head))
    end = tail_match.start() if tail_match else len(text)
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
        head_lines = head.count("\n")
        line = f" in line {head_lines + mark.line + 1}" if mark else ""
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
    nested_map = re.search(_NESTED + r"(?P<indent> +)[^\s#-]", body, re.MULTILINE)
    nested_list = re.search(_NESTED + r"(?P<indent> *)- ", body, re.MULTILINE)
    map_indent = len(nested_map["indent"]) if nested_map else 2
    dash_indent = len(nested_list["indent"]) if nested_list else 0
    parser.indent(mapping=map_indent, sequence=dash_indent + len("- "), offset=dash_indent)
    return parser


def _update(node: Any, current: Any, wanted: Any) -> None:
    """Change a map or list of the document from `current` to `wanted`, and leave equal values alone."""
    is_list = isinstance(wanted, list)
    old = dict(enumerate(current)) if is_list else current
    new = dict(enumerate(wanted)) if is_list else wanted
    changed_keys = [key for key in new if key not in old or not tree.same(old[key], new[key])]
    for key in changed_keys:
        _set_entry(node, key, old, new[key], is_list=is_list)
    removed_keys = [key for key in old if key not in new and (is_list or key in node)]
    for key in reversed(removed_keys):  # Deleting from the end keeps the indexes of a list valid.
        _delete_entry(node, key, is_list=is_list)


def _set_entry(node: Any, key: Any, old: dict[Any, Any], value: Any, *, is_list: bool) -> None:
    """Change or add one entry, and keep the comments around it. `old` has the current values."""
    is_in_document = key in old and (is_list or key in node)
    inner = node[key] if is_in_document else None
    is_same_collection = isinstance(value, dict | list) and isinstance(inner, type(value))
    if is_same_collection and inner and value:
        _update(inner, old[key], value)
    elif is_list and key not in old:
        comment = _take_comment(node, key - 1, own_line=True)
        node.append(_to_node(value))
        _give_comment(node, key, comment)
    else:
        comment = _take_comment(node, key) if isinstance(inner, dict | list) else None
        is_new_key = not is_list and key not in old
        written_key = _to_node(key) if is_new_key else key  # A new key may need quotes.
        node[written_key] = _to_node(value)
        _give_comment(node, key, comment)


def _delete_entry(node: Any, key: Any, *, is_list: bool) -> None:
    """Delete one entry, and give the comments below it to its neighbour."""
    keys = list(range(len(node)) if is_list else node)
    comment = _take_comment(node, key, own_line=True)
    del node[key]
    if len(keys) > 1:
        # The neighbour is the previous entry, or the next one if the first entry was deleted.
        position = keys.index(key)
        neighbour = keys[position - 1] if position > 0 else keys[1]
        _give_comment(node, neighbour, comment)


def _comment_slot(node: Any, key: Any) -> tuple[list[Any], int]:
    """Return where ruamel.yaml keeps the comments that follow a value: at its last scalar."""
    value = node[key]
    if isinstance(value, CommentedMap | CommentedSeq) and value and not value.fa.flow_style():
        last_key = len(value) - 1 if isinstance(value, list) else list(value)[-1]
        return _comment_slot(value, last_key)
    # Each entry has a list of four comments. The one after the value is the first in a list, and the third in a map.
    comments = node.ca.items.setdefault(key, [None] * 4)
    index = 0 if isinstance(node, list) else 2
    return comments, index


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
    if not token:
        return
    slot, at = _comment_slot(node, key)
    existing = slot[at]
    if existing:
        slot[at] = type(token)(existing.value + token.value.lstrip("\n"), existing.start_mark)
    else:
        slot[at] = token


def _to_node(value: Any) -> Any:
    if isinstance(value, dict):
        return CommentedMap({_to_node(key): _to_node(inner) for key, inner in value.items()})
    if isinstance(value, list):
        return CommentedSeq(map(_to_node, value))
    if isinstance(value, tree.Number):  # It comes from an earlier version of the file, which was JSON.
        return float(value)
    if not isinstance(value, str):
        return value
    is_yaml_word = value.lower() in (*BOOLEANS, "null")
    needs_quotes = is_yaml_word or not _PLAIN.fullmatch(value)
    return DoubleQuotedScalarString(value) if needs_quotes else value
