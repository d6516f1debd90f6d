"""Make a client's HTTP requests with httpx, and turn their errors into `Failed` or `Unknown`.

Each call opens its own connection.  On a reused connection, a server that died before the request looks like one that died after it.
httpx is imported at the first call, because most scenarios never need it.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from copy import copy
from dataclasses import dataclass, field
from functools import partialmethod
from typing import TYPE_CHECKING, Any, NamedTuple

import trio

from ...properties._secrets.masking import note_variable
from ..base.error_replies import KEPT_BYTES, ErrorReply
from ..base.frames import ADVICE
from ..base.outcomes import Failed, Unknown
from .redirects import describe_redirect, find_answer, is_repeated

if TYPE_CHECKING:
    from http.cookiejar import Cookie
    from ssl import SSLContext

    import httpx

__all__ = ["HttpCalls", "HttpClient", "Login", "NotSent"]

_SAFE_METHODS = ("GET", "HEAD", "OPTIONS")
_UNAVAILABLE = 503
_WAITED = "the set-up has waited until its timeout; check the address, or use set_up(timeout=...)"

_is_sending = ContextVar("is_sending", default=False)


class NotSent(Failed):
    """A request got no connection.  `others` is the live list of the operation's requests that may have had an effect."""

    others: Collection[object] = ()


class Login(NamedTuple):
    """The cookies and headers that a set-up passes on."""

    cookies: tuple[Cookie, ...] = ()
    headers: tuple[tuple[str, str], ...] = ()


@dataclass
class HttpCalls:
    """The requests of one operation or set-up, and what they need from the run.

    Attributes:
        timeout: The operation's timeout, in seconds.
        watch: Takes the server's name and the local port of an open connection.  Its result tests whether the server's end cut the stream.
        pause: Waits before a set-up's next attempt, and returns False if no time is left.  A task awaits it.
        sent: The requests that may have reached a server.
        unfollowed: The redirects that a write has got and not accepted, until the operation sends it again.
        error_reply: The latest reply, if it has an error status.
    """

    timeout: float | None = None
    watch: Callable[[str, int], Callable[[], bool]] | None = None
    pause: Callable[[], Any] | None = None
    sent: list[_Exchange] = field(default_factory=list)
    unfollowed: list[httpx.Response] = field(default_factory=list)
    error_reply: ErrorReply | None = None

    def describe_possible_effect(self) -> str | None:
        """Return a clause that explains why the operation may have had an effect although it raised `Failed`, or None."""
        if any(exchange.is_write and not exchange.has_ended for exchange in self.sent):
            return "while another request was open"
        if any(exchange.has_failed_page for exchange in self.sent):
            return "but the error came from a page after the write"
        return None

    def describe_unfollowed_write(self) -> str | None:
        """Return a description of a write that was redirected and not sent again, or None."""
        if not self.unfollowed:
            return None
        return describe_redirect(self.unfollowed[0])


class HttpClient:
    """The type of `client.http`.  Its requests block in a plain operation, and are awaited in an `async def` operation."""

    __slots__ = ("_calls", "_cookies", "_headers", "_login")

    def __init__(self) -> None:
        self._cookies: httpx.Cookies | None = None
        self._headers: httpx.Headers | None = None
        self._calls = HttpCalls()
        self._login = Login()

    def begin(self, calls: HttpCalls, login: Login) -> None:
        """Prepare for an operation.  The cookies and headers start as copies of `login` at their first use."""
        self._calls = calls
        self._login = login

    def export_login(self) -> Login:
        """Return the current cookies and headers."""
        cookies = self._login.cookies if self._cookies is None else tuple(self._cookies.jar)
        headers = self._login.headers if self._headers is None else tuple(self._headers.multi_items())
        return Login(cookies, headers)

    @property
    def cookies(self) -> httpx.Cookies:
        """The client's cookies, which last across operations."""
        import httpx  # noqa: PLC0415

        if self._cookies is None:
            self._cookies = httpx.Cookies()
            for cookie in self._login.cookies:
                self._cookies.jar.set_cookie(copy(cookie))
        return self._cookies

    @cookies.setter
    def cookies(self, cookies: httpx.Cookies | dict[str, str]) -> None:
        import httpx  # noqa: PLC0415

        self._cookies = httpx.Cookies(cookies)

    @property
    def headers(self) -> httpx.Headers:
        """The headers that the client sends with every request, such as `Authorization`."""
        import httpx  # noqa: PLC0415

        if self._headers is None:
            self._headers = httpx.Headers(self._login.headers)
        return self._headers

    @headers.setter
    def headers(self, headers: Mapping[str, str]) -> None:
        import httpx  # noqa: PLC0415

        self._headers = httpx.Headers(headers)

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
        """Send a request once.  A set-up repeats it while it gets no connection, or the status 503.

        Args:
            method: The HTTP method.
            url: The full URL, such as `http://web:8000/orders`.
            accept: The statuses to return besides 2xx, and the redirects that acknowledge a write.
            timeout: The seconds to wait for the connection, and for each read or write.  The default is the operation's timeout.
            cookies: Cookies to store in the client first.
            follow_redirects: If false, a redirect is returned.  The operation must then send a write again, unless `accept` names the status.
            verify: The TLS context for `https`, or False to trust any certificate.
            **options: httpx's `json`, `data`, `files`, `content`, `params`, `headers` and `auth`.

        Returns:
            The `httpx.Response`.  In a trio or asyncio task, a coroutine that returns it.

        Raises:
            Failed: There was no connection, and no other request of this operation can have had an effect.
            Unknown: Any other error of the network, a status that is not accepted, or a redirect that may have dropped a write.
            ValueError: The URL, a header or `accept` is malformed.
        """
        _note_credentials(self._login, options)
        exchange = _Exchange(method, url, _list_statuses(accept), self.cookies, self._calls)
        for name, value in (cookies or {}).items():
            self.cookies.set(name, value)
        _drop_overridden_cookies(self.cookies)
        seconds = self._calls.timeout if timeout is None else timeout
        settings = {
            "cookies": self.cookies.jar,
            "headers": self.headers,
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


def _note_credentials(login: Login, options: Mapping[str, Any]) -> None:
    """Remember a request's secrets for reports, which cannot read its body without a trace."""
    fields: list[tuple[object, object]] = list(login.headers)
    for option in ("headers", "params", "data", "json"):
        if type(options.get(option)) is dict:  # reading another mapping would run the program's code
            fields += options[option].items()
    auth = options.get("auth")
    if type(auth) is tuple and auth:
        fields.append(("password", auth[-1]))
    for name, value in fields:
        note_variable(name, value)


class _Exchange:
    """One request with its redirects.  It is in `calls.sent` from its start, unless it turns out to have reached no server."""

    def __init__(self, method: str, url: str, accepted: Collection[int], cookies: httpx.Cookies, calls: HttpCalls) -> None:
        self._method = method
        self._url = url
        self._accepted = accepted
        self._cookies = cookies
        self._calls = calls
        self._is_answered = False
        self._is_early = False
        """Whether the latest attempt found the server not ready, so that another attempt is safe."""
        self._is_cut: Callable[[], bool] | None = None
        self.is_write = method.upper() not in _SAFE_METHODS
        self.has_ended = False
        self.has_failed_page = False
        """Whether a server processed this write, and the page that it redirected to has an error status."""

    def send(self, settings: Mapping[str, Any], options: Mapping[str, Any]) -> httpx.Response:
        import httpx  # noqa: PLC0415

        while True:
            try:
                with _hide_log(), self._classify_errors(), httpx.Client(**settings, event_hooks={"response": [self._note_answer]}) as http:
                    response = http.request(self._method, self._url, **options)
                return self._check(response)
            except (Failed, Unknown) as error:
                if self._calls.pause is None or not self._is_early:
                    raise
                if not self._calls.pause():
                    vars(error)[ADVICE] = _WAITED
                    raise

    async def send_async(self, settings: Mapping[str, Any], options: Mapping[str, Any]) -> httpx.Response:
        import httpx  # noqa: PLC0415

        async def note_answer(response: httpx.Response) -> None:
            self._note_answer(response)

        while True:
            try:
                with _hide_log(), self._classify_errors():
                    async with httpx.AsyncClient(**settings, event_hooks={"response": [note_answer]}) as http:
                        response = await http.request(self._method, self._url, **options)
                return self._check(response)
            except (Failed, Unknown) as error:
                if self._calls.pause is None or not self._is_early:
                    raise
                if not await self._calls.pause():
                    vars(error)[ADVICE] = _WAITED
                    raise

    def _note_answer(self, response: httpx.Response) -> None:
        """Handle the headers of a reply, while its connection is still open."""
        from .replies import is_unframed  # noqa: PLC0415

        self._is_answered = True
        _drop_replaced_cookies(self._cookies, response)
        self._is_cut = None
        if self._calls.watch is not None and is_unframed(response):
            address = response.extensions["network_stream"].get_extra_info("client_addr")
            self._is_cut = self._calls.watch(response.url.host, address[1])

    def _describe(self, problem: str) -> str:
        return f"{problem}: {self._method} {self._url}"

    @contextmanager
    def _classify_errors(self) -> Iterator[None]:
        import httpx  # noqa: PLC0415

        self._is_answered = self._is_early = False
        self._calls.sent.append(self)
        try:
            yield
        except (httpx.ConnectError, httpx.ConnectTimeout) as error:
            raise self._classify_unconnected(str(error) or type(error).__name__) from error
        except (httpx.InvalidURL, httpx.UnsupportedProtocol, httpx.LocalProtocolError) as error:
            if self._is_answered:
                raise Unknown(self._describe("malformed redirect")) from error
            raise ValueError(f"client.http cannot send {self._method} {self._url!r}: {error}") from None
        except (httpx.RequestError, httpx.StreamConsumed, OSError) as error:  # a redirect cannot repeat a generator's body
            self.has_ended = True
            raise Unknown(self._describe(type(error).__name__)) from error
        self.has_ended = True

    def _classify_unconnected(self, cause: str) -> Exception:
        if self._is_answered:
            return Unknown(self._describe(f"no connection after a redirect ({cause})"))
        self._is_early = True
        self._calls.sent.remove(self)
        if self._calls.sent:
            return Unknown(self._describe(f"no connection after another request ({cause})"))
        error = NotSent(self._describe(f"no connection ({cause})"))
        error.others = self._calls.sent
        return error

    def _check(self, response: httpx.Response) -> httpx.Response:
        from .replies import guard_body  # noqa: PLC0415

        label = f"{self._method} {self._url}"
        answer = find_answer(response)
        self._calls.error_reply = None
        if response.is_error:
            is_accepted = response.status_code in self._accepted
            self._calls.error_reply = ErrorReply(response.status_code, response.content[:KEPT_BYTES], is_accepted)
        if self.is_write:
            self._check_write(answer, response)
        is_expected = response.is_success or response.has_redirect_location
        if not is_expected and response.status_code not in self._accepted:
            self._is_early = answer.status_code == _UNAVAILABLE
            place = "" if answer is response else " after a redirect"
            raise Unknown(self._describe(f"status {response.status_code}{place}"))
        if self._is_cut is not None:
            guard_body(response, label, is_cut=self._is_cut())
        return response

    def _check_write(self, answer: httpx.Response, response: httpx.Response) -> None:
        """Record the meaning of a write's redirects.  Raise `Unknown` if `response` answers a GET that took the write's place."""
        calls = self._calls
        calls.unfollowed = [redirect for redirect in calls.unfollowed if not is_repeated(redirect, self._method, self._url)]
        may_be_dropped = answer.has_redirect_location and answer.status_code not in self._accepted
        self.has_failed_page = answer is not response and response.is_error
        if may_be_dropped and answer is response:
            calls.unfollowed.append(answer)
        elif may_be_dropped:
            raise Unknown(describe_redirect(answer))


def _drop_overridden_cookies(cookies: httpx.Cookies) -> None:
    """Drop the servers' cookies that the user has set again.  The user's have no domain, so the jar would send both."""
    given = {cookie.name for cookie in cookies.jar if not cookie.domain}
    for cookie in list(cookies.jar):
        if cookie.domain and cookie.name in given:
            cookies.jar.clear(cookie.domain, cookie.path, cookie.name)


def _drop_replaced_cookies(cookies: httpx.Cookies, response: httpx.Response) -> None:
    """Drop the user's cookies that a reply replaces or deletes."""
    for header in response.headers.get_list("set-cookie"):
        cookies.delete(header.partition("=")[0].strip(), domain="")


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
