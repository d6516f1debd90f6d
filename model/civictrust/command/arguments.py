"""The argument parser of `civictrust`.  It imports only the standard library, so that `--help` is fast."""

import argparse
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

__all__ = ["BAD_INPUT", "ELECTION_TIMEOUT", "FAILED", "GOOD", "INTERRUPTED", "PREFIX", "UNKNOWN", "parse"]

GOOD, FAILED, UNKNOWN, BAD_INPUT, INTERRUPTED = 0, 1, 2, 3, 130

PREFIX = "civictrust: "
"""The start of an error message."""

ELECTION_TIMEOUT = 0.3
"""The default and least value of `serve --election-timeout`, in seconds."""

_CODES = "exit codes: 0 success, 1 a check failed, 2 no answer in time, 3 bad input or usage, 130 interrupted"
_ENVIRONMENT = "CIVICTRUST_CLUSTER"
_PROCESS = "a process's folder, or its name in the cluster's folder: n1, n2, log"


class _ArgumentParser(argparse.ArgumentParser):
    """A parser that exits with 3 on a usage error, because exit code 2 means no answer in time."""

    def error(self, message: str) -> NoReturn:
        message = message if message.isprintable() else ascii(message)
        self.exit(BAD_INPUT, f"{self.prog}: {message}; see {self.prog} --help\n")


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Parse the arguments.  The result's `module` names the module that implements the subcommand.

    Raises:
        SystemExit: Help was shown (0), or the usage is wrong (3).
    """
    parser = _ArgumentParser(prog="civictrust", description="Operate a cluster that issues signed documents.", epilog=_CODES)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", parser_class=_ArgumentParser)

    def add(name: str, does: str, module: str = "", *, asks: bool = True) -> argparse.ArgumentParser:
        """Add a subcommand.  `asks` adds the options for talking to a cluster."""
        command: argparse.ArgumentParser = commands.add_parser(name, help=does, description=f"{does[0].upper()}{does[1:]}.", epilog=_CODES)
        command.set_defaults(module=module or name.replace("-", "_"))
        _add_common_options(command, asks=asks)
        return command

    _add_init_arguments(add("init", "create a cluster's folders, keys and configuration", asks=False))
    _add_serve_arguments(add("serve", "run one process of the cluster"))
    stop = add("stop", "stop a process that runs on this machine")
    stop.add_argument("process", metavar="PROCESS", help=_PROCESS)
    stop.add_argument("--force", action="store_true", help="send SIGKILL, to stop a hung process; acknowledged data is kept")
    _add_issue_arguments(add("issue", "issue a document"))
    _add_verify_arguments(add("verify", "verify documents in the cluster, or saved bundles offline"))
    status = add("status", "show each process's role, mode and connections, and list problems")
    status.add_argument("--settled", action="store_true", help="wait up to 15 s for problems to clear, as after a restart")
    status.add_argument("--quick", action="store_true", help="do not read every stored document and every leaf of the log")
    add("state-hash", "compare the state of all nodes")
    _add_recover_arguments(add("recover", "complete or roll back issuances that a crash interrupted"))
    _add_checkpoint_arguments(add("checkpoint", "write the state, all documents and the transparency log to a file"))
    _add_restore_arguments(add("restore", "check a checkpoint and rebuild the data of the nodes and the log from it"))
    _add_members_arguments(add("members", "list, add or remove voting nodes"))
    address = add("address", "show or change where processes listen")
    address.add_argument(
        "changes", nargs="*", metavar="NAME=HOST:PORT", help="a process and its address; a new name creates a folder for a new node"
    )
    _add_keys_arguments(add("keys", "list, register, rotate or revoke issuers' keys"))
    _add_secrets_arguments(add("secrets", "replace every secret that a stolen node folder or backup holds", "rotation"))
    documents = add("documents", "list documents with their time, subject and verdict")
    documents.add_argument("--signed-by", type=_parse_text, metavar="KEY", default="", help="list only documents signed with KEY")
    _add_reissue_arguments(add("reissue", "issue suspect documents again, with the issuer's active key"))
    options = parser.parse_args(arguments)
    if options.command is None:
        parser.error(f"a command is missing: {', '.join(commands.choices)}")
    return options


def _add_common_options(command: argparse.ArgumentParser, *, asks: bool, again: bool = False) -> None:
    """Add the shared options.  `again` omits their defaults, for a nested action that repeats its parent's options."""
    silent = argparse.SUPPRESS
    command.add_argument("--json", action="store_true", default=silent if again else False, help="print the result as JSON")
    if asks:
        where = silent if again else Path(os.environ.get(_ENVIRONMENT) or ".")
        command.add_argument(
            "--cluster",
            type=Path,
            default=where,
            metavar="DIR",
            help=f"the cluster's folder (default ${_ENVIRONMENT}, or the current folder)",
        )
        command.add_argument(
            "--timeout", type=_parse_seconds, default=silent if again else 10.0, metavar="S", help="give up after S seconds (default 10)"
        )


def _add_init_arguments(command: argparse.ArgumentParser) -> None:
    command.add_argument("folder", type=Path, metavar="DIR", help="a new or empty folder")
    command.add_argument("--nodes", type=_parse_node_count, default=3, metavar="N", help="how many nodes, 1 to 9 (default 3)")
    command.add_argument(
        "--issuers", type=_parse_names, default=("registry", "court"), metavar="NAMES", help="comma-separated (default registry,court)"
    )
    command.add_argument("--host", default="127.0.0.1", metavar="HOST", help="where all processes listen (default 127.0.0.1)")
    command.add_argument(
        "--port", type=_parse_port, default=7100, metavar="N", help="first of consecutive ports; 0 picks free ports (default 7100)"
    )


def _add_serve_arguments(command: argparse.ArgumentParser) -> None:
    command.add_argument("process", metavar="PROCESS", help=_PROCESS)
    command.add_argument(
        "--memory", type=_parse_megabytes, metavar="MB", help="refuse new documents above this memory use (default: no limit)"
    )
    command.add_argument(
        "--election-timeout",
        type=_parse_election_timeout,
        metavar="S",
        help=f"replace a silent leader within S seconds; a slow disk needs about 8 syncs (default {ELECTION_TIMEOUT})",
    )
    command.add_argument("--detach", action="store_true", help="run in the background and log to output.txt in its folder")


def _add_issue_arguments(command: argparse.ArgumentParser) -> None:
    _add_key_option(command)
    command.add_argument("file", nargs="?", type=Path, metavar="FILE", help="a JSON object to use as the document's subject")
    command.add_argument("--issuer", type=_parse_text, metavar="NAME", help="the document's issuer")
    command.add_argument("--subject", type=_parse_text, metavar="TEXT", help="the document's subject, as text")
    command.add_argument(
        "--request",
        type=_parse_text,
        metavar="NAME",
        help="a unique request name, which makes it safe to repeat the command (default: a random name)",
    )


def _add_verify_arguments(command: argparse.ArgumentParser) -> None:
    command.add_argument("requests", nargs="*", type=_parse_text, metavar="REQUEST", help="the request name of an issued document")
    command.add_argument(
        "--bundle", action="append", type=Path, default=[], metavar="FILE", help="verify a saved bundle without the cluster"
    )
    command.add_argument("--trust", type=Path, metavar="FILE", help="the cluster.json whose public keys to trust")
    command.add_argument(
        "--save", type=Path, metavar="DIR", help="write the bundle of each REQUEST into this folder, to be verified offline"
    )


def _add_recover_arguments(command: argparse.ArgumentParser) -> None:
    _add_key_option(command)
    command.add_argument("--check-partial", action="store_true", help="look for partial issuances (always done, even without this)")
    command.add_argument(
        "--policy",
        choices=("complete", "rollback"),
        default="complete",
        help="complete partial issuances (default) or abort them",
    )


def _add_checkpoint_arguments(command: argparse.ArgumentParser) -> None:
    _add_key_option(command)
    command.add_argument("file", type=Path, metavar="FILE", help="the checkpoint file to write")


def _add_restore_arguments(command: argparse.ArgumentParser) -> None:
    command.add_argument("file", type=Path, metavar="FILE", help="the checkpoint file to restore")
    command.add_argument("--log-only", action="store_true", help="rebuild only the transparency log, from FILE and the running nodes")
    command.add_argument(
        "--revocations", type=Path, action="append", default=[], metavar="FILE", help="another operator's revocations.json; may be repeated"
    )
    command.add_argument("--stop-old-nodes", action="store_true", help="let the log stop old nodes that serve at other addresses, for good")
    _add_key_option(command)


def _add_keys_arguments(command: argparse.ArgumentParser) -> None:
    actions = command.add_subparsers(dest="action", metavar="ACTION", required=True, parser_class=_ArgumentParser)
    shared = _ArgumentParser(add_help=False)
    # Options may also follow the action.  They have no default there, so they do not override options given before it.
    _add_common_options(shared, asks=True, again=True)
    actions.add_parser("list", help="list each key's issuer, status and range of log indices", parents=[shared], epilog=_CODES)
    register = actions.add_parser("register", help="create a key for an issuer with no active key", parents=[shared], epilog=_CODES)
    rotate = actions.add_parser("rotate", help="replace an issuer's active key with a new one", parents=[shared], epilog=_CODES)
    for new in (register, rotate):
        _add_key_option(new)
        new.add_argument("issuer", type=_parse_text, metavar="ISSUER", help="the issuer that gets the key")
        new.add_argument("--id", type=_parse_text, metavar="NAME", help="the key's name, which makes it safe to repeat the command")
    rotate.add_argument(
        "--overlap",
        type=_parse_duration,
        default=86400.0,
        metavar="TIME",
        help="how long the old key still verifies: 24h (default), 3d; 0 ends it now",
    )
    revoke = actions.add_parser("revoke", help="reject all further signatures by a key", parents=[shared], epilog=_CODES)
    _add_key_option(revoke)
    revoke.add_argument("name", metavar="KEY", help="the key to revoke")
    revoke.add_argument(
        "--since",
        metavar="TIME",
        help="when it was stolen: 2h for two hours ago, or 2026-03-01T02:15Z; its documents since then are suspect",
    )


def _add_members_arguments(command: argparse.ArgumentParser) -> None:
    actions = command.add_subparsers(dest="action", metavar="ACTION", required=True, parser_class=_ArgumentParser)
    shared = _ArgumentParser(add_help=False)
    _add_common_options(shared, asks=True, again=True)
    actions.add_parser("list", help="list the voting nodes", parents=[shared], epilog=_CODES)
    for name, does in (("add", "add a voting node"), ("remove", "remove a voting node")):
        action = actions.add_parser(name, help=does, parents=[shared], epilog=_CODES)
        _add_key_option(action)
        action.add_argument("node", metavar="NODE", help="the node's name")


def _add_secrets_arguments(command: argparse.ArgumentParser) -> None:
    actions = command.add_subparsers(dest="action", metavar="ACTION", required=True, parser_class=_ArgumentParser)
    shared = _ArgumentParser(add_help=False)
    _add_common_options(shared, asks=True, again=True)
    new = actions.add_parser("new", help="create new secrets, and update cluster.json and operator.key", parents=[shared], epilog=_CODES)
    _add_key_option(new)
    new.add_argument("folder", type=Path, metavar="DIR", help="a new folder for the secrets")
    new.add_argument("--since", required=True, metavar="TIME", help="the earliest possible theft: 2h, or 2026-03-01T02:15Z")
    install = actions.add_parser("install", help="give a stopped process the new secrets", parents=[shared], epilog=_CODES)
    install.add_argument("process", metavar="PROCESS", help=_PROCESS)
    install.add_argument("folder", type=Path, metavar="DIR", help="the folder that `secrets new` wrote")
    _add_key_option(actions.add_parser("finish", help="revoke all earlier keys, and resume service", parents=[shared], epilog=_CODES))


def _add_reissue_arguments(command: argparse.ArgumentParser) -> None:
    _add_key_option(command)
    command.add_argument("digests", nargs="*", type=_parse_text, metavar="DIGEST", help="digests from `civictrust documents`")
    command.add_argument("--signed-by", type=_parse_text, metavar="KEY", help="reissue all suspect documents signed with KEY")


def _add_key_option(command: argparse.ArgumentParser) -> None:
    command.add_argument("--key", type=Path, metavar="FILE", help="the operator's key (default operator.key in the cluster's folder)")


def _parse_text(text: str) -> str:
    try:
        return text.encode(errors="surrogateescape").decode()  # An ASCII locale leaves the bytes of other characters undecoded.
    except UnicodeError:
        raise argparse.ArgumentTypeError(f"{text!r} is not valid UTF-8") from None


def _parse_integer(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text!r} is not a whole number") from None


def _parse_node_count(text: str) -> int:
    if 1 <= _parse_integer(text) <= 9:
        return int(text)
    raise argparse.ArgumentTypeError(f"a cluster has 1 to 9 nodes, not {text}")


def _parse_megabytes(text: str) -> int:
    if _parse_integer(text) > 0:
        return int(text)
    raise argparse.ArgumentTypeError(f"{text} is not a positive number of megabytes")


def _parse_port(text: str) -> int:
    if 0 <= _parse_integer(text) < 65536 - 10:
        return int(text)
    raise argparse.ArgumentTypeError(f"the first port must be between 0 and 65525, not {text}")


def _parse_names(text: str) -> tuple[str, ...]:
    names = tuple(name.strip() for name in text.split(","))
    if not all(names) or len(set(names)) < len(names):
        raise argparse.ArgumentTypeError(f"{text!r} is not a comma-separated list of distinct names")
    if not text.isprintable():
        raise argparse.ArgumentTypeError(f"{text!r} contains a control character")
    return names


def _parse_duration(text: str) -> float:
    unit = {"s": 1, "m": 60, "h": 3600, "d": 86400}.get(text[-1:])
    with suppress(ValueError):
        if text == "0" or (unit and 0 <= float(text[:-1]) < 1e6):
            return float(text[:-1] or 0) * (unit or 0)
    raise argparse.ArgumentTypeError(f"{text!r} is not a duration: write 0, 15m, 24h or 3d")


def _parse_election_timeout(text: str) -> float:
    if _parse_seconds(text) >= ELECTION_TIMEOUT:
        return float(text)
    raise argparse.ArgumentTypeError(f"an election timeout must be at least {ELECTION_TIMEOUT} seconds, not {text}")


def _parse_seconds(text: str) -> float:
    with suppress(ValueError):
        if 0 < float(text) < 1e6:
            return float(text)
    raise argparse.ArgumentTypeError(f"{text} is not a positive number of seconds")
