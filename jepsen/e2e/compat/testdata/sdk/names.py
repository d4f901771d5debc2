"""Prints the public names of the package memory_graph, one fact a line, for TestSDKNames."""

import ast
import importlib
import inspect
import pkgutil
import textwrap
import typing
from collections.abc import Callable, Iterator
from types import ModuleType

import memory_graph

PROTOCOLS = {"__init__", "__call__", "__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__", "__aiter__"}


def is_ours(value: object) -> bool:
    return getattr(value, "__module__", "").partition(".")[0] == "memory_graph"


def function(name: str, value: Callable[..., object]) -> Iterator[str]:
    parameters = [p for p in inspect.signature(value).parameters.values() if p.name not in ("self", "cls")]
    for position, p in enumerate(parameters):
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            yield f"{name} takes {'*args' if p.kind == p.VAR_POSITIONAL else '**kwargs'}"
            continue
        if p.kind != p.KEYWORD_ONLY:
            yield f"{name} takes {p.name} at {position}"
        if p.kind != p.POSITIONAL_ONLY:
            yield f"{name} takes {p.name}="
        if p.default is p.empty:
            yield f"{name} requires {p.name}"
        elif isinstance(p.default, str | int | float | tuple | None):
            yield f"{name} defaults {p.name} to {p.default!r}"


def assigned(method: Callable[..., object]) -> Iterator[str]:
    """Yield the attributes of self that a method assigns."""
    if inspect.getfile(inspect.unwrap(method)) == "<string>":  # dataclasses generated it from the annotations
        return
    for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(method)))):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self":
            yield node.attr


def members(name: str, cls: type) -> Iterator[str]:
    """Members count wherever the package defines them, so they may move between private base classes."""
    for base in filter(is_ours, cls.__mro__):
        for parent in base.__bases__:
            if parent.__name__ in memory_graph.__all__ or not is_ours(parent) and parent is not object:
                yield f"{name} is a {parent.__name__}"
        for member in [*vars(base), *inspect.get_annotations(base)]:
            if not member.startswith("_") or member in PROTOCOLS:
                yield f"{name}.{member}"
                if inspect.isroutine(value := getattr(cls, member, None)):
                    yield from function(f"{name}.{member}", value)
        if inspect.isfunction(init := vars(base).get("__init__")):
            yield from (f"{name}.{attribute}" for attribute in assigned(init) if not attribute.startswith("_"))


def exported(module: ModuleType) -> list[str]:
    """Without __all__, that is what the module defines: its classes, functions and type aliases."""
    defined = [n for n, v in vars(module).items() if not n.startswith("_") and (is_ours(v) or typing.get_origin(v))]
    return getattr(module, "__all__", defined)


def names() -> Iterator[str]:
    modules = [m.name for m in pkgutil.walk_packages(memory_graph.__path__, "memory_graph.") if "._" not in m.name]
    for module in [memory_graph, *map(importlib.import_module, modules)]:
        for short in exported(module):
            name, value = f"{module.__name__}.{short}", getattr(module, short)
            yield name
            if typing.is_typeddict(value):
                yield from (f"{name} has {key}" for key in value.__annotations__)
                yield from (f"{name} always has {key}" for key in value.__required_keys__)
            elif inspect.isclass(value):
                yield from members(name, value)
            elif inspect.isroutine(value):
                yield from function(name, value)


print("\n".join(names()))
