"""`civictrust keys`: list, register, rotate and revoke issuers' keys.

A new secret is generated here and sent to the leader, which seals it.  It is never stored unencrypted.
"""

from __future__ import annotations

import shlex
from argparse import Namespace
from collections.abc import Sequence

from ....properties.history import Value
from ....real.service.auth import new_secret
from ....real.service.clock import format_utc_time, now, parse_moment
from ..health import MAX_SKEW
from ..ledger import KeyUse
from .arguments import GOOD
from .cluster import Client
from .documents import documents_of
from .errors import BadInputError, UnknownOutcomeError, describe_expected_error
from .installation import REVOCATIONS, Revocation
from .output import count, show, table
from .revocations import record_revocation

FIELDS = ("key", "issuer", "public", "from", "until", "status")

Row = dict[str, Value]


def run(options: Namespace) -> int:
    """Run the selected action."""
    client = Client(options)
    match options.action:
        case "list":
            keys = _read_keys(client)
            rows = [[key["key"], key["issuer"], key["status"], key["from"], "-" if key["until"] is None else key["until"]] for key in keys]
            show(options, {"keys": keys}, table(("KEY", "ISSUER", "STATUS", "FROM INDEX", "UNTIL INDEX"), rows))
        case "revoke":
            _revoke(options, client)
        case _:
            _introduce(options, client)
    return GOOD


def _read_keys(client: Client) -> list[Row]:
    return client.ask_rows(("keys",), FIELDS)


def _change(client: Client, request: tuple[Value, ...], if_unknown: str) -> int:
    """Send a key change and return its log index.  `if_unknown` is the advice to show if no answer comes."""
    try:
        reply = client.ask(request, client.signer())
    except UnknownOutcomeError as error:
        raise UnknownOutcomeError(f"{error}; {if_unknown}") from None
    match reply:
        case ("registered" | "rotated" | "revoked", int(index)):
            return index
        case (_, why):
            raise BadInputError(f"nothing was changed: {why}")
    raise UnknownOutcomeError(f"this version does not understand the cluster's reply: {reply}")


# -- register and rotate ------------------------------------------------------------------------------


def _introduce(options: Namespace, client: Client) -> None:
    """Give the issuer a new key, unless an earlier run of the same command did."""
    keys = _read_keys(client)
    own = [row for row in keys if row["issuer"] == options.issuer]
    key = _next_name(keys, options.issuer) if options.id is None else options.id
    made = next((row for row in own if row["key"] == key and row["status"] == "active" and row["from"]), None)
    if made is not None and not _overlap_differs(options, client, own):
        text = f"{options.issuer} signs with {key} from index {made['from']} on; that key already existed, so no new key was made"
        show(options, {"done": True, "key": key, "index": made["from"], "repeated": True}, [text])
        return
    overlap = (options.overlap,) if options.action == "rotate" else ()
    again = f"the key may have been made: repeat the command with --id {shlex.quote(key)}"
    index = _change(client, (options.action, options.issuer, key, new_secret(), *overlap), again)
    lines = [f"{options.issuer} signs with {key} from index {index} on"]
    if not own:
        others = ", ".join(dict.fromkeys(str(row["issuer"]) for row in keys))
        lines.append(f"{options.issuer} is a new issuer; the keys of {others} are unchanged")
    show(options, {"done": True, "key": key, "index": index, "repeated": False}, lines)


def _overlap_differs(options: Namespace, client: Client, own: Sequence[Row]) -> bool:
    """Return True if one of the issuer's older keys stays valid for longer than this command allows.

    The issuer's current keys then cannot be the result of an earlier run of the same command.
    """
    older = {row["key"] for row in own if row["status"] == "overlap"}
    if not older or options.action != "rotate" or not options.overlap:
        return bool(older)
    ends = [row["overlap_end"] for row in client.ask_rows(("key-use",), KeyUse._fields) if row["key"] in older]
    return any(isinstance(end, float) and end > now() + options.overlap + MAX_SKEW for end in ends)


def _next_name(keys: Sequence[Row], issuer: str) -> str:
    """Return the issuer's name with the next free number."""
    taken = [key["key"] for key in keys]
    number = 2
    while f"{issuer}-{number}" in taken:
        number += 1
    return f"{issuer}-{number}"


# -- revoke -------------------------------------------------------------------------------------------


def _revoke(options: Namespace, client: Client) -> None:
    """Revoke the key, record that, and report the consequences."""
    since = None if options.since is None else _parse_since(options.since)
    keys = {str(row["key"]): row for row in _read_keys(client)}
    if options.name not in keys:
        raise BadInputError(f"there is no key {options.name!r}; the keys are {', '.join(keys)}")
    before = _count_suspect(client, options.name)
    request = ("revoke", options.name, *(() if since is None else (since,)))
    index = _change(client, request, "the key may still sign: repeat the command")
    lines = [f"{options.name} is revoked from index {index} on"]
    public = keys[options.name]["public"]
    assert isinstance(public, bytes)
    not_recorded = _record(options, Revocation(options.name, public.hex(), since))
    try:
        suspect = _count_suspect(client, options.name)
        own = [row for row in _read_keys(client) if row["issuer"] == keys[options.name]["issuer"]]
    except UnknownOutcomeError as error:
        raise UnknownOutcomeError(f"{lines[0]}, but its documents could not be counted: {error}; repeat the command") from None
    if since is None:
        lines.append("without --since no document becomes suspect; if the key was stolen, repeat the command with --since TIME")
    else:
        lines.append(f"{count(suspect - before, 'document')} became suspect, signed since {format_utc_time(since)}; {suspect:,} in all")
    overlapping = [row["key"] for row in own if row["status"] == "overlap"]
    active = next((row["key"] for row in own if row["status"] == "active"), None)
    lines += [f"{key} is in its overlap, so its signatures are still accepted; revoke it too if it may be stolen" for key in overlapping]
    issuer = str(own[0]["issuer"])
    if active is None:
        lines.append(f"{issuer} has no active key and cannot issue; create one with: civictrust keys register {shlex.quote(issuer)}")
    else:
        lines.append(f"{issuer} signs with {active}; revoke it too if it may be stolen")
    facts = {"done": True, "key": options.name, "index": index, "suspect": suspect, "became_suspect": suspect - before}
    show(options, {**facts, "active": active, "overlap": overlapping, "recorded": not not_recorded}, [*lines, *not_recorded])


def _parse_since(text: str) -> float:
    try:
        since = parse_moment(text)
    except ValueError as error:
        raise BadInputError(str(error)) from None
    if since > now():
        advice = "Z means UTC; give your own offset, such as +02:00, or write 2h for two hours ago"
        raise BadInputError(f"nothing was changed: --since {text} is in the future, it is now {format_utc_time(now())}; {advice}")
    return max(since, 0.0)  # No document is older than 1970, and a much earlier time has no date to print.


def _count_suspect(client: Client, key: str) -> int:
    return sum(document["verdict"] == "SUSPECT" for document in documents_of(client, key))


def _record(options: Namespace, revocation: Revocation) -> list[str]:
    """Record a revocation in `revocations.json`.  If that fails, return a warning, since the revocation itself succeeded."""
    try:
        record_revocation(options.cluster, revocation)
    except (BadInputError, OSError) as error:
        return [f"it is not recorded in {REVOCATIONS} ({describe_expected_error(error)}); write it down, to repeat it after a restore"]
    return []
