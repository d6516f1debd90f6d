"""The argument parser of `civictrust`.  It imports only the standard library, so that `--help` is fast."""

from __future__ import annotations

import argparse
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

__all__ = ["BAD_INPUT", "FAILED", "GOOD", "INTERRUPTED", "UNKNOWN", "parse"]

GOOD, FAILED, UNKNOWN, BAD_INPUT, INTERRUPTED = 0, 1, 2, 3, 130

_CODES = "exit codes: 0 good, 1 something does not hold, 2 nobody could say in time, 3 bad input or usage, 130 interrupted"
_ENVIRONMENT = "CIVICTRUST_CLUSTER"
_PROCESS = "a process's folder, or its name in the cluster's folder: n1, n2, log"


class _Parser(argparse.ArgumentParser):
    """A parser that exits with 3 on a usage error, because exit code 2 means no answer in time."""

    def error(self, message: str) -> NoReturn:
        message = message if message.isprintable() else ascii(message)
        self.exit(BAD_INPUT, f"{self.prog}: {message}; see {self.prog} --help\n")


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the arguments.  The result's `module` names the module that implements the subcommand.

    Raises:
        SystemExit: Help was shown (0), or the usage is wrong (3).
    """
    parser = _Parser(prog="civictrust", description="Operate a cluster that issues signed documents.", epilog=_CODES)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", parser_class=_Parser)

    def add(name: str, does: str, module: str = "", *, asks: bool = True) -> argparse.ArgumentParser:
        """Add a subcommand.  `asks` adds the options for talking to a cluster."""
        command: argparse.ArgumentParser = commands.add_parser(name, help=does, description=f"{does[0].upper()}{does[1:]}.", epilog=_CODES)
        command.set_defaults(module=module or name.replace("-", "_"))
        _add_common_options(command, asks=asks)
        return command

    _init(add("init", "make a cluster's folders, keys and configuration", asks=False))
    _serve(add("serve", "run one process of the cluster"))
    stop = add("stop", "end a process that was started on this machine")
    stop.add_argument("process", metavar="PROCESS", help=_PROCESS)
    stop.add_argument("--force", action="store_true", help="send SIGKILL, which ends a hung process too; no data is lost")
    _issue(add("issue", "have a document issued"))
    _verify(add("verify", "verify documents: of the cluster, or offline bundles of them"))
    status = add("status", "show every process: role, mode, log, and whom it hears")
    status.add_argument("--settled", action="store_true", help="give a cluster that has just changed up to 15 s to be well")
    add("state-hash", "compare the state of all nodes")
    _recover(add("recover", "bring issuances to an end that a crash left half done, on every node"))
    _checkpoint(add("checkpoint", "write the state and all documents to a file"))
    _restore(add("restore", "begin a cluster anew from a checkpoint, and check it"))
    _members(add("members", "list, add or remove the nodes that decide"))
    address = add("address", "show or change where processes listen")
    address.add_argument(
        "changes", nargs="*", metavar="NAME=HOST:PORT", help="a process and its address; a new name makes a new node's folder"
    )
    _keys(add("keys", "list, register, rotate or revoke issuers' keys"))
    documents = add("documents", "list documents with their time, subject and verdict")
    documents.add_argument("--signed-by", type=_text, metavar="KEY", default="", help="only those that this key signed")
    _reissue(add("reissue", "issue suspect documents again, with the issuer's present key"))
    options = parser.parse_args(arguments)
    if options.command is None:
        parser.error(f"a command is missing: {', '.join(commands.choices)}")
    return options


def _add_common_options(command: argparse.ArgumentParser, *, asks: bool, again: bool = False) -> None:
    """Add the shared options.  `again` omits their defaults, for a nested action that repeats its parent's options."""
    silent = argparse.SUPPRESS
    command.add_argument("--json", action="store_true", default=silent if again else False, help="one JSON document on standard output")
    if asks:
        where = silent if again else Path(os.environ.get(_ENVIRONMENT) or ".")
        command.add_argument(
            "--cluster",
            type=Path,
            default=where,
            metavar="DIR",
            help=f"the cluster's folder (default ${_ENVIRONMENT}, or the one you are in)",
        )
        command.add_argument(
            "--timeout", type=_seconds, default=silent if again else 10.0, metavar="S", help="give up after S seconds (default 10)"
        )


def _init(command: argparse.ArgumentParser) -> None:
    command.add_argument("folder", type=Path, metavar="DIR", help="a folder that is empty or not there")
    command.add_argument("--nodes", type=_nodes, default=3, metavar="N", help="how many nodes, 1 to 9 (default 3)")
    command.add_argument(
        "--issuers", type=_names, default=("registry", "court"), metavar="NAMES", help="with commas (default registry,court)"
    )
    command.add_argument("--host", default="127.0.0.1", metavar="HOST", help="where all processes listen (default 127.0.0.1)")
    command.add_argument(
        "--port", type=_port, default=7100, metavar="N", help="the log's port, the nodes' follow; 0 takes free ones (default 7100)"
    )


def _serve(command: argparse.ArgumentParser) -> None:
    command.add_argument("process", metavar="PROCESS", help=_PROCESS)
    command.add_argument(
        "--memory", type=_megabytes, metavar="MB", help="refuse new documents when these would take more (default: no limit)"
    )
    command.add_argument("--detach", action="store_true", help="return as soon as it serves; it writes to output.txt in its folder")


def _issue(command: argparse.ArgumentParser) -> None:
    _add_key_option(command)
    command.add_argument("file", nargs="?", type=Path, metavar="FILE", help="what the document says, as a JSON object")
    command.add_argument("--issuer", type=_text, metavar="NAME", help="whose document it is")
    command.add_argument("--subject", type=_text, metavar="TEXT", help="what it says, as a line of text")
    command.add_argument(
        "--request",
        type=_text,
        metavar="NAME",
        help="names the request: a repeat issues nothing new, and another document of that name is refused (default: a new name)",
    )


def _verify(command: argparse.ArgumentParser) -> None:
    command.add_argument("requests", nargs="*", type=_text, metavar="REQUEST", help="the request of a document that the cluster issued")
    command.add_argument(
        "--bundle", action="append", type=Path, default=[], metavar="FILE", help="verify an offline bundle; asks no cluster"
    )
    command.add_argument("--trust", type=Path, metavar="FILE", help="the cluster.json whose public keys to believe in")
    command.add_argument(
        "--save", type=Path, metavar="DIR", help="write the bundle of each REQUEST into this folder, to be verified offline"
    )


def _recover(command: argparse.ArgumentParser) -> None:
    _add_key_option(command)
    command.add_argument("--check-partial", action="store_true", help="look for partial issuances, which is all that there is to recover")
    command.add_argument(
        "--policy",
        choices=("complete", "rollback"),
        default="complete",
        help="issue what was signed already (default), or abort what is not in the log",
    )


def _checkpoint(command: argparse.ArgumentParser) -> None:
    _add_key_option(command)
    command.add_argument("file", type=Path, metavar="FILE", help="where to")


def _restore(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="a checkpoint")


def _keys(command: argparse.ArgumentParser) -> None:
    actions = command.add_subparsers(dest="action", metavar="ACTION", required=True, parser_class=_Parser)
    shared = _Parser(add_help=False)
    # Options may also follow the action.  They have no default there, so they do not override options given before it.
    _add_common_options(shared, asks=True, again=True)
    actions.add_parser("list", help="every key: whose it is, where it begins and ends in the log", parents=[shared], epilog=_CODES)
    register = actions.add_parser("register", help="a key for an issuer that has none", parents=[shared], epilog=_CODES)
    rotate = actions.add_parser("rotate", help="a new key in place of the present one", parents=[shared], epilog=_CODES)
    for new in (register, rotate):
        _add_key_option(new)
        new.add_argument("issuer", type=_text, metavar="ISSUER", help="whose key it will be")
        new.add_argument("--id", type=_text, metavar="NAME", help="the key's name; with it a repeat makes no second key")
    rotate.add_argument(
        "--overlap",
        type=_duration,
        default=86400.0,
        metavar="TIME",
        help="how long the old key still verifies: 24h (default), 3d; 0 ends it now",
    )
    revoke = actions.add_parser("revoke", help="accept nothing any more that a key signs", parents=[shared], epilog=_CODES)
    _add_key_option(revoke)
    revoke.add_argument("name", metavar="KEY", help="which key")
    revoke.add_argument(
        "--since",
        metavar="TIME",
        help="when it was stolen: 2h for two hours ago, or 2026-03-01T02:15Z; its documents since then are suspect",
    )


def _members(command: argparse.ArgumentParser) -> None:
    actions = command.add_subparsers(dest="action", metavar="ACTION", required=True, parser_class=_Parser)
    shared = _Parser(add_help=False)
    _add_common_options(shared, asks=True, again=True)
    actions.add_parser("list", help="the nodes that decide now", parents=[shared], epilog=_CODES)
    for name, does in (("add", "let a node take part"), ("remove", "go on without a node")):
        action = actions.add_parser(name, help=does, parents=[shared], epilog=_CODES)
        _add_key_option(action)
        action.add_argument("node", metavar="NODE", help="which one")


def _reissue(command: argparse.ArgumentParser) -> None:
    _add_key_option(command)
    command.add_argument("digests", nargs="*", type=_text, metavar="DIGEST", help="which documents (see `civictrust documents`)")
    command.add_argument("--signed-by", type=_text, metavar="KEY", help="all suspect documents of this key")


def _add_key_option(command: argparse.ArgumentParser) -> None:
    command.add_argument("--key", type=Path, metavar="FILE", help="the operator's key (default operator.key in the cluster's folder)")


def _text(text: str) -> str:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise argparse.ArgumentTypeError(f"{text!r} is not valid UTF-8") from None
    return text


def _integer(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is no whole number") from None


def _nodes(text: str) -> int:
    if 1 <= _integer(text) <= 9:
        return int(text)
    raise argparse.ArgumentTypeError(f"{text} nodes: 1 to 9 make sense")


def _megabytes(text: str) -> int:
    if _integer(text) > 0:
        return int(text)
    raise argparse.ArgumentTypeError(f"{text} is no positive number of megabytes")


def _port(text: str) -> int:
    if 0 <= _integer(text) < 65536 - 10:
        return int(text)
    raise argparse.ArgumentTypeError(f"{text} is no port with room for ten behind it")


def _names(text: str) -> tuple[str, ...]:
    names = tuple(name.strip() for name in text.split(","))
    if not all(names) or len(set(names)) < len(names):
        raise argparse.ArgumentTypeError(f"{text!r} is no list of different names")
    if not text.isprintable():
        raise argparse.ArgumentTypeError(f"{text!r} contains a control character")
    return names


def _duration(text: str) -> float:
    unit = {"s": 1, "m": 60, "h": 3600, "d": 86400}.get(text[-1:])
    with suppress(ValueError):
        if text == "0" or (unit and 0 <= float(text[:-1]) < 1e6):
            return float(text[:-1] or 0) * (unit or 0)
    raise argparse.ArgumentTypeError(f"{text!r} is no duration: write 0, 15m, 24h or 3d")


def _seconds(text: str) -> float:
    with suppress(ValueError):
        if 0 < float(text) < 1e6:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is no positive number of seconds")
