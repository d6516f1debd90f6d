"""Guard the replies whose body ends with the connection.

Such a body has no length, so a server that dies cuts it short without an error.  Only the run knows that the server died.  The status
and the headers have arrived whole, and still acknowledge a write.  So the outcome becomes unknown only when the operation reads the body.
"""

import json
from collections.abc import Callable
from functools import partial
from typing import Any, NoReturn

import httpx

from ..base.outcomes import Unknown

__all__ = ["guard_body", "is_unframed"]

_WITHOUT_BODY = (204, 205, 304)


def is_unframed(response: httpx.Response) -> bool:
    """Return True if only the end of the connection marks the end of the body."""
    if response.request.method == "HEAD" or response.status_code in _WITHOUT_BODY:
        return False
    return "content-length" not in response.headers and "transfer-encoding" not in response.headers


def guard_body(response: httpx.Response, label: str, *, is_cut: bool) -> None:
    """Make an unframed response raise `Unknown` instead of returning a part of its body.  `label` names the request."""
    if is_cut:
        response.__class__ = _CutResponse
    response.json = partial(_parse_json, response.json, label)  # type: ignore[method-assign]


def _parse_json(parse: Callable[..., Any], label: str, **options: Any) -> Any:
    try:
        return parse(**options)
    except ValueError as error:
        raise Unknown(f"incomplete JSON: {label}") from error


class _CutResponse(httpx.Response):
    """A response whose server ended first.  httpx derives `text` and the other iterators from these members."""

    def _refuse(self, *_args: object, **_options: object) -> NoReturn:
        raise Unknown(f"the server ended during its reply: {self.request.method} {self.url}")

    read = aread = iter_bytes = aiter_bytes = _refuse

    @property
    def content(self) -> bytes:
        self._refuse()

    def json(self, **options: Any) -> Any:
        body = super().content
        if body[-1:].isdigit():  # a number is the only JSON value that stays valid when it is cut
            self._refuse()
        return json.loads(body, **options)
