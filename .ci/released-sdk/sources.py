"""Reads the source of a Python test suite, without importing it."""

import ast
from collections import defaultdict
from pathlib import Path

# A test that reads this variable runs files outside the suite, such as the examples.
CHECKOUT = "MEMORY_GRAPH_CHECKOUT"
# Stands for the statements that affect a test although it does not name them.
IMPLICIT = ""


def tests(directory: Path) -> dict[str, frozenset[str]]:
    """Map each FILE::TEST to its code and that of the fixtures, helpers and constants that it may use."""
    modules = {path.stem: ast.parse(path.read_bytes()) for path in sorted(directory.glob("*.py"))}
    found = {}
    for name, module in modules.items():
        if not name.startswith("test_"):
            continue
        definitions = _definitions(name, modules)
        for statement in module.body:
            test = getattr(statement, "name", "")
            if test.lower().startswith("test"):
                found[f"{name}.py::{test}"] = _closure(test, definitions)
    return found


def _definitions(name: str, modules: dict[str, ast.Module]) -> dict[str, list[ast.stmt]]:
    """Index the statements of a module, of conftest.py and of the suite's modules that those import."""
    definitions = defaultdict(list)
    visible = [name, "conftest"]
    for module in visible:
        for statement in modules[module].body:
            if not isinstance(statement, ast.Import | ast.ImportFrom):
                definitions[_defined_name(statement)].append(statement)
                continue
            imported = [getattr(statement, "module", ""), *(alias.name for alias in statement.names)]
            visible.extend(other for other in imported if other in modules and other not in visible)
    return definitions


def _defined_name(statement: ast.stmt) -> str:
    name = getattr(statement, "name", IMPLICIT)
    match statement:
        case ast.Assign(targets=[ast.Name(id=target)]) | ast.AnnAssign(target=ast.Name(id=target)):
            name = target
    return IMPLICIT if name.startswith("pytest") or "autouse=" in ast.unparse(statement) else name


def _closure(test: str, definitions: dict[str, list[ast.stmt]]) -> frozenset[str]:
    names = [test, IMPLICIT]
    for name in names:
        for statement in definitions.get(name, []):
            used = {getattr(node, field, IMPLICIT) for node in ast.walk(statement) for field in ("id", "arg", "attr")}
            names.extend(used.difference(names))
    return frozenset(ast.dump(statement) for name in names for statement in definitions.get(name, []))


def stop_proxy_listener(path: Path) -> None:
    """Give a released servers.py the current end of `proxy`.

    Closing a listener leaves its thread in accept(). If the process is paused or signalled, the kernel restarts that
    call with the same descriptor. By then it may be the scripted model's, whose next request then goes to the graph.
    """
    released = '\n        yield f"127.0.0.1:{listener.getsockname()[1]}"\n'
    current = """
        try:
            yield f"127.0.0.1:{listener.getsockname()[1]}"
        finally:
            with suppress(OSError):  # close() alone leaves the thread accepting on a descriptor that will be reused
                listener.shutdown(socket.SHUT_RDWR)
"""
    path.write_text(path.read_text(encoding="utf-8").replace(released, current), encoding="utf-8")


def tolerate_private_imports(path: Path) -> None:
    """Rewrite a file so that a private module that has moved fails only the tests that use it."""
    lines = path.read_text(encoding="utf-8").split("\n")
    for statement in reversed(ast.parse(path.read_bytes()).body):
        if not isinstance(statement, ast.ImportFrom) or not str(statement.module).startswith("memory_graph"):
            continue
        imports = []
        for alias in statement.names:
            line = f"from {statement.module} import {ast.unparse(alias)}"
            is_private = "._" in f"{statement.module}.{alias.name}"
            imports.append(f"try: {line}\nexcept ImportError: pass" if is_private else line)
        lines[statement.lineno - 1 : statement.end_lineno] = imports
    path.write_text("\n".join(lines), encoding="utf-8")
