"""Runs the program and the console blocks of each tutorial. The test's servers and packages replace its setup."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import servers


def blocks(page: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", page, re.MULTILINE | re.DOTALL)


def matches(shown: str, printed: str) -> bool:
    """An ellipsis stands for a part of a line or, on a line of its own, for one or more lines."""
    pattern = "".join(
        r"(?:.*\n)+" if line == "…" else ".+".join(map(re.escape, line.split("…"))) + r" *\n"
        for line in shown.splitlines()
    )
    return re.fullmatch(pattern, printed) is not None


@pytest.mark.parametrize(
    ("shown", "printed"),
    [("", "a\n"), ("a", "a\nb\n"), ("a.", "ab\n"), ("a…", "a\nb\n"), ("…\nb 1\n…", "a\nb 12\nc\n")],
)
def test_other_output_does_not_match(shown: str, printed: str) -> None:
    assert not matches(shown, printed)


@pytest.fixture
def stand_in() -> Iterator[str]:
    """Run the tutorial's endpoint, and yield its URL."""
    script = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "docs", "start", "stand_in.py")
    with subprocess.Popen([sys.executable, script, "0"], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            yield next(process.stdout).strip()
        finally:
            process.terminate()


def test_ctrl_c_ends_the_stand_in_and_its_server(tmp_path: Path) -> None:
    script = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "docs", "start", "stand_in.py")
    server = [os.environ["MEMORY_GRAPH_BINARY"], "dev", "--in-memory", "--grpc-port=0", "--metrics-port=0"]
    command = [sys.executable, str(script), "0", *server]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        assert any(line.startswith("ready") for line in process.stdout)
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=120)  # the pipe closes when both have ended
    assert process.returncode == 0


@pytest.mark.parametrize(("name", "flags"), [("tutorial.md", ["--sample"]), ("tutorial-memory.md", [])])
def test_the_tutorial_prints_what_it_shows(tmp_path: Path, stand_in: str, name: str, flags: list[str]) -> None:
    page = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "docs", "start", name).read_text(encoding="utf-8")
    (tmp_path / "support.py").write_text("".join(blocks(page, "python")))
    (tmp_path / "memory-graph").symlink_to(os.environ["MEMORY_GRAPH_BINARY"])
    path = os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.environ["PATH"]])
    steps = re.split(r"^\$ ", "".join(blocks(page, "console")), flags=re.MULTILINE)[1:]
    assert len(steps) == page.count("\n$ ") > 0
    assert len(blocks(page, "sh")) == 2, "only the setup may have commands that are not run"

    data = str(tmp_path / "data")
    with servers.memory_graph("dev", "--data-dir", data, "--grpc-port", "0", "--metrics-port", "0", *flags) as url:
        env = {"PATH": path, "PYTHONPATH": os.environ.get("PYTHONPATH", ""), "MEMORY_GRAPH_ADDRESS": url}
        for step in steps:
            command, shown = step.split("\n", 1)
            result = subprocess.run(
                ["sh", "-c", f"exec 2>&1; {command}"],
                cwd=tmp_path,
                env=env | {"PYTHONDONTWRITEBYTECODE": "1", "MEMORY_GRAPH_MODEL_URL": stand_in},
                capture_output=True,
                encoding="utf-8",
                timeout=300,
            )
            assert result.returncode == 0 and matches(shown, result.stdout), f"$ {step}printed:\n{result.stdout}"
