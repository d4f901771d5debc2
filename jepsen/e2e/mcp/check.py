"""Checks the MCP server with the conformance suite, and compares it with the reference memory server.

The official Python client sends the same seeded calls to the reference and to both transports, in both
generations of the protocol. `make test-mcp` installs the tools and runs this.
"""

import argparse
import asyncio
import fcntl
import json
import random
import re
import subprocess
import tempfile
from collections import Counter
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

from mcp import Client, StdioServerParameters
from mcp.types import TextContent, TextResourceContents

# The other scenarios need the suite's own tools and prompts, or features that the server does not advertise.
SCENARIOS = [
    "server-initialize",
    "ping",
    "logging-set-level",
    "tools-list",
    "resources-list",
    "prompts-list",
    "dns-rebinding-protection",
    "server-sse-multiple-streams",
]
NAMES = ["Ada", "ada", "Ada ", "Bob", "Zoë", "李雷", "a/b", 'q"\\', "<b>&", "__proto__", "x\ny", "n\0l", "🙂", "Ünal"]
TEXTS = ["", " ", "likes tea", "Likes Tea", "likes  tea", "ÉCOLE", "住在北京", "a\u2028b", "\t{}", "1e3", "null", "Ada"]
TYPES = ["person", "Project", ""]
QUERIES = ["", "ADA", "tea", "Ada tea", "école", "北", "PERSON", "ü", '"', "name", ".*", "absent"]
URI = "memory://knowledge-graph"

Json = dict[str, Any]


def require(condition: bool, message: str) -> None:
    if not condition:
        raise AssertionError(message)


def random_call(rng: random.Random) -> tuple[str, Json]:
    """Returns a call that avoids the differences that docs/memory/mcp.md lists."""

    def some(items: list[str]) -> list[str]:
        return rng.choices(items, k=rng.randrange(4))

    def relations(most: int) -> list[Json]:
        triples = {(rng.choice(NAMES), rng.choice(NAMES[:5]), rng.choice(TYPES)) for _ in range(rng.randrange(most))}
        return [{"from": a, "to": b, "relationType": kind} for a, b, kind in sorted(triples, key=lambda t: t[::-1])]

    entities = [
        {"name": name, "entityType": rng.choice(TYPES), "observations": some(TEXTS), "unknown": 1}
        for name in rng.sample(NAMES, rng.randrange(5))
    ]
    calls: dict[str, Json] = {
        "create_entities": {"entities": entities},
        "create_relations": {"relations": relations(8)},
        "add_observations": {"observations": [{"entityName": n, "contents": some(TEXTS)} for n in some(NAMES)]},
        "delete_entities": {"entityNames": some([*NAMES, ""])},
        "delete_observations": {"deletions": [{"entityName": n, "observations": some(TEXTS)} for n in some(NAMES)]},
        "delete_relations": {"relations": relations(30)},
        "read_graph": {},
        "search_nodes": {"query": rng.choice(QUERIES)},
        "open_nodes": {"names": some([*NAMES, ""])},
    }
    tool = rng.choice(list(calls))
    if calls[tool] and rng.random() < 0.05:
        return tool, rng.choice([{}, *({key: wrong for key in calls[tool]} for wrong in (None, 7, [7]))])
    return tool, calls[tool]


async def outcome(client: Client, tool: str, arguments: Json) -> tuple[str, Any, Any]:
    result = await client.call_tool(tool, arguments)
    (content,) = result.content
    assert isinstance(content, TextContent)
    if result.is_error:
        return "error", content.text if "not found" in content.text else "invalid arguments", None
    return "ok", content.text.replace("\\u2028", "\u2028"), result.structured_content  # Go escapes that character


async def resource(client: Client) -> Any:
    (content,) = (await client.read_resource(URI)).contents
    assert isinstance(content, TextResourceContents)
    return content.mime_type, json.loads(content.text)


def shape(schema: Json) -> Any:
    """Returns the types of the required parts of a schema."""
    if schema["type"] == "object":
        return {name: shape(schema["properties"][name]) for name in schema.get("required", [])}
    return [shape(schema["items"])] if schema["type"] == "array" else schema["type"]


async def signatures(client: Client) -> Json:
    return {
        t.name: (shape(t.input_schema), shape(t.output_schema or {}), t.annotations)
        for t in (await client.list_tools()).tools
    }


async def compare(args: argparse.Namespace, work: Path, url: str) -> None:
    local = ["--local-dir", str(work / "local"), "--local-idle", "1s"]
    script = str(args.modules / "@modelcontextprotocol/server-memory/dist/index.js")
    file = work / "memory.jsonl"
    async with AsyncExitStack() as stack:
        parameters = StdioServerParameters(command="node", args=[script], env={"MEMORY_FILE_PATH": str(file)})
        reference = await stack.enter_async_context(Client(parameters, mode="legacy"))
        ours: dict[str, Client] = {}
        for mode in ("auto", "legacy"):
            stdio = StdioServerParameters(command=args.binary, args=["mcp", "-n", mode, *local])
            ours[f"stdio, {mode}"] = await stack.enter_async_context(Client(stdio, mode=mode))
            ours[f"HTTP, {mode}"] = await stack.enter_async_context(Client(f"{url}?namespace={mode}", mode=mode))
        wanted = await signatures(reference)
        for name, client in ours.items():
            got = await signatures(client)
            require(all(got[tool] == wanted[tool] for tool in wanted), f"{name}: got {got}, want {wanted}")
            stored = await outcome(client, "remember", {"text": "Prefers oolong"})
            recalled = await outcome(client, "recall", {"query": "oolong"})
            require(stored[2]["id"] == recalled[2]["items"][0]["id"], f"{name}: stored {stored}, recalled {recalled}")
            print(f"ok: {name}: protocol {client.protocol_version}, {len(got)} tools")

        rng, counts = random.Random(args.seed), Counter[str]()
        for step in range(args.steps):
            call = random_call(rng)
            want, *results = await asyncio.gather(*(outcome(c, *call) for c in [reference, *ours.values()]))
            counts[want[0]] += 1
            for name, result in zip(ours, results, strict=True):
                require(result == want, f"seed {args.seed}, step {step}, {name}: {call}: got {result}, want {want}")
        print(f"ok: {args.steps} calls agree with the reference: {dict(counts)}")

        subprocess.run([args.binary, "mcp", "import", file, "-n", "imported", *local], check=True)
        imported = StdioServerParameters(command=args.binary, args=["mcp", "-n", "imported", *local])
        ours["imported"] = await stack.enter_async_context(Client(imported))
        for name, client in ours.items():
            require(await resource(client) == await resource(reference), f"{name}: the resource differs")
        print("ok: the resource agrees, also after an import of the reference's file")


def conform(args: argparse.Namespace, work: Path, url: str) -> None:
    suite = args.modules / "@modelcontextprotocol/conformance/dist/index.js"
    for scenario in SCENARIOS:
        command = ["node", suite, "server", "--url", url, "--scenario", scenario]
        done = subprocess.run(command, cwd=work, capture_output=True, text=True, check=False)
        summary = re.search(r"Passed: .*", done.stdout)
        require(done.returncode == 0 and summary is not None, f"{scenario}:\n{done.stdout}{done.stderr}")
        print(f"ok: {scenario}: {summary and summary[0]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", required=True, help="absolute path of memory-graph")
    parser.add_argument("--no-conformance", action="store_true", help="only compare with the reference")
    parser.add_argument("--modules", required=True, type=Path, help="node_modules with the suite and the reference")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=1000)
    args = parser.parse_args()
    command = [args.binary, "dev", "--in-memory", "--grpc-port", "0", "--metrics-port", "0", "--log-level", "warn"]
    with tempfile.TemporaryDirectory() as work, subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            ready = re.match(r"ready grpc=(\S+)", server.stdout.readline())
            assert ready is not None, "the server did not start"
            if not args.no_conformance:
                conform(args, Path(work), f"http://{ready[1]}/mcp")
            asyncio.run(compare(args, Path(work), f"http://{ready[1]}/mcp"))
        finally:
            server.terminate()
            for lock in Path(work).glob("local/server.lock"):
                with lock.open() as held:
                    fcntl.flock(held, fcntl.LOCK_SH)  # waits until the local server has stopped


if __name__ == "__main__":
    main()
