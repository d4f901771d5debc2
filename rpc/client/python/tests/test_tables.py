"""Reads the files of `export --table` with DuckDB, and runs the example of docs/investigate/tables.md."""

import json
import os
import subprocess
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import duckdb
import pytest
import servers
from test_tutorial import blocks

Shell = Callable[[str], str]
ANSWER = 'secret, "é"\n' * 40 + "end"
CALLS = 120  # more than a page with texts


@pytest.fixture(scope="module")
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    home = tmp_path_factory.mktemp("tables")
    (home / "memory-graph").symlink_to(os.environ["MEMORY_GRAPH_BINARY"])
    with servers.memory_graph(*servers.DEV) as url, pytest.MonkeyPatch.context() as patch:
        patch.chdir(home)
        env = {"PATH": f"{home}{os.pathsep}{os.environ['PATH']}", "MEMORY_GRAPH_ADDRESS": url}

        def run(script: str) -> str:
            return subprocess.run(["sh", "-ec", script], env=env, capture_output=True, text=True, check=True).stdout

        now = datetime.now(UTC)
        calls = [
            {
                "session_key": f"k{i % 3}",
                "call_id": f"c{i}",
                "model": "gpt-4o",
                "input": f"=secret({i})",
                "output": ANSWER,
                "usage": {"prompt_tokens": 100, "completion_tokens": 10},
                "end_time": (now - timedelta(days=i % 2)).isoformat(),  # half are yesterday's, also after midnight
                "session_metadata": {"user_id": f"user{i % 3}"},
            }
            for i in range(CALLS)
        ]
        Path("input.jsonl").write_text("\n".join(map(json.dumps, calls)))
        run("memory-graph record input.jsonl; memory-graph score put helpful true --call-id c0 --comment secret")
        yield run


def test_the_nightly_example_agrees_with_usage(shell: Shell) -> None:
    page = Path(os.environ["MEMORY_GRAPH_CHECKOUT"], "docs/investigate/tables.md").read_text(encoding="utf-8")
    (nightly,) = blocks(page, "sh")
    shell(nightly.replace("--arrived-", "--"))  # by the calls' own times
    cost = json.loads(shell("memory-graph usage -o json"))["total"]["cost"]
    assert duckdb.sql(*blocks(page, "sql")).fetchall() == [("gpt-4o", 60, 6000, pytest.approx(cost / 2))]
    shell("rm -r calls\n" + nightly.replace("today", "2200-01-01"))  # all have arrived today
    assert duckdb.sql(*blocks(page, "sql")).fetchall() == [("gpt-4o", CALLS, 12000, pytest.approx(cost))]


@pytest.mark.parametrize("ending", ["parquet", "csv", "jsonl.gz"])
@pytest.mark.parametrize(
    ("table", "query", "want"),
    [
        ("calls", "count(DISTINCT call_id), sum(prompt_tokens), min(output)", (CALLS, 12000, ANSWER)),
        ("traces", 'sum(calls), count(DISTINCT "user"), min(answer)', (CALLS, 3, ANSWER)),
        ("spans", "sum(completion_tokens), bool_or(failed), min(year(end_time)) > 2000", (1200, False, True)),
        ("scores", "sum(value), min(session_key), min(comment)", (1, "k0", "secret")),
    ],
)
def test_every_format_has_typed_values(shell: Shell, ending: str, table: str, query: str, want: object) -> None:
    shell(f"memory-graph export --table {table} --text -o {table}.{ending}")
    assert duckdb.sql(f"SELECT {query} FROM '{table}.{ending}'").fetchall() == [want]
    assert "secret" not in shell(f"memory-graph export --table {table}")


def test_only_csv_escapes_formulas(shell: Shell) -> None:
    for name, want in {"f.csv": "'=secret(0)", "f.parquet": "=secret(0)"}.items():
        shell(f"memory-graph export --table calls --text --score helpful -o {name}")
        assert duckdb.sql(f"SELECT input FROM '{name}'").fetchall() == [(want,)]


@pytest.mark.parametrize(("flags", "rows"), [("--user user1", 40), ("--session k0,k1,k0", 80), ("--model none", 0)])
def test_a_selection_applies(shell: Shell, flags: str, rows: int) -> None:
    shell(f"memory-graph export --table calls {flags} -o some.parquet")
    assert duckdb.sql("SELECT count(model) FROM 'some.parquet'").fetchall() == [(rows,)]


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--after 7d", "needs --table"),
        ("--table scores --model m", "does not apply"),
        ("--table calls -o a.xlsx", "must end in"),
    ],
)
def test_no_flag_is_ignored(shell: Shell, flags: str, message: str) -> None:
    assert message in shell(f"! memory-graph export {flags} 2>&1")
