"""`killpoint states SPACE`: visit every state of a small system until one violates an invariant."""

from argparse import Namespace
from collections.abc import Sequence
from typing import Any

import msgspec

from ..explore.catalog import find_space
from ..explore.states import StateError, StateSpace, Visited, visit
from ..properties._support.signatures import read_parameters
from ..properties.verdict import Status
from ..report.formatting import format_count
from ..sim.base.user_errors import AuthorError, describe_user_error
from .arguments import INTERRUPTED, UsageError
from .console import ProgressLog, exit_code_for, print_json, progress_bar, show
from .interrupt import Interruptible

__all__ = ["run"]


def run(options: Namespace) -> int:
    """Visit the states and return the exit code."""
    if options.most < 1:
        raise UsageError("--most 0 leaves nothing to visit: give the maximum number of states, at least 1")
    space = _create_space(options.space, _parse_settings(options.set))
    interrupt, pulse = Interruptible(), ProgressLog(quiet=options.json)
    with interrupt, progress_bar(quiet=options.json) as progress:
        task = progress.add_task("visiting", total=options.most, told="")

        def tell(states: int, depth: int) -> None:
            deep = f"{format_count(depth, 'step')} from the beginning"
            progress.update(task, completed=states, told=deep)
            pulse.tell("visiting", states, options.most, deep)

        try:
            visited = visit(space, most=options.most, stop=interrupt, tell=tell)
        except StateError:
            raise
        except Exception as error:  # raised by the user's StateSpace
            raise AuthorError(f"{options.space} failed: {describe_user_error(error)}") from error
    if options.json:
        head = {"space": options.space, "status": visited.status.value, "interrupted": bool(interrupt)}
        print_json(head | msgspec.structs.asdict(visited))
    else:
        show(_format_report(visited))
    return INTERRUPTED if interrupt and visited.status is Status.UNKNOWN else exit_code_for(visited.status)


def _format_report(visited: Visited) -> list[str]:
    """Return the result as terminal lines."""
    seen = f"{format_count(visited.states, 'state')}, {format_count(visited.steps, 'step')} between them"
    if visited.wrong:
        path = [f"    {number:2}  {step}" for number, step in enumerate(visited.path, 1)]
        return [f"Wrong: {visited.wrong}.", *path, f"Found after {seen}; no shorter path leads to a violation."]
    if visited.complete:
        return [f"All hold: {seen}, none more than {visited.depth} from the beginning."]
    return [f"Unknown: {seen}, up to {visited.depth} from the beginning; none of them is wrong, and there are more."]


def _create_space(reference: str, settings: dict[str, Any]) -> StateSpace[Any]:
    make = find_space(reference)
    try:
        return make(**settings)
    except (TypeError, ValueError) as error:
        known = ", ".join(read_parameters(make)) or "nothing"
        raise UsageError(f"{reference} cannot be made with these settings ({error}); it takes {known}") from None


def _parse_settings(words: Sequence[str]) -> dict[str, Any]:
    """Parse `NAME=VALUE` arguments.  A value is decoded as JSON if possible, and otherwise stays a string."""
    settings: dict[str, Any] = {}
    for word in words:
        name, equals, value = word.partition("=")
        if not equals or not name.isidentifier():
            raise UsageError(f"--set {word}: write NAME=VALUE")
        try:
            settings[name] = msgspec.json.decode(value)
        except msgspec.DecodeError:
            settings[name] = value
    return settings
