"""Recognize secrets by their names and their forms.  `masking.py` remembers and replaces them."""

import re
import sys
from collections.abc import Iterator, Sequence
from functools import lru_cache

__all__ = [
    "MASK",
    "Span",
    "find_holder",
    "find_in_text",
    "find_in_value",
    "find_locations",
    "find_random_words",
    "is_collection_name",
    "is_distinctive",
    "is_key_ring",
    "is_random",
    "is_secret_name",
    "is_secret_setting",
    "split_lines",
]

Span = tuple[int, int]

MASK = "***"
"""The start of every label."""

_SHORTEST_TOKEN = 12
"""A shorter value of a name such as `token` is taken for protocol state."""
_LINE = 200
"""The longest source line that is expected."""

_SECRET_NAME = re.compile(
    r"""(?: pass(?:word|wd|phrase)(?:_hash)? | requirepass | masterauth | (?:db|smtp|mail|user|admin)_pass | secret(?:_value)? | credentials?
          | authorization | (?:api|access|secret|private|signing|encryption|master|license|hmac|auth)_?key
          | (?:api|access|auth|refresh|bearer|session|csrf)_?token
        )\d?$""",
    re.VERBOSE,
)
_TOKEN_NAME = re.compile(r"(?:token|auth|pwd|sessionid|session_key)$")
_SETTING_NAME = re.compile(r"(?:^|_)(?:keys?|tokens?|secrets?|passwords?|pass|pw|(?<=_)pwd|auth|salt|pepper)(?:_|$)")
_ORDINARY_NAME = re.compile(
    r"""(?:^|_)(?:fenc(?:e|ing)|lock|lease|leader|idempotency|cache|partition|routing|shard|sort|primary|queue|public|page)_(?:key|token)
      | _(?:addr|address|endpoint)$
      | _(?:file|path|dir|sock|url|uri|host|port|name|user|username|header|prefix|type|mode|method|backend|algorithm|ttl|timeout)$""",
    re.VERBOSE,
)
_COLLECTION = re.compile(r"(?:(?<!credential)s|s?_(?:by_\w+|map|list|table|dict))$")
"""The end of a name such as `api_keys` or `password_by_user`.  `credentials` are usually the fields of one login."""
_PUBLIC_FIELD = re.compile(
    r"""(?:^|_)(?: ids? | name | user | username | login | email | host | url | uri | path | database | region | scopes?
                 | type | kind | status | algorithm | issuer | subject | holder | at | public_key
                 | kid | keyid | fingerprint | thumbprint | serial
        )$""",
    re.VERBOSE,
)
_FILE_PATH = re.compile(r"/(?:[\w.@ -]+/)+[\w.-]+\.[a-z][a-z\d]{1,5}")
"""An absolute path with an extension.  A key in base64 may start with a slash, but has no dot."""
_ORIGIN = re.compile(r"https?://[\w.-]+(?::\d+)?/?")
_PORT = re.compile(r":\d{2,5}/")
_WORD_START = re.compile(r"(?<=[a-z])(?=[A-Z])|-")
_COUNTER = re.compile(r"[A-Za-z]*[\d:._-]*")
"""A word, a number or both, as in the fencing token `worker-1:17`."""
_STATUS_LINE = r"HTTP/\d(?:\.\d)?(?: \d{3}[A-Za-z -]*)?"
_NO_VALUE = re.compile(
    rf"(?:None|null|True|true|False|false|\$\d+|%s|%\(\w+\)s|\?|\$?\{{[^{{}}:]*\}}|<[\w ]+>|\.\.\.|\**\u2026?|{_STATUS_LINE})\Z|\*\*\*"
)
_SCHEME = re.compile(r"(?:Bearer|Basic|Token|Digest|ApiKey)(?: +|$)", re.IGNORECASE)
_COOKIE = re.compile(r"(?<![\w-])(?!(?:path|domain|expires|max-age|samesite)=)[\w-]++=([^\s;,]{8,})", re.IGNORECASE)

_HINT = re.compile(r"pass|pwd|secret|credential|auth|key|token|session|cookie")
_NAME = re.compile(rf"(?<![\w-])(?=[\w-]{{0,60}}?(?:{_HINT.pattern}))[\w-]++", re.IGNORECASE)
_SEPARATOR = re.compile(
    r"""  :[ ]?(?:\w+\[)?(?:str|bytes|Final)\b[\w\]| ]*+=[ ]?(?=b?["'])    # an annotation before a literal
        | \\?["']?\]?[ ]*+(?P<sign>[=!]?=|:(?!:))[ ]*+
        | ["'](?P<comma>,)[ ]?
        | (?:["']\])?\s++(?:None[ ]->[ ])?
    """,
    re.VERBOSE,
)
_QUOTED = re.compile(
    r"""  ''([^'\s][^']*+)''                 # in a connection string inside an SQL string
        | [bE]?'((?:[^'\\\n]|\\.|'')*+)'?    # the closing quote may be cut off
        | b?"((?:[^"\\\n]|\\.)*+)"?
        | \\"([^"\\\n]*+)                    # in JSON inside JSON
        | \$\w{0,63}\$(.*?)(?:\$\w{0,63}\$|\Z)
    """,
    re.VERBOSE | re.DOTALL,
)
_BARE = re.compile(r"""[^\s'",;()&\\\[\]{}<]++(?![(\['"])""")
_HEADER_VALUE = re.compile(r"""(?:(?:Bearer|Basic|Token|ApiKey) )?[^\s'"\\]+(?:(?<=;) [^\s'"\\]+)*""", re.IGNORECASE)
_EXPRESSION = re.compile(r"[A-Za-z_.]+")
_DOTTED_NAME = re.compile(r"[A-Za-z_]\w*(?:\.[A-Za-z_]\w*)*")
_DJANGO_APPS = ("django.contrib.auth", "rest_framework.authtoken")
"""The modules in Django's settings that are named like secrets.  The form of a name cannot tell a module from the setting `http.auth`."""
_OPERAND = re.compile(r"[A-Za-z_][\w.]*[:`]")
"""A variable at the end of a condition, in a statement or in a story."""
_CODE = re.compile(r"-?(?:self|cls)\.[A-Za-z_]|(?:Annotated|Optional)\[|[A-Za-z]+\|None\b")
"""The start of an expression or an annotation, whatever follows it."""
_REACTION = re.compile(r"(?:^|  )(?:on|after) \S+'s [^:]+\Z")
_EFFECT = re.compile(r": (?:`|(?P<variable>[A-Za-z_][\w.]*+)(?:[\[{]| (?:=|gains|loses|is reordered|changes within|.+ ->)(?!\S)))")
"""A story's condition or change.  The name before it is the end of a message, as in `on c1's token: retries2 0 -> 1`."""
_CHANGE = " -> "

_FORM_HINT = re.compile(r"://|earer |Basic | PLAIN | XOAUTH2 |eyJ|-----|k[_-]|gh[opsu]_|_pat_|glpat|whsec|xox|AKIA|kty")
_FORMS = re.compile(
    r"""  ://[^\s:/@'"]{0,64}:(?!\d+/)([^\s@'"]{1,256}(?:@[^\s@'"/,]{1,64})*)@
        | [Bb]earer[ ](?![a-z]{1,14}\b(?![-.]\w))([\w.~+/-]{4,}=*)
        | Basic[ ](?![A-Z]?[a-z]+\b)([A-Za-z0-9+/]{8,}=*)
        | AUTH(?:ENTICATE)?[ ](?:PLAIN|XOAUTH2)[ ](?![A-Z\d]+\b)([A-Za-z0-9+/]{8,}=*)    # a mail login, but not a list of mechanisms
        | (?<![\w-])(eyJ[\w-]{8,}+\.[\w-]{2,}+\.[\w-]*)
        | ['"](?:[dkpq]|d[pq]|qi)\\?['"]:[ ]?\\?['"]([\w-]{43,}+)    # a private member of a JSON web key
        | -----BEGIN[ A-Z]{1,20}PRIVATE[ ]KEY(?:[ ]BLOCK)?-----(?:\s|\\n)*+((?:[^-'"]|-(?!-))++)
        | (?<![\w-])((?:[sr]k_(?:live|test)_|sk-|gh[opsu]_|github_pat_|glpat-|whsec_|xox[abps]-|AKIA)[\w-]{10,})
    """,
    re.VERBOSE,
)
_LONG_WORD = re.compile(r"[\w+=-]{16,}")
_DIGIT_IN_WORD = re.compile(r"\d[A-Za-z]")
_RANDOM_DIGITS = 3
"""A word in which a letter follows a digit this often is taken for random."""
_ENCODED = re.compile(r"[A-Za-z0-9+/=]{16,}")
_LOCATION = re.compile(
    r"""  (?<![\w/-])(?:killpoint[ ][a-z]+|pytest)[ ].*                            # a command, up to the end of its line
        | (?<![\w./@+~:-])[\w./@+~-]*
          (?: \.py\b(?:::?\w+)* | \.html\b | (?:-[0-9a-f]{8}|\.unshrunk|\.crashes)\.json\b )  # a source file, a page or a saved schedule
    """,
    re.VERBOSE,
)


def is_distinctive(value: str) -> bool:
    """Return True if a value is unlikely to be an ordinary word, number or name."""
    value = value.strip(" =:,")
    is_word = _EXPRESSION.fullmatch(value) is not None or value.isdigit()
    return len(value) >= (16 if is_word else 7)


def is_secret_setting(name: str, value: str) -> bool:
    """Return True if an environment variable or option holds a secret.  Unlike in a program's data, a `KEY` usually does."""
    if _FILE_PATH.fullmatch(value) or _ORIGIN.fullmatch(value):  # masking these would damage the commands and URLs that start alike
        return False
    name = _normalize(name)
    if _SECRET_NAME.search(name):
        return True
    return _SETTING_NAME.search(name) is not None and not _ORDINARY_NAME.search(name) and is_distinctive(value)


def is_secret_name(name: str) -> bool:
    """Return True if a name suggests a secret, or a collection of secrets."""
    return _may_name_secret(name) or is_collection_name(name)


def is_collection_name(name: str) -> bool:
    """Return True for a name such as `api_keys`."""
    singular = _make_singular(name)
    return singular != _normalize(name) and _may_name_secret(singular)


def is_key_ring(name: str) -> bool:
    """Return True for the name `keys`, whose entries are secret only if they look generated."""
    return name.rpartition(".")[2].strip("_").lower() == "keys"


def find_holder(names: Sequence[str]) -> str:
    """Return the name, in the singular, of the innermost container that makes a string a secret, or "".

    `names` leads from a variable to the string, and has "" for a position.  A field such as `user` or `id` is public, unless it is a key
    in a collection of secrets.
    """
    for place in reversed(range(len(names))):
        name = names[place]
        if is_secret_name(name):
            return name if _may_name_secret(name) else _make_singular(name)
        is_key = place > 0 and is_collection_name(names[place - 1])
        if not is_key and _PUBLIC_FIELD.search(_normalize(name)):
            break
    return ""


def find_random_words(text: str) -> list[str]:
    """Return the words that look generated, such as the last part of a webhook's URL."""
    return [word for word in _LONG_WORD.findall(text) if is_random(word)]


def is_random(word: str) -> bool:
    """Return True if a word looks generated, and so is not also the name of a project or a file."""
    return len(_DIGIT_IN_WORD.findall(word)) >= _RANDOM_DIGITS


def split_lines(secret: str) -> list[str]:
    """Return the parts of a secret of several lines that output may show one by one.  A logger may have put a prefix before each."""
    if "\n" not in secret:
        return []
    lines = [line.strip() for line in secret.splitlines()]
    return [line for line in lines if " " not in line and is_distinctive(line)] + _ENCODED.findall(secret)


def find_locations(text: str) -> list[Span]:
    """Return the commands, source locations and names of saved files in a text.  A reader must be able to copy them."""
    return [found.span() for found in _LOCATION.finditer(text)]


def find_in_value(name: str, value: str) -> list[Span]:
    """Return the parts of a value that its name marks as secret.  The dotted name of an imported module is public."""
    if not _may_name_secret(name) or ("." in value and value in sys.modules):
        return []
    name = _normalize(name)
    if name.endswith("token") and value.isdigit() and not is_distinctive(value):  # a version, as in session consistency
        return []
    if name.endswith("cookie"):
        return [found.span(1) for found in _COOKIE.finditer(value) if not _NO_VALUE.match(found[1])]
    if not _SECRET_NAME.search(name) and not _is_token(value):
        return []
    scheme = _SCHEME.match(value)
    start = scheme.end() if scheme else 0
    return [] if _NO_VALUE.match(value, start) else [(start, len(value))]


def find_in_text(text: str) -> Iterator[Span]:
    """Yield the secrets that follow their names or have a known form.  The spans may overlap."""
    if _FORM_HINT.search(text):
        for found in _FORMS.finditer(text):
            start, end = _get_content(found)
            if not _NO_VALUE.match(text, start, end):
                yield start, end
    if not _HINT.search(text.lower()):
        return
    position = 0
    while name := _NAME.search(text, position):
        position = name.end()
        if not _may_name_secret(name[0]):
            continue
        for start, end in _find_values(text, name):
            for first, last in find_in_value(name[0], text[start:end]):
                position = start + last
                yield start + first, position


def _find_values(text: str, name: re.Match[str]) -> Iterator[Span]:
    """Yield the literal value after a name, or both values of a change.  An expression in a source line is not a value."""
    separator = _SEPARATOR.match(text, name.end())
    if separator is None or _PORT.match(text, name.end()):  # a host may be named `auth`
        return
    effect = _EFFECT.match(text, name.end())
    if effect and not _DIGIT_IN_WORD.search(effect["variable"] or "") and _REACTION.search(_get_line_before(text, name.end())):
        return
    quoted = _QUOTED.match(text, separator.end())
    if quoted is None:
        if bare := _match_bare_value(text, name, separator):
            yield bare.span()
        return
    start, end = _get_content(quoted)
    if text.startswith((" +", ", ", ")"), start):  # the quote closes a string, as in `"password=" + password`
        return
    if text.startswith(".join(", quoted.end()) and not is_distinctive(text[start:end]):
        return
    if separator["comma"] and not is_distinctive(text[start:end]):  # a list of names, rather than a name and its value
        return
    if _names_code(text, name, separator, quoted):
        return
    yield start, end
    if text.startswith(_CHANGE, quoted.end()) and (new := _QUOTED.match(text, quoted.end() + len(_CHANGE))):
        yield _get_content(new)


def _names_code(text: str, name: re.Match[str], separator: re.Match[str], quoted: re.Match[str]) -> bool:
    """Return True if the quoted text after a name is the next app in Django's settings, or the table of a column in SQL."""
    value = text[slice(*_get_content(quoted))]
    if not _DOTTED_NAME.fullmatch(value) or is_random(value):
        return False
    if not separator["comma"]:
        return separator["sign"] in ("=", "!=") and text.startswith('"."', quoted.end() - 1)
    return text.endswith(_DJANGO_APPS, 0, name.end())


def _match_bare_value(text: str, name: re.Match[str], separator: re.Match[str]) -> re.Match[str] | None:
    value = _BARE.match(text, separator.end())
    if _CODE.match(text, separator.end()) and not (value and _DIGIT_IN_WORD.search(value[0])):
        return None
    if separator[0] == ": " and name[0].lower().endswith(("authorization", "cookie")):
        header = _HEADER_VALUE.match(text, separator.end())
        return header if header and is_distinctive(header[0]) else None
    if value is None:
        return None
    if value[0] == name[0] and (text.endswith("self.", 0, name.start()) or text.startswith((",", ")"), value.end())):  # passed on
        return None
    if separator[0] in (" == ", " != ") and _OPERAND.fullmatch(value[0]) and not _DIGIT_IN_WORD.search(value[0]):
        return None
    if separator[0] == "=" and not _is_argument(text, name.start(), value.end()):
        return value
    if not separator["sign"] and not name[0].startswith("--"):
        return None
    return value if is_distinctive(value[0]) and not _EXPRESSION.fullmatch(value[0]) else None


def _is_argument(text: str, start: int, end: int) -> bool:
    """Return True if `name=value` looks like an argument in source code: inside parentheses, or on a line of its own."""
    before = _get_line_before(text, start)
    if not before.strip():
        return text[end : end + 2] in (",", ",\n")
    return before.endswith(("(", ", ")) and before.count("(") > before.count(")")


def _get_line_before(text: str, end: int) -> str:
    return text[max(end - _LINE, 0) : end].rpartition("\n")[2]


@lru_cache(maxsize=1024)
def _may_name_secret(name: str) -> bool:
    name = _normalize(name)
    if _SECRET_NAME.search(name) or name.endswith("cookie"):
        return True
    return _TOKEN_NAME.search(name) is not None and not _ORDINARY_NAME.search(name)


@lru_cache(maxsize=1024)
def _make_singular(name: str) -> str:
    return _COLLECTION.sub("", _normalize(name))


def _get_content(found: re.Match[str]) -> Span:
    """Return the span of the only group that has matched."""
    return found.span(found.lastindex or 0)


def _is_token(value: str) -> bool:
    return len(value) >= _SHORTEST_TOKEN and not _COUNTER.fullmatch(value) and not value.startswith("/")


@lru_cache(maxsize=1024)
def _normalize(name: str) -> str:
    """Convert `X-Api-Key`, `apiKey` or `config['API_KEY']` to a name that ends with `api_key`."""
    return _WORD_START.sub("_", name.rstrip("'\"]")).lower()
