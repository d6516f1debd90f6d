"""Choose the keys of one schedule's `any_key` arguments."""

from collections.abc import Mapping, Sequence
from random import Random

from ...properties.history import Value
from ...sim.scenario import Effect, OperationSpec, any_key
from ...sim.scenario.keys import list_chosen_keys, list_writers
from ...sim.scenario.unique_values import has_unique

__all__ = ["KeyDrawer"]

FRESH = 0.7
"""The share of schedules in which each write has a key of its own, so that no later write hides its loss."""
RECENT = 0.8
"""With fresh keys, the share of reads that take one of the last few keys."""
WINDOW = 3
"""With fresh keys, the number of the latest keys that are drawn inside values.  Transactions show anomalies only on shared keys."""
ADVANCE = 0.1
"""The share of those draws that retire the oldest key.  As in Elle, lists then stay short, and a key's last write is never hidden."""


class KeyDrawer:
    """Draws either from a few contended keys, or a fresh key for each write.  `mode` decides which."""

    def __init__(self, operations: Mapping[str, OperationSpec], mode: Random) -> None:
        self._creators = _list_creators(operations)
        self.writes_nested = any(spec.weight > 0 and not list_chosen_keys(spec) for spec in list_writers(operations))
        self._advance = ADVANCE if self.writes_nested else 0.0
        self._is_fresh = mode.random() < FRESH and (bool(self._creators) or self.writes_nested)
        self._contended = any_key[: mode.choice([1, 2, 2, 3])]
        self._written = 0
        self._pair: list[str] = []

    def begin_pair(self) -> None:
        """Draw only two new keys inside values, until the next call of this method."""
        self._written += 2
        self._pair = [f"k{self._written - 1}", f"k{self._written}"]

    def draw(self, spec: OperationSpec, name: str, random: Random, shared: dict[str, Value] | None) -> Value:
        """Draw the key for argument `name`.  Related calls pass the same `shared`, so that their reads follow their writes."""
        shared = {} if shared is None else shared
        if self._is_fresh and self._creators.get(spec.name) == name:
            self._written += 1
            shared[name] = f"k{self._written}"
        elif name not in shared:
            shared[name] = self._draw_written(random) if self._is_fresh else self._draw_contended(spec, random)
        return shared[name]

    def draw_nested(self, random: Random, keys: Sequence[Value]) -> Value:
        """Draw the key for a placeholder inside a value."""
        if keys is not any_key:
            return random.choice(keys)
        if self._pair:
            return random.choice(self._pair)
        if not self._is_fresh:
            return random.choice(any_key[: max(len(self._contended), 2)])  # write skew needs two keys
        self._written = max(self._written, 2)
        if random.random() < self._advance:
            self._written += 1
        return f"k{random.randint(max(self._written - WINDOW + 1, 1), self._written)}"

    def _draw_contended(self, spec: OperationSpec, random: Random) -> str:
        has_several_keys = len(list_chosen_keys(spec)) > 1
        return random.choice(any_key if has_several_keys else self._contended)

    def _draw_written(self, random: Random) -> str:
        last = max(self._written, 1)
        if random.random() < RECENT:
            return f"k{max(last - random.choice([0, 0, 0, 1, 1, 2]), 1)}"
        return f"k{random.randint(1, last)}"


def _list_creators(operations: Mapping[str, OperationSpec]) -> dict[str, str]:
    """Return the argument that gets a fresh key, by the name of the operation.

    If some writes carry a value, only they and the declared writes get fresh keys.  `delete(key)` would do nothing with one.
    """
    writers = [spec for spec in list_writers(operations) if spec.weight > 0 and spec.effect is not Effect.REMOVE]
    writers = [spec for spec in writers if list_chosen_keys(spec)]
    with_unique = [spec for spec in writers if has_unique(spec)]
    with_value = [spec for spec in writers if len(spec.arguments) > len(list_chosen_keys(spec))]
    declared = [spec for spec in writers if spec.effect is Effect.WRITE]
    creators = declared + (with_unique or with_value)
    return {spec.name: list_chosen_keys(spec)[-1] for spec in creators or writers}
