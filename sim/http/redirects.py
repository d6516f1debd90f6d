"""Interpret the redirects that answer a write.

Only the method and the status decide an outcome, as in RFC 9110, section 15.4:

| status | meaning | httpx then sends |
| --- | --- | --- |
| 303 | The write was processed, and its result is elsewhere. | a GET |
| 302 to a POST | The same, because web frameworks answer a successful form with it. | a GET |
| 302 to another method, 301 to a POST | The resource is elsewhere. | a GET, which drops the write |
| 301 to another method, 307, 308 | The resource is elsewhere. | the write again |

Servers also use 302 and 303 to turn a write away, as with a login page.  Only conventions distinguish that, so it causes just a warning.
"""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING

from ..base.doubts import Doubt, Severity

if TYPE_CHECKING:
    import httpx

__all__ = ["find_answer", "find_redirect_doubt", "is_relocation"]

_LOGIN_PATH = re.compile(
    r"[/_-](log|sign)[_-]?[io]n([_-]?(page|form|required))?([/.]|$)|/(auth|authenticate|authorize|sso|sessions?/new)/?$", re.IGNORECASE
)
_RETURN_PARAMETER = re.compile(r"next|came_from|(return|redirect)_?(to|url)", re.IGNORECASE)
_SESSION_CHANGE = re.compile(r"(?<![a-z])(re)?(log|sign)[_-]?(in|on|out|off|up)(?![a-z])|(^|/)(register|sessions?)/?$", re.IGNORECASE)
_PASSWORD_FIELD = re.compile(rb"<input\b[^<>]*\btype=[\"']?password", re.IGNORECASE)
_FORM_REPLY = (HTTPStatus.FOUND, "POST")
_IF_INTENDED = "If the redirect is intended, name its status in `accept`."


def find_answer(response: httpx.Response) -> httpx.Response:
    """Return the last reply to the original method.  Any later reply in the chain of redirects answers a GET."""
    replies = [*response.history, response]
    method = replies[0].request.method
    return next(reply for reply in reversed(replies) if reply.request.method == method)


def is_relocation(answer: httpx.Response) -> bool:
    """Return True if a reply asks for the write to be sent elsewhere, and so does not acknowledge it."""
    if not answer.has_redirect_location or answer.status_code == HTTPStatus.SEE_OTHER:
        return False
    return (answer.status_code, answer.request.method) != _FORM_REPLY


def find_redirect_doubt(response: httpx.Response, operation: str) -> Doubt | None:
    """Return a warning if the redirects of a write suggest that no handler processed it.  `operation` is the name of the caller."""
    replies = [*response.history, response]
    request = replies[0].request
    targets = [reply.url for reply in replies[1:]]
    if response.next_request is not None:
        targets.append(response.next_request.url)
    if not targets:
        return None
    subject = f"{request.method} {request.url} was redirected"
    is_session_change = _SESSION_CHANGE.search(request.url.path) or _SESSION_CHANGE.fullmatch(operation)
    if not is_session_change and (page := _find_login_page(response, request.url, targets)):
        remedy = f"Log in first, in a `@set_up` or in the operation.  {_IF_INTENDED}"
        return Doubt("login-redirect", Severity.WARNING, f"{subject} to the login page {page.path}", remedy)
    answer = find_answer(response)
    if answer.has_redirect_location and (answer.status_code, answer.request.method) == _FORM_REPLY:
        target = targets[replies.index(answer)]
        if _is_respelt(answer.url, target):
            message = f"{subject} to {target} with status 302, and counts as processed"
            return Doubt("ambiguous-redirect", Severity.WARNING, message, f"Send the write to that URL.  {_IF_INTENDED}")
    return None


def _find_login_page(response: httpx.Response, origin: httpx.URL, targets: list[httpx.URL]) -> httpx.URL | None:
    """Return the first of the redirects' targets that looks like a login page, or None."""
    pages = [target for target in targets if target.path.rstrip("/") != origin.path.rstrip("/")]
    # A receipt can link back too.  After a 303, which reports a processed write, the page must also ask for something.
    may_be_rejection = find_answer(response).status_code != HTTPStatus.SEE_OTHER or b"<form" in response.content.lower()
    for page in pages:
        if _LOGIN_PATH.search(page.path) or (may_be_rejection and _leads_back(page, origin.path)):
            return page
    if targets[-1] in pages and len(_PASSWORD_FIELD.findall(response.content)) == 1:  # a form that changes a password has several
        return targets[-1]
    return None


def _leads_back(page: httpx.URL, path: str) -> bool:
    """Return True if a page's URL names `path` as the place to return to, as in `?next=/orders`."""
    targets = [value for name, value in page.params.items() if _RETURN_PARAMETER.fullmatch(name)]
    return any(target.partition("?")[0].endswith(path) for target in targets)


def _is_respelt(url: httpx.URL, target: httpx.URL) -> bool:
    """Return True if the URLs differ, but only in the scheme, the server or a final slash."""
    if url.query != target.query or url.path.rstrip("/") != target.path.rstrip("/"):
        return False
    return (url.scheme, url.netloc, url.path) != (target.scheme, target.netloc, target.path)
