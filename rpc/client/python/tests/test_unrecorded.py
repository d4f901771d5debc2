"""Model calls that bypass the recorded HTTP client: they still work, and only wrapped clients warn."""

import asyncio
import json
import threading
from collections.abc import Callable, Iterator
from typing import Any

import agents
import openai
import pytest
import servers
from websockets.sync.server import serve

from memory_graph import Client, Recorder, wrap

Prepare = Callable[[Any], Any]


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    """A WebSocket server that ignores the content of a message, and completes a response."""

    def answer(connection: Any) -> None:
        response = servers.responses("r")[0] | {"usage": None}
        completed = {"type": "response.completed", "response": response | {"output": response["output"][:1]}}
        for _ in connection:
            connection.send(json.dumps(completed))

    with serve(answer, "127.0.0.1", 0) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.socket.getsockname()[1]}"


async def responses_of_a_copy(prepare: Prepare, address: str) -> None:
    client = prepare(openai.OpenAI(api_key="none", base_url=f"http://{address}"))
    with client.with_options(max_retries=0).responses.connect() as connection:
        connection.response.create(model="m", input="q")
        assert connection.recv().response.id == "r"


async def live(prepare: Prepare, address: str) -> None:
    client = prepare(openai.AsyncOpenAI(api_key="none", base_url=f"http://{address}"))
    async with client.live.connect() as connection:
        await connection.response.create()
        assert b"response.completed" in await connection.recv_bytes()


async def agent(prepare: Prepare, address: str) -> None:
    client = prepare(openai.AsyncOpenAI(api_key="none", base_url=f"http://{address}"))
    model = agents.OpenAIResponsesWSModel("m", client)
    result = await agents.Runner.run(agents.Agent("a", model=model), "q")
    await model.close()
    assert result.final_output == servers.FIRST + servers.SECOND


@pytest.mark.parametrize("call", [responses_of_a_copy, live, agent])
def test_only_a_wrapped_client_warns(call: Any, address: str, graph: Client, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG", "memory_graph")  # the level of a repeated warning
    recorder = Recorder(graph)
    asyncio.run(call(lambda client: wrap(wrap(client, recorder), recorder), address))
    asyncio.run(call(lambda client: client, address))
    logged = [(record.levelname, record.message) for record in caplog.records if record.name == "memory_graph"]
    assert logged == [("WARNING", "memory_graph: wrap does not record WebSocket calls, so usage and cost lack them")]
