"""Recognize a write that was redirected to a login page.

HTTP uses the same statuses for that and for the redirect after a successful form, so this module goes by the conventions of web
frameworks.  A wrong guess turns `ok` into `info`, which no model can reject.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, NamedTuple

from .doubts import Doubt, Severity

if TYPE_CHECKING:
    import httpx

__all__ = ["LoginRedirect", "find_login_redirect"]

_LOGIN_PATH = re.compile(
    r"[/_-](log|sign)[_-]?[io]n([_-]?(page|form|required))?([/.]|$)|/(auth|authenticate|authorize|sso|sessions?/new)/?$", re.IGNORECASE
)
_RETURN_PARAMETER = re.compile(r"next|came_from|(return|redirect)_?(to|url)", re.IGNORECASE)
_SESSION_CHANGE = re.compile(r"(?<![a-z])(re)?(log|sign)[_-]?(in|on|out|off|up)(?![a-z])|(^|/)(register|sessions?)/?$", re.IGNORECASE)
_ACCOUNT_CHANGE = re.compile(r"password|(?<![a-z])(register|registration|activate|auth|users?|accounts?)(/delete)?/?$", re.IGNORECASE)
_PASSWORD_FIELD = re.compile(rb"<input\b[^<>]*\btype=[\"']?password", re.IGNORECASE)


class LoginRedirect(NamedTuple):
    """A write that ended at a login page.  A password field alone is not certain, because any page can have a login form."""

    message: str
    is_certain: bool

    def to_doubt(self) -> Doubt:
        """Return the warning for a run's record."""
        remedy = "Log in first, in a `@set_up` or in the operation.  If the redirect is intended, name its status in `accept`."
        return Doubt("login-redirect", Severity.WARNING, self.message, remedy)


def find_login_redirect(response: httpx.Response, operation: str) -> LoginRedirect | None:
    """Return the redirect to a login page that answered a write, or None.  `operation` is the name of the caller."""
    replies = [*response.history, response]
    request = replies[0].request
    targets = [reply.url for reply in replies[1:]]
    if response.next_request is not None:
        targets.append(response.next_request.url)
    path = request.url.path
    if not targets or _SESSION_CHANGE.search(path) or _SESSION_CHANGE.fullmatch(operation):
        return None
    page = targets[-1]
    if page.path.rstrip("/") == path.rstrip("/"):
        return None
    message = f"{request.method} {request.url} was redirected to the login page {page.path}"
    if _leads_back(page, path):
        return LoginRedirect(message, is_certain=True)
    if _LOGIN_PATH.search(page.path):
        # A new account or password leads to the login page too, as does a logout under any name.
        may_be_intended = _ACCOUNT_CHANGE.search(path) or _deletes_cookie(replies[0])
        return LoginRedirect(message, is_certain=not may_be_intended)
    if len(_PASSWORD_FIELD.findall(response.content)) == 1:  # a form that changes a password has several
        return LoginRedirect(message, is_certain=False)
    return None


def _deletes_cookie(reply: httpx.Response) -> bool:
    """Return True if a reply deletes or empties a cookie of a client that had one."""
    kept = [cookie for cookie in reply.cookies.jar if cookie.value]
    return "cookie" in reply.request.headers and len(kept) < len(reply.headers.get_list("set-cookie"))


def _leads_back(page: httpx.URL, path: str) -> bool:
    """Return True if a page is told to return to `path`, as in `?next=/orders`."""
    targets = [value for name, value in page.params.items() if _RETURN_PARAMETER.fullmatch(name)]
    return any(target.partition("?")[0].endswith(path) for target in targets)
