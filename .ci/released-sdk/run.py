"""Runs the tests of released SDKs, from git history, against the packages in bin/sdk/dist.

See jepsen/e2e/compat/DESIGN.md. MEMORY_GRAPH_BINARY names the server that the tests start.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import tomllib
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

import sources

ROOT = Path(__file__).resolve().parents[2]
SDK = ROOT / "bin/sdk"
PYTHON_TESTS = "rpc/client/python/tests"
TYPESCRIPT_TESTS = "rpc/client/typescript/test"


@dataclass
class Release:
    commit: str
    checkout: Path
    excluded: set[str]
    # The text that each expected failure must contain, by test.
    failures: dict[str, str]


def extract(commit: str, checkout: Path) -> Release:
    archive = subprocess.check_output(["git", "archive", commit, "README.md", "docs", "rpc/client"], cwd=ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=checkout, check=True)
    listed = tomllib.loads(Path(__file__).with_name("exceptions.toml").read_text(encoding="utf-8"))
    failures = {entry["test"]: entry["error"] for entry in listed["fails"] if commit in entry["releases"]}
    return Release(commit, checkout, set(listed["excluded"]), failures)


def judge(report: str, expected: dict[str, str]) -> list[str]:
    """Return the unexpected results of a JUnit report."""
    problems = []
    for case in ElementTree.fromstring(report).iter("testcase"):
        name = case.attrib["name"]
        errors = [f"{child.get('message')}\n{child.text}" for child in case if child.tag in ("failure", "error")]
        if name in expected and not errors:
            problems.append(f"{name} passes: remove it from exceptions.toml")
        problems += [f"{name}: {error}" for error in errors if name not in expected or expected[name] not in error]
    return problems


def run_suite(release: Release, directory: Path, command: list[str]) -> list[str]:
    """Run a command that writes report.xml, and return the unexpected results."""
    env = os.environ | {sources.CHECKOUT: str(release.checkout), "PYTHONPATH": str(release.checkout / "installed")}
    result = subprocess.run(command, cwd=directory, env=env, capture_output=True, text=True)
    path = directory / "report.xml"
    report = path.read_text(encoding="utf-8") if path.exists() else ""
    if result.returncode not in (0, 1) or "<testcase" not in report:
        return [f"the tests did not run:\n{result.stdout}{result.stderr}"]
    print(f"{release.commit}: {directory.parent.name}: ran {report.count('<testcase')} cases", flush=True)
    return judge(report, release.failures)


def check_python(release: Release, changed_only: bool) -> list[str]:
    directory = release.checkout / PYTHON_TESTS
    sources.stop_proxy_listener(directory / "servers.py")
    current = sources.tests(ROOT / PYTHON_TESTS) if changed_only else {}
    selected = [
        test
        for test, code in sources.tests(directory).items()
        if release.excluded.isdisjoint(test.split("::"))
        and (code != current.get(test) or any(sources.CHECKOUT in statement for statement in code))
    ]
    if not selected:
        return []
    for path in directory.glob("*.py"):
        sources.tolerate_private_imports(path)
    (wheel,) = SDK.glob("dist/*.whl")
    install = ["pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps", "--target", "installed"]
    subprocess.run([sys.executable, "-m", *install, wheel], cwd=release.checkout, check=True)
    command = [sys.executable, "-m", "pytest", "--tb=short", "--junit-xml=report.xml", *selected]
    return run_suite(release, directory, command)


def check_typescript(release: Release, changed_only: bool) -> list[str]:
    directory = release.checkout / TYPESCRIPT_TESTS
    current = {path.name: path.read_bytes() for path in (ROOT / TYPESCRIPT_TESTS).iterdir()} if changed_only else {}
    changed = {path.name for path in directory.iterdir() if path.read_bytes() != current.get(path.name)}
    if not changed:
        return []
    tests = {path.name for path in directory.glob("*.test.mjs")}
    changed_helpers = changed - tests - {"types.ts"}
    selected = sorted(tests if changed_helpers else tests & changed)

    (directory / "package.json").write_text('{"type": "module"}')
    (package,) = SDK.glob("dist/*.tgz")
    install = ["npm", "install", "--offline", "--no-audit", "--no-fund", "--no-update-notifier", "--loglevel=error"]
    subprocess.run([*install, package], cwd=directory, check=True, stdout=subprocess.DEVNULL)
    tools = SDK / "typescript/node_modules"
    for library in ("openai", "@anthropic-ai", "@google", "@langchain", "express", "esbuild"):
        (directory / "node_modules" / library).symlink_to(tools / library)

    problems = []
    tsc = [str(tools / ".bin/tsc"), "--noEmit", "--strict", "--module", "nodenext", "--target", "es2022", "types.ts"]
    if "types.ts" in changed and subprocess.run(tsc, cwd=directory).returncode != 0:
        problems.append("types.ts no longer compiles")
    if selected:
        command = ["node", "--test", "--test-reporter=junit", "--test-reporter-destination=report.xml", *selected]
        problems += run_suite(release, directory, command)
    return problems


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commits", nargs="+")
    parser.add_argument("--changed", action="store_true", help="skip the tests that the current suites have unchanged")
    args = parser.parse_args()
    failed = False
    for commit in args.commits:
        if subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True).returncode != 0:
            print(f"{commit}: NOT TESTED: this clone lacks the commit (git fetch --unshallow)")
            failed = failed or not args.changed  # CI must also work without history
            continue
        with tempfile.TemporaryDirectory() as checkout:
            release = extract(commit, Path(checkout))
            problems = check_python(release, args.changed) + check_typescript(release, args.changed)
        for problem in problems:
            print(f"{commit}: FAILED: {problem}\n", flush=True)
            failed = True
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
