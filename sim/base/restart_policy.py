"""The restart policy of an app, with the values of Docker Compose."""

import re
from typing import NamedTuple

__all__ = ["NEVER", "RestartPolicy", "parse_restart_policy"]


class RestartPolicy(NamedTuple):
    """When a program that has ended starts again.  `limit` is the most restarts after failures in one run, or 0 for any number."""

    on_failure: bool
    on_success: bool
    limit: int = 0


NEVER = RestartPolicy(on_failure=False, on_success=False)


def parse_restart_policy(text: object) -> RestartPolicy | None:
    """Return the policy that `text` names, or None if it names none."""
    if text == "no":
        return NEVER
    if text in ("always", "unless-stopped"):
        return RestartPolicy(on_failure=True, on_success=True)
    if isinstance(text, str) and (match := re.fullmatch(r"on-failure(?::([0-9]{1,9}))?", text)):
        return RestartPolicy(on_failure=True, on_success=False, limit=int(match[1] or 0))
    return None
