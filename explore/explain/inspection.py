"""What both recorders of variables know about Python's objects.  Nothing here calls a metaclass or other code of the program."""

__all__ = ["MUTATORS", "get_bases", "get_module", "get_namespace", "get_type_name"]

MUTATORS = frozenset(
    {"add", "append", "appendleft", "clear", "difference_update", "discard", "extend", "extendleft", "insert", "intersection_update"}
    | {"move_to_end", "pop", "popitem", "popleft", "remove", "reverse", "rotate", "setdefault", "sort", "symmetric_difference_update"}
    | {"update", "__setitem__", "__delitem__"}
)
"""The methods that change a built-in container."""

get_bases, get_namespace = vars(type)["__mro__"].__get__, vars(type)["__dict__"].__get__
get_type_name, get_module = vars(type)["__name__"].__get__, vars(type)["__module__"].__get__
