"""Finds the two faults of the sample with the official Python client and the investigation tools, on both transports.

Every argument comes from an earlier reply. The names of the faults appear only in the expected results.
"""

import argparse
import asyncio
import json
import re
import subprocess
from typing import Any

from check import Json, require
from mcp import Client, StdioServerParameters
from mcp.types import TextContent

MAX_REPLY_BYTES = 24_000


async def read(client: Client, tool: str, **arguments: Any) -> Any:
    result = await client.call_tool(tool, arguments)
    (content,) = result.content
    assert isinstance(content, TextContent)
    require(not result.is_error, f"{tool} {arguments}: {content.text}")
    require(len(content.text.encode()) <= MAX_REPLY_BYTES, f"{tool}: the reply is too large")
    (data,) = re.findall(r"<recorded-data>\n(.*)\n</recorded-data>", content.text)
    return json.loads(data)


async def explain_source(client: Client, condition: str, cause: Json) -> None:
    trace = (await read(client, "traces", score=[condition], source=cause["name"]))["traces"][0]
    spans = (await read(client, "trace", trace_id=trace["trace_id"]))["spans"]
    require(trace["response_id"] in [span.get("response_id") for span in spans], f"no answer in {spans}")
    (document,) = (await read(client, "context", response_id=trace["response_id"]))["documents"]
    require(document["text"] == trace["answer"] == "Shipping is free on all orders.", f"{document} led to {trace}")
    earlier = await read(client, "search", q=trace["answer"].split()[0], types=["NODE_TYPE_RESPONSE"], before="7d")
    require("4.90" in earlier["hits"][0]["snippet"], f"last week's answers: {earlier}")


async def explain_prompt(client: Client, score: str, cause: Json) -> None:
    prompt, version = cause["name"], int(cause["version"])
    usage = await read(client, "usage", template=prompt, group_by=["template_version"])
    before, after = (row["scores"][score]["mean"] for row in usage["rows"])
    require(after < before / 2, f"the score by version: {usage}")
    trace = (await read(client, "traces", template=prompt, template_version=str(version)))["traces"][0]
    context = await read(client, "context", response_id=trace["response_id"])
    require("in one sentence" in context["messages"][0]["content"], f"the instructions: {context}")
    (baseline,) = (await read(client, "runs", prompt=prompt, prompt_version=version - 1))["runs"]
    (candidate,) = (await read(client, "runs", prompt=prompt, prompt_version=version))["runs"]
    verdict = (await read(client, "compare", baseline=baseline["id"], candidate=candidate["id"]))["verdict"]
    require(verdict["outcome"] == "worse", f"the experiment: {verdict}")


async def investigate(name: str, server: str | StdioServerParameters) -> None:
    async with Client(server) as client:
        tools = (await client.list_tools()).tools
        require(all(t.annotations and t.annotations.read_only_hint for t in tools), f"{name}: a tool can write")
        (finding,) = (await read(client, "changes"))["findings"]
        causes = sorted(finding["causes"], key=lambda cause: cause["kind"])
        found = [(cause["kind"], cause["name"], cause.get("version")) for cause in causes]
        require(found == [("prompt", "support", "2"), ("source", "help/shipping-2019.md", None)], f"{name}: {found}")
        await explain_prompt(client, finding["score"], causes[0])
        await explain_source(client, finding["condition"], causes[1])
    print(f"ok: {name}: found both faults of the sample")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", required=True, help="absolute path of memory-graph")
    binary = parser.parse_args().binary
    command = [binary, "dev", "--sample", "--in-memory", "--grpc-port=0", "--metrics-port=0", "--log-level=warn"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            lines = (re.match(r"ready grpc=(\S+)", line) for line in server.stdout or [])
            ready = next(filter(None, lines), None)
            assert ready is not None, "the server did not start"
            stdio = StdioServerParameters(command=binary, args=["mcp", "--tools", "investigate", "--address", ready[1]])
            asyncio.run(investigate("stdio", stdio))
            asyncio.run(investigate("HTTP", f"http://{ready[1]}/mcp?tools=investigate"))
        finally:
            server.terminate()


if __name__ == "__main__":
    main()
