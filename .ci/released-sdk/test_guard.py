"""The guard skips only what the current suite repeats, and accepts only the listed failures."""

import runpy
from pathlib import Path

import pytest
import run
import sources

SUITE = {
    "conftest.py": "def url(): return 'address'\n",
    "servers.py": "LIMIT = 1\ndef limit(): return LIMIT\n",
    "test_a.py": "import servers\n# note\ndef test_a(url): assert servers.limit() == 2\ndef test_b(): assert 3\n",
}


@pytest.mark.parametrize(
    ("old", "new", "changed"),
    [
        ("note", "another comment", False),
        ("assert 3", "assert 4", False),
        ("== 2", ">= 2", True),
        ("address", "other", True),
        ("LIMIT = 1", "LIMIT = 2", True),
        ("# note", "@pytest.mark.skip", True),
        ("# note", "pytestmark = pytest.mark.skip", True),
        ("# note", "@pytest.fixture(autouse=True)\ndef patch(): pass", True),
    ],
)
def test_a_test_changes_with_what_it_uses(old: str, new: str, changed: bool, tmp_path: Path) -> None:
    def code(replacement: str) -> frozenset[str]:
        for name, text in SUITE.items():
            (tmp_path / name).write_text(text.replace(old, replacement))
        return sources.tests(tmp_path)["test_a.py::test_a"]

    assert (code(old) != code(new)) == changed


def test_only_private_imports_may_fail(tmp_path: Path) -> None:
    path = tmp_path / "imports.py"
    path.write_text("from memory_graph_absent import _private\nfrom memory_graph_absent import _other, public\n")
    sources.tolerate_private_imports(path)
    with pytest.raises(ImportError) as raised:
        runpy.run_path(str(path))
    assert "import public" in str(raised.traceback[-1].statement)


@pytest.mark.parametrize(
    ("body", "expected", "problems"),
    [
        ("", {}, 0),
        ("<failure>no</failure>", {}, 1),
        ("<error>no</error>", {}, 1),
        ("<failure>no</failure>", {"a": "no"}, 0),
        ("<failure>other</failure>", {"a": "no"}, 1),
        ("", {"a": "no"}, 1),
    ],
)
def test_a_failure_must_be_the_listed_one(body: str, expected: dict[str, str], problems: int) -> None:
    assert len(run.judge(f'<suite><testcase name="a">{body}</testcase></suite>', expected)) == problems
