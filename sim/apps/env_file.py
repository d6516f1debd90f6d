"""Read environment files by the rules of Docker Compose.

python-dotenv has other rules for `$NAME`, `$$`, single quotes and `NAME: value`, so it would give an app other values than production.
"""

import codecs
import re
from collections import ChainMap
from collections.abc import Mapping, Sequence
from pathlib import Path

from ..scenario import ScenarioError

__all__ = ["read_env_files"]

_MAX_FILE = 1 << 20
_MAX_VARIABLE = 1 << 17
"""Linux's limit in bytes for one `NAME=value` and its final zero."""
_MAX_DEPTH = 50

_SPACE = r"[ \t\v\f\r\x85\xa0]"
_GAP = re.compile(r"(?:\s+|#.*)*")
_KEY = re.compile(rf"(?:export{_SPACE}+)?([\w.\[\]-]+){_SPACE}*(?:([=:]){_SPACE}*|$)", re.MULTILINE)
_VALUE = re.compile(r"""'(?P<single>(?:[^'\\]|\\.)*+)'|"(?P<double>(?:[^"\\]|\\.)*+)"|(?!['"])(?P<plain>[^\n]*)""", re.DOTALL)
_ESCAPE = re.compile(r'\\([abfnrtv$"\\]|0(?:[0-3][0-7]{2})?)')
_ESCAPED = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "$": "$$", '"': '"', "\\": "\\"}
_NAME = r"[A-Za-z_][A-Za-z0-9_]*"
_REFERENCE = re.compile(rf"\$(\$|\{{|{_NAME})")
_BRACED = re.compile(rf"({_NAME})(?:(:?)([-+?])(.*))?")


def read_env_files(paths: Sequence[Path], env: Mapping[str, str]) -> dict[str, str]:
    """Return the variables of the files and of `env`.  A later file overrides an earlier one, and `env` overrides all.

    `env` takes the place of the shell's environment in references, so the result does not depend on the real environment.

    Raises:
        ScenarioError: A file is unreadable or malformed, or refers to a variable that is not set.
    """
    variables: dict[str, str] = {}
    for path in paths:
        _load(path, variables, dict(env))
    return variables | dict(env)


def _read_text(path: Path) -> str:
    try:
        with path.open("rb") as file:
            content = file.read(_MAX_FILE + 1)
    except OSError as error:
        raise ScenarioError(f"app(): cannot read the env_file {path}: {error.strerror}") from None
    if len(content) > _MAX_FILE:
        raise ScenarioError(f"app(): the env_file {path} exceeds the limit of 1 MiB; give large data in `files`")
    encoding = "utf-16" if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8"
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError as error:
        line = content[: error.start].decode(encoding, "replace").count("\n") + 1
        raise ScenarioError(f"app(): {path}:{line}: the text is not valid {encoding.upper()}; save the file as UTF-8") from None
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ScenarioError(f"app(): {path}:{line}: the text has a zero byte; save the file as UTF-8")
    return re.sub(r"\r\n?", "\n", text.removeprefix("\ufeff"))


def _load(path: Path, variables: dict[str, str], env: dict[str, str]) -> None:
    """Add the variables of one file to `variables`.  In references, `env` overrides them."""
    text = _read_text(path)
    known = ChainMap(env, variables)
    position = size = 0
    while (position := _skip_comments(text, position)) < len(text):
        try:
            name, value, end = _parse_statement(text, position, known)
            size += _measure(name, value, size)
        except ValueError as error:
            line = text.count("\n", 0, position) + 1
            raise ScenarioError(f"app(): {path}:{line}: {error}") from None
        variables[name] = value
        position = end


def _skip_comments(text: str, position: int) -> int:
    gap = _GAP.match(text, position)
    assert gap is not None
    return gap.end()


def _measure(name: str, value: str, used: int) -> int:
    """Return the bytes that a variable needs after `used` others.  Raise `ValueError` if a process cannot have it."""
    size = len(f"{name}={value}\0".encode(errors="replace"))
    if size > _MAX_VARIABLE or used + size > _MAX_FILE:
        raise ValueError(f"{name[:80]} exceeds the limit of 128 KiB for a variable, or of 1 MiB for all; give large data in `files`")
    if "\0" in value:
        raise ValueError(f"{name} has a zero byte, which a variable cannot hold")
    return size


def _parse_statement(text: str, position: int, known: Mapping[str, str]) -> tuple[str, str, int]:
    """Return the name, the value and the end of a statement.  Errors do not quote values, which may be secret."""
    key = _KEY.match(text, position)
    if key is None:
        raise ValueError("expected NAME=value or a # comment; a name has only letters, digits and the characters _.-[]")
    name = key[1]
    if key[2] is None:
        if name not in known:
            raise ValueError(f"{name} has no value, and the real environment is not read; give it in `env`")
        return name, known[name], key.end()
    match = _VALUE.match(text, key.end())
    if match is None:
        raise ValueError(f"the value of {name} has no closing quote")
    if match["single"] is not None:
        value = match["single"].replace("\\'", "'")
    elif match["double"] is not None:
        value = _interpolate(_ESCAPE.sub(_unescape, match["double"]), known)
    else:
        value = _interpolate(match["plain"].partition(" #")[0].rstrip(), known)
    return name, value, match.end()


def _unescape(escape: re.Match[str]) -> str:
    if escape[1] == "0":  # Compose drops the zero of an incomplete octal escape
        return "\\"
    return _ESCAPED.get(escape[1]) or chr(int(escape[1], 8))


def _interpolate(text: str, known: Mapping[str, str], depth: int = 0) -> str:
    if depth > _MAX_DEPTH:
        raise ValueError(f"references are nested more than {_MAX_DEPTH} deep")
    result = ""
    position = 0
    while len(result) <= _MAX_VARIABLE and (reference := _REFERENCE.search(text, position)):
        result += text[position : reference.start()]
        position = reference.end()
        if reference[1] == "$":
            result += "$"
        elif reference[1] == "{":
            end = _find_closing_brace(text, position)
            result += _evaluate(text[position:end], known, depth)
            position = end + 1
        else:
            result += _evaluate(reference[1], known, depth)
    return result + text[position:]


def _find_closing_brace(text: str, start: int) -> int:
    depth = 1
    for position in range(start, len(text)):
        if text[position] == "{":
            depth += 1
        elif text[position] == "}":
            depth -= 1
        if depth == 0:
            return position
    raise ValueError("${ has no closing brace; write $$ for a dollar sign")


def _evaluate(expression: str, known: Mapping[str, str], depth: int) -> str:
    """Return the value of `${expression}`."""
    match = _BRACED.fullmatch(expression)
    if match is None:
        raise ValueError("expected ${NAME}, ${NAME:-default}, ${NAME:+other} or ${NAME:?error}; write $$ for a dollar sign")
    name, colon, operator, operand = match.groups()
    is_set = bool(known.get(name)) if colon else name in known
    if operator == "+":
        return _interpolate(operand, known, depth + 1) if is_set else ""
    if is_set:
        return known[name]
    if operator == "-":
        return _interpolate(operand, known, depth + 1)
    if operator == "?":
        raise ValueError(f"{name} is required ({operand!r}); give it in `env`")
    raise ValueError(f"${name} is not set, and the real environment is not read; give it in `env`, or write $$ for a dollar sign")
