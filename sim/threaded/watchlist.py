"""Decide which functions of an incarnation need events, because each event costs about a microsecond."""

from builtins import id  # noqa: A004  # the replacement for hosts is slower
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from types import CodeType

from ..base.decisions import Place, PreemptionScope
from ..base.origins import find_origin
from ..cpython.switch_points import InnerPoint, find_switch_points
from .code_files import CodeFile, classify, describe_as_installed

__all__ = ["WatchedCode", "Watchlist"]


@dataclass(eq=False, slots=True)
class WatchedCode:
    """A function whose lines cause events.

    Attributes:
        inner: The points inside lines that cause events too, by bytecode offset.
        may_preempt_inside_lines: Whether the `threads` noise preempts at those points.
    """

    code: CodeType
    file: CodeFile
    inner: dict[int, list[InnerPoint]]
    may_preempt_inside_lines: bool


class Watchlist:
    """The user's own functions, and the functions of packages that contain one of `places`.

    Args:
        scope: The packages that may be preempted.
        places: The places of the overrides and faults.
        may_preempt_inside_lines: Returns True for an own function that the `threads` noise preempts inside its lines.
        all_packages: Watch every function in the scope, for an observer.
        all_calls: Watch the points after all calls too.
    """

    def __init__(
        self,
        scope: PreemptionScope,
        places: Iterable[Place],
        may_preempt_inside_lines: Callable[[str, int], bool],
        *,
        all_packages: bool,
        all_calls: bool,
    ) -> None:
        self._scope = scope
        self._places: dict[str, list[Place]] = {}
        for place in places:
            self._places.setdefault(place.file, []).append(place)
        self._may_preempt_inside_lines = may_preempt_inside_lines
        self._all_packages, self._all_calls = all_packages, all_calls
        self._named_packages = {places[0].package for places in self._places.values() if places[0].is_in_package}
        self.has_packages = all_packages or bool(self._named_packages)
        self._found: dict[int, WatchedCode | None] = {}
        self._codes: list[CodeType] = []  # keeps the keys of `_found` unique; hashing a code object would be slow

    def covers(self, file: CodeFile) -> bool:
        """Return True if some functions of a package's file may be watched."""
        return self._all_packages or file.name in self._places

    def find(self, code: CodeType) -> WatchedCode | None:
        """Return the entry of a function, or None if it is not watched."""
        try:
            return self._found[id(code)]
        except KeyError:
            watched = self._found[id(code)] = self._create_entry(code)
            self._codes.append(code)
            return watched

    def add(self, code: CodeType) -> bool:
        """Watch the lines of a function, but give it no name for preemptions.  Return False if it was watched already."""
        if self.find(code) is not None:
            return False
        self._found[id(code)] = WatchedCode(code, CodeFile(), {}, may_preempt_inside_lines=False)
        return True

    def _classify(self, filename: str) -> CodeFile:
        """Describe a file for this run.  It has no name if the scope leaves it out."""
        file, origin = classify(filename), find_origin(filename)
        if file.is_own and origin.package in self._named_packages:  # the schedule was recorded where that package counted as a library
            file = describe_as_installed(origin)
        is_in_scope = self._scope.includes(file.module) if file.module else not self._scope.excludes(origin.module)
        return file if is_in_scope else CodeFile()

    def _create_entry(self, code: CodeType) -> WatchedCode | None:
        file = self._classify(code.co_filename)
        if not file.name:
            return None
        places = self._places.get(file.name, [])
        if places:
            lines = {line for _, _, line in code.co_lines()}
            places = [place for place in places if place.line in lines]
        if file.module and not places and not self._all_packages:
            return None
        wanted = {(place.line, place.call, place.store) for place in places if place.call or place.store}
        if self._all_calls:
            wanted |= {(point.line, point.call, 0) for _, point in find_switch_points(code).calls}
        has_noise = file.is_own and self._may_preempt_inside_lines(file.name, code.co_firstlineno)
        inner = {}
        if wanted or has_noise:
            for offset, points in find_switch_points(code).inner.items():
                kept = [point for point in points if (has_noise and point.has_noise) or (point.line, point.call, point.store) in wanted]
                if kept:
                    inner[offset] = kept
        return WatchedCode(code, file, inner, has_noise)
