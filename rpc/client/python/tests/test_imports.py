"""The modules of the package import each other in one direction only."""

import ast
from collections.abc import Iterator
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

import memory_graph

ROOT = Path(memory_graph.__file__).parent
MODULES = {
    ".".join(path.relative_to(ROOT.parent).with_suffix("").parts).removesuffix(".__init__"): path
    for path in ROOT.rglob("*.py")
}


def imported_by(path: Path) -> Iterator[str]:
    """Yield the modules that a file imports, also in functions and under TYPE_CHECKING."""
    package = ".".join(path.parent.relative_to(ROOT.parent).parts)
    for node in ast.walk(ast.parse(path.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = resolve_name("." * node.level + (node.module or ""), package)
            for alias in node.names:
                submodule = f"{module}.{alias.name}"
                yield submodule if submodule in MODULES else module


def test_there_is_no_import_cycle() -> None:
    imports = {name: set(imported_by(path)) for name, path in MODULES.items()}
    order = list(TopologicalSorter(imports).static_order())  # CycleError names the modules of a cycle
    assert "memory_graph._client" in imports["memory_graph.langgraph._io"]
    assert set(order) >= MODULES.keys()
