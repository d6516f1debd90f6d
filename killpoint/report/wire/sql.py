"""Format and classify SQL text.  It is split into tokens, and never parsed."""

import re
from collections.abc import Sequence

from ...properties._secrets.masking import mask
from .text import BRIEF_WIDTH, abbreviate

__all__ = ["controls_transaction", "find_tables", "find_verb", "format_sql", "is_setup", "name_query", "shorten_sql", "sleeps"]

_STRING = r"""(?<!\w)[Ee]'(?:[^'\\]|\\.|'')*+'?|'(?:[^']|'')*+'?|\$(?P<tag>(?:[A-Za-z_]\w{0,62})?)\$.*?(?:\$(?P=tag)\$|\Z)"""
_STRINGS = re.compile(_STRING, re.DOTALL)
_TOKEN = re.compile(
    rf"""{_STRING}|"(?P<name>[^"]*+)"|\$(?P<parameter>\d{{1,5}})|(?P<space>(?:\s|--[^\n]*+|/\*.*?(?:\*/|\Z))++)""", re.DOTALL
)
_PLAIN_NAME = re.compile(r"[a-z_][a-z0-9_]*")
_VERB = re.compile(r"[\s(]*([A-Za-z]{1,20})")
_ONLY_TABLE = re.compile(r"\b(?:FROM|UPDATE|INTO) (\w+)", re.IGNORECASE)
_TABLE = re.compile(r"\b(?:FROM|JOIN|INTO|TRUNCATE|(?<!FOR )(?<!DO )(?<!KEY )UPDATE) (?:ONLY )?(?:\w+\.)?\"?(\w+)", re.IGNORECASE)
_COLUMNS = re.compile(r"(SELECT )[^()']*?,[^()']*?( FROM .*)", re.IGNORECASE)
_SLEEP = re.compile(r"\bpg_sleep(?:_for|_until)?\s*\(", re.IGNORECASE)
_CONTROL = frozenset({"BEGIN", "START", "COMMIT", "END", "ROLLBACK", "ABORT", "SAVEPOINT", "RELEASE"})
_SECOND_PHASE = re.compile(r"(?:COMMIT|ROLLBACK) PREPARED\b", re.IGNORECASE)
_SETUP = re.compile(
    r"""
    | (?:SHOW|DEALLOCATE|DISCARD|RESET)\ .*
    | (?:CLOSE\ ALL|UNLISTEN\ \*)
    | SET\ (?:SESSION\ )?(?:TIME\ ?ZONE|CHARACTERISTICS|NAMES|client_\w+|datestyle|intervalstyle|application_name|extra_float_digits|jit)\b.*
    | SET\ standard_conforming_strings\b.*
    | SELECT\ (?:1|(?:pg_catalog\.)?(?:version|current_schema|pg_advisory_unlock_all)\(\))
    | SELECT\ (?:current_setting\('jit'\).*|set_config\('(?:TimeZone|jit)',.*)
    | WITH\ RECURSIVE\ typeinfo_tree\b.*
    | (?:SELECT|WITH)\ .*\b(?:FROM|JOIN)\ \(?(?:pg_catalog\.)?pg_type\b.*
    """,
    re.IGNORECASE | re.VERBOSE,
)
"""The statements that drivers and pools send on their own.  The first alternative is the empty statement."""


def format_sql(sql: str, parameters: Sequence[str] = ()) -> str:
    """Return `sql` on one line, with the parameters in place, and without comments, needless quotes and passwords."""

    def replace(token: re.Match[str]) -> str:
        if token["space"]:
            return " "
        if token["name"] and _PLAIN_NAME.fullmatch(token["name"]):
            return token["name"]
        if token["parameter"] and 1 <= int(token["parameter"]) <= len(parameters):
            return parameters[int(token["parameter"]) - 1]
        return token[0]

    return abbreviate(mask(_TOKEN.sub(replace, sql)).strip("; "))


def shorten_sql(sql: str) -> str:
    """Fit formatted SQL into `BRIEF_WIDTH`.  An ORM's qualified names and list of columns are left out first."""
    tables = set(_ONLY_TABLE.findall(sql))
    if len(sql) > BRIEF_WIDTH and len(tables) == 1 and " JOIN " not in sql.upper():
        qualifier = re.compile(rf"{_STRING}|(?P<qualifier>\b{tables.pop()}\.)")
        sql = qualifier.sub(lambda token: "" if token["qualifier"] else token[0], sql)
    if len(sql) > BRIEF_WIDTH and (select := _COLUMNS.fullmatch(sql)):
        sql = f"{select[1]}\u2026{select[2]}"
    return abbreviate(sql, BRIEF_WIDTH)


def find_tables(sql: str) -> tuple[str, ...]:
    """Return the tables that formatted SQL names."""
    return tuple(_TABLE.findall(_STRINGS.sub("''", sql)))


def find_verb(sql: str) -> str:
    """Return the first word in capitals, or `query` if there is none."""
    verb = _VERB.match(sql)
    return verb[1].upper() if verb else "query"


def name_query(sql: str) -> str:
    """Return the verb of the last statement in formatted SQL."""
    return find_verb(_split_statements(sql)[-1])


def _split_statements(sql: str) -> list[str]:
    return _STRINGS.sub(lambda string: string[0].replace(";", ","), sql).split(";")


def controls_transaction(sql: str) -> bool:
    """Return True if formatted SQL only begins or ends a transaction or a savepoint of its own connection."""
    return find_verb(sql) in _CONTROL and ";" not in sql and not _SECOND_PHASE.match(sql)


def is_setup(sql: str) -> bool:
    """Return True if formatted SQL has only statements that drivers send to set up, test or reset a connection."""
    return all(_SETUP.fullmatch(part.strip()) for part in _split_statements(sql))


def sleeps(sql: str) -> bool:
    """Return True if `sql` calls `pg_sleep`."""
    return _SLEEP.search(sql) is not None
