"""Make a client's HTTP requests with httpx, and turn their errors into `Failed` or `Unknown`.

Each call opens its own connection.  On a reused connection, a server that died before the request looks like one that died after it.
httpx is imported at the first call, because most scenarios never need it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial, partialmethod
from typing import TYPE_CHECKING, Any

import trio

from .outcomes import Failed, Unknown

if TYPE_CHECKING:
    from ssl import SSLContext

    import httpx

__all__ = ["HttpClient", "NotSent"]

_is_sending = ContextVar("is_sending", default=False)


class NotSent(Failed):
    """A request got no connection.  `others` is the live list of the operation's requests that may have had an effect."""

    others: Collection[object] = ()


class HttpClient:
    """The type of `client.http`.  Its requests block in a plain operation, and are awaited in an `async def` operation."""

    __slots__ = ("_cookies", "_sent", "_timeout")

    def __init__(self) -> None:
        self._cookies: httpx.Cookies | None = None
        self._sent: list[_Exchange] = []
        self._timeout: float | None = None

    def begin(self, timeout: float) -> None:
        """Prepare for an operation that may take `timeout` seconds."""
        self._sent = []
        self._timeout = timeout

    @property
    def cookies(self) -> httpx.Cookies:
        """The client's cookies, which last across operations."""
        import httpx  # noqa: PLC0415

        if self._cookies is None:
            self._cookies = httpx.Cookies()
        return self._cookies

    def request(
        self,
        method: str,
        url: str,
        *,
        accept: int | Collection[int] = (),
        timeout: float | None = None,
        cookies: Mapping[str, str] | None = None,
        follow_redirects: bool = True,
        verify: SSLContext | bool = True,
        **options: Any,
    ) -> Any:
        """Send a request once.

        Args:
            method: The HTTP method.
            url: The full URL, such as `http://web:8000/orders`.
            accept: The statuses to return besides 2xx.
            timeout: The seconds to wait for the connection, and for each read or write.  The default is the operation's timeout.
            cookies: Cookies to store in the client first.
            follow_redirects: If false, a redirect is returned.
            verify: The TLS context for `https`, or False to trust any certificate.
            **options: httpx's `json`, `data`, `files`, `content`, `params`, `headers` and `auth`.

        Returns:
            The `httpx.Response`.  In a trio or asyncio task, a coroutine that returns it.

        Raises:
            Failed: There was no connection, and no other request of this operation can have had an effect.
            Unknown: Any other error of the network, or a status that is not accepted.
            ValueError: The URL, a header or `accept` is malformed.
        """
        exchange = _Exchange(method, url, _list_statuses(accept), self._sent)
        for name, value in (cookies or {}).items():
            self.cookies.delete(name)
            self.cookies.set(name, value)
        seconds = self._timeout if timeout is None else timeout
        settings = {
            "cookies": self.cookies.jar,
            "timeout": None if seconds == float("inf") else seconds,
            "follow_redirects": follow_redirects,
            "trust_env": False,
            # Loading the trusted certificates is slow.  Without a context, httpcore loads them only for a TLS connection.
            "verify": None if verify is True else verify,
        }
        if asyncio._get_running_loop() is not None or trio.lowlevel.in_trio_task():
            return exchange.send_async(settings, options)
        return exchange.send(settings, options)

    get = partialmethod(request, "GET")
    head = partialmethod(request, "HEAD")
    post = partialmethod(request, "POST")
    put = partialmethod(request, "PUT")
    patch = partialmethod(request, "PATCH")
    delete = partialmethod(request, "DELETE")


class _Exchange:
    """One request with its redirects.  It is in the list `sent` from its start, unless it turns out to have reached no server."""

    def __init__(self, method: str, url: str, accepted: Collection[int], sent: list[_Exchange]) -> None:
        self._method = method
        self._url = url
        self._accepted = accepted
        self._sent = sent
        self._is_answered = False

    def send(self, settings: Mapping[str, Any], options: Mapping[str, Any]) -> httpx.Response:
        import httpx  # noqa: PLC0415

        with _hide_log(), self._classify_errors(), httpx.Client(**settings, event_hooks={"response": [self._note_answer]}) as http:
            response = http.request(self._method, self._url, **options)
        return self._check(response)

    async def send_async(self, settings: Mapping[str, Any], options: Mapping[str, Any]) -> httpx.Response:
        import httpx  # noqa: PLC0415

        async def note_answer(response: httpx.Response) -> None:
            self._note_answer(response)

        with _hide_log(), self._classify_errors():
            async with httpx.AsyncClient(**settings, event_hooks={"response": [note_answer]}) as http:
                response = await http.request(self._method, self._url, **options)
        return self._check(response)

    def _note_answer(self, _response: httpx.Response) -> None:
        self._is_answered = True

    def _describe(self, problem: str) -> str:
        return f"{problem}: {self._method} {self._url}"

    @contextmanager
    def _classify_errors(self) -> Iterator[None]:
        import httpx  # noqa: PLC0415

        self._sent.append(self)
        try:
            yield
        except (httpx.ConnectError, httpx.ConnectTimeout) as error:
            raise self._classify_unconnected(str(error) or type(error).__name__) from error
        except (httpx.InvalidURL, httpx.UnsupportedProtocol, httpx.LocalProtocolError) as error:
            if self._is_answered:
                raise Unknown(self._describe("malformed redirect")) from error
            raise ValueError(f"client.http cannot send {self._method} {self._url!r}: {error}") from None
        except (httpx.RequestError, OSError) as error:
            raise Unknown(self._describe(type(error).__name__)) from error

    def _classify_unconnected(self, cause: str) -> Exception:
        if self._is_answered:
            return Unknown(self._describe(f"no connection after a redirect ({cause})"))
        self._sent.remove(self)
        if self._sent:
            return Unknown(self._describe(f"no connection after another request ({cause})"))
        error = NotSent(self._describe(f"no connection ({cause})"))
        error.others = self._sent
        return error

    def _check(self, response: httpx.Response) -> httpx.Response:
        is_expected = response.is_success or response.has_redirect_location
        if not is_expected and response.status_code not in self._accepted:
            raise Unknown(self._describe(f"status {response.status_code}"))
        if "content-length" not in response.headers and "transfer-encoding" not in response.headers:
            response.json = partial(self._parse_unframed, response.json)  # type: ignore[method-assign]
        return response

    def _parse_unframed(self, parse: Callable[..., Any], **options: Any) -> Any:
        """Parse a body that ends with its connection.  A kill of the server cuts such a body short without an error."""
        try:
            return parse(**options)
        except ValueError as error:
            raise Unknown(self._describe("incomplete JSON")) from error


@contextmanager
def _hide_log() -> Iterator[None]:
    """Drop httpx's log line for each request of this task or thread, because reports show the requests themselves."""
    logging.getLogger("httpx").addFilter(_is_logged)
    _is_sending.set(True)
    try:
        yield
    finally:
        _is_sending.set(False)  # not `reset`, which fails if a killed task is closed in another context


def _is_logged(record: logging.LogRecord) -> bool:
    return record.levelno > logging.INFO or not _is_sending.get()


def _list_statuses(accept: object) -> list[int]:
    statuses: list[Any] = list(accept) if isinstance(accept, Collection) else [accept]
    if not all(isinstance(status, int) and 100 <= status <= 999 for status in statuses):
        raise ValueError(f"`accept` takes HTTP statuses, such as 404 or (404, 409), and not {accept!r}")
    return statuses
