"""Interpret the redirects that answer a write.

httpx sends a write again after 307 and 308, and after 301 unless it is a POST.  After any other redirect it sends a GET.  Servers use
302 and 303 both for a receipt and to turn a write away, as with a login page.  So only the user can say that one acknowledges the write.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import httpx

__all__ = ["describe_redirect", "find_answer", "is_repeated"]


def find_answer(response: httpx.Response) -> httpx.Response:
    """Return the last reply to the original method.  Any later reply in the chain of redirects answers a GET."""
    replies = [*response.history, response]
    method = replies[0].request.method
    return next(reply for reply in reversed(replies) if reply.request.method == method)


def is_repeated(redirect: httpx.Response, method: str, url: str) -> bool:
    """Return True if a request repeats the redirected one, at its old or its new path.  A server may have several names."""
    import httpx  # noqa: PLC0415

    paths = [request.url.path for request in (redirect.request, redirect.next_request) if request is not None]
    return method.upper() == redirect.request.method and httpx.URL(url).path in paths


def describe_redirect(redirect: httpx.Response) -> str:
    """Return the error of a write that was redirected and not sent again."""
    request, status = redirect.request, redirect.status_code
    problem = f"status {status}: {request.method} {request.url} was redirected to {redirect.headers['location']}, and not sent again"
    return f"{problem}; send it there, or pass accept={status} if the server has processed it"
