"""Which session block a call belongs to, in generators, tasks and threads. The calls are collected, not sent."""

import asyncio
import contextvars
import gc
import inspect
import threading
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, contextmanager

import anyio.to_thread
import httpx2
import openai
import pytest
import servers
from fastapi import Depends, FastAPI
from fastapi.responses import StreamingResponse
from fastapi.testclient import TestClient
from langgraph.config import get_stream_writer
from langgraph.graph import START, MessagesState, StateGraph

import memory_graph
from memory_graph import session


class Collector(memory_graph.Recorder):
    def _submit(self, entry):
        submitted.fields = entry.build()


submitted = threading.local()
http = httpx2.Client(transport=httpx2.MockTransport(lambda _: httpx2.Response(200, json=servers.chat("c")[0])))
sdk = openai.OpenAI(api_key="none", base_url="http://127.0.0.1:1", http_client=http)
client = memory_graph.wrap(sdk, Collector(memory_graph.Client("127.0.0.1:1")))


def call():
    """Make a call, and return its session."""
    client.chat.completions.create(model="m", messages=[{"role": "user", "content": "Hi"}])
    key = submitted.fields.get("session_key")
    assert submitted.fields.get("session_metadata", {}).get("user", key) in (key, str(key).partition("/")[0])
    return key


def of(user):
    return session(user, metadata={"user": user})


def in_thread():
    with ThreadPoolExecutor() as pool:
        return pool.submit(contextvars.copy_context().run, call).result()


def stream(user, step=call):
    with of(user):
        while True:
            yield step()


async def acall():
    await asyncio.sleep(0)
    return call()


async def astream(user, step=acall):
    with of(user):
        while True:
            yield await step()


@pytest.mark.parametrize("step", [call, in_thread, lambda: asyncio.run(acall())])
def test_overlapping_and_abandoned_generators(step):
    ada, bob = stream("ada", step), stream("bob", step)
    assert [next(ada), step(), next(bob), step(), next(ada), next(bob)] == ["ada", None, "bob", None, "ada", "bob"]
    ada.close()
    assert (step(), next(bob)) == (None, "bob")
    del bob
    gc.collect()
    assert step() is None and not memory_graph._blocks._in_generators


def in_task(context=None):
    return asyncio.create_task(acall(), context=context)


@pytest.mark.parametrize(
    "step", [acall, in_task, lambda: in_task(contextvars.copy_context()), lambda: asyncio.to_thread(call)]
)
def test_overlapping_and_abandoned_async_generators(step):
    async def main():
        ada, bob = astream("ada", step), astream("bob", step)
        assert [await anext(ada), await step(), await anext(bob), await step()] == ["ada", None, "bob", None]
        assert [await anext(ada), await anext(bob)] == ["ada", "bob"]
        await ada.aclose()
        del bob
        assert await step() is None

    asyncio.run(main())
    assert not memory_graph._blocks._in_generators


def test_the_consumer_stays_outside_while_another_task_advances_the_generator():
    async def main():
        ada, bob = astream("ada"), astream("bob")
        await anext(ada), await anext(bob)
        assert await asyncio.gather(anext(ada), acall(), anext(bob), acall()) == ["ada", None, "bob", None]

    asyncio.run(main())


def test_a_thread_in_a_task_of_its_own_gets_the_block_of_its_creator():
    def step():
        return asyncio.create_task(asyncio.to_thread(call))

    async def main():
        ada = astream("ada", step)
        await anext(ada)
        assert await asyncio.gather(anext(ada), step()) == ["ada", None]
        eve = astream("eve", step)
        with of("bob"):
            for _ in range(2):
                assert await asyncio.gather(anext(eve), step()) == ["eve", "bob"]

    asyncio.run(main())


def test_a_task_keeps_the_block_while_its_generator_is_suspended_and_after_it():
    async def start(go):
        async def later():
            await go.wait()
            return call()

        with of("ada"):
            yield asyncio.create_task(later())
            yield asyncio.create_task(later())

    async def main():
        first = asyncio.Event()
        tasks = start(first)
        task = await anext(tasks)
        first.set()
        assert await task == "ada"
        (task,) = [task async for task in tasks]
        assert await task == "ada"

    asyncio.run(main())


def test_a_generator_and_its_consumer_keep_their_own_blocks():
    def nested():
        with session(agent="writer"):
            return call()

    ada = stream("ada", nested)
    next(ada)
    with of("bob"):
        assert [next(ada), call(), next(stream("eve")), call()] == ["ada", "bob", "eve", "bob"]
        with ThreadPoolExecutor() as pool:
            assert [pool.submit(next, ada).result(), pool.submit(call).result()] == ["ada", None]
        ada.close()
        assert call() == "bob"
    assert call() is None


def test_a_thread_that_could_belong_to_either_has_no_session():
    ada = stream("ada", in_thread)
    next(ada)
    with of("bob"):
        assert next(ada) is None


@contextmanager
def wrapper(user):
    with of(user):
        yield


@contextmanager
def delegating(user):
    yield from wrapper.__wrapped__(user)


class Wrapper(ExitStack):
    def __init__(self, user):
        super().__init__()
        self.user = user

    def __enter__(self):
        self.enter_context(of(self.user))


@pytest.mark.parametrize("manager", [wrapper, delegating, Wrapper])
def test_a_block_inside_a_context_manager_applies_to_its_body(manager):
    def generator():
        with manager("bob"):
            yield call()
            yield call()

    with manager("ada"):
        assert call() == "ada"
    bob = generator()
    assert [next(bob), call(), contextvars.Context().run(next, bob)] == ["bob", None, "bob"]


@pytest.fixture
def block():
    with of("ada"):
        yield


def test_a_block_in_a_fixture_or_a_decorator(block):
    assert (call(), of("bob")(call)(), call()) == ("ada", "bob", "ada")


def test_a_decorated_generator():
    last = []

    def echo():
        try:
            yield (yield call()), call()
        except KeyError:
            return call()
        finally:
            last.append(call())

    assert inspect.isgeneratorfunction(of("ada")(echo))
    closed, failed = of("ada")(echo)(), of("eve")(lambda: echo())()
    with of("bob"):
        assert [next(closed), next(failed), call(), closed.send(1)] == ["ada", "eve", "bob", (1, "ada")]
        closed.close()
        with pytest.raises(StopIteration, match="eve"):
            failed.throw(KeyError())
    assert (last, call()) == (["ada", "eve"], None)
    with contextmanager(session(agent="clerk")(wrapper.__wrapped__))("ada"):
        assert call() == "ada"


def test_decorated_coroutines_and_async_generators(caplog):
    last, unfinished = [], []

    @of("ada")
    async def echo():
        try:
            yield (yield await acall()), await in_task()
        finally:
            last.append(await acall())

    async def main():
        calls = of("ada")(acall)(), of("eve")(lambda: acall())(), acall()
        assert await asyncio.gather(*calls) == ["ada", "eve", None]
        unfinished.extend([closed := echo(), echo()])
        with of("bob"):
            assert [await anext(closed), call(), await closed.asend(1)] == ["ada", "bob", (1, "ada")]
            await closed.aclose()
            assert [item async for item in echo()] == ["ada", (None, "ada")]
        await anext(unfinished[1])

    assert inspect.isasyncgenfunction(echo) and inspect.iscoroutinefunction(of("ada")(acall))
    asyncio.run(main())
    assert (last, caplog.records, memory_graph._blocks._in_generators) == (["ada"] * 3, [], {})


def test_a_block_is_entered_once():
    block = of("ada")
    with block:
        with pytest.raises(RuntimeError, match="only once"), block:
            pass
        assert call() == "ada"
    with pytest.raises(RuntimeError, match="only once"), block:
        pass


def test_a_block_with_another_key_inherits_the_user_and_labels():
    private = {"session_metadata": {"user": "ada"}, "documents": [{"text": "Diary"}], "memory_ids": ["m"]}
    with session("ada", metadata={"user": "ada"}, documents="Diary", memory_ids=["m"], agent="clerk", tags="a"):
        for key, expected in ((None, private), ("ada", private), ("ada/aside", {"session_metadata": {"user": "ada"}})):
            with session(key):
                assert call() == (key or "ada")
            assert {name: submitted.fields[name] for name in private if submitted.fields.get(name)} == expected
            assert (submitted.fields["agent"], submitted.fields["tags"]) == ("clerk", ["a"])
    with session(metadata={"user": "ada"}), session("ada"):
        call()
    assert submitted.fields["session_metadata"] == {"user": "ada"}


@pytest.mark.parametrize("outer", ["ada", None])
def test_a_block_that_names_its_user_inherits_no_other(outer):
    with session(outer, metadata={"user_id": "ada"}), of("bob"):
        call()
    assert submitted.fields["session_metadata"] == {"user": "bob"}


def test_a_worker_that_outlives_a_request_does_not_pass_its_user_on(caplog):
    memory_graph._session_block.warn_of_no_user.cache_clear()
    with of("ada"):
        worker = contextvars.copy_context()
    assert worker.run(session("job")(call)) == "job"
    assert not submitted.fields.get("session_metadata") and "without a user" in caplog.text


async def in_plain_thread(work):
    done = Future()
    threading.Thread(target=contextvars.copy_context().run, args=[lambda: done.set_result(work())]).start()
    return await asyncio.wrap_future(done)


@pytest.mark.parametrize("start", [asyncio.to_thread, lambda work: anyio.to_thread.run_sync(work), in_plain_thread])
def test_the_threads_of_a_generator_and_of_its_consumer_keep_their_sides(start):
    both = threading.Barrier(2, timeout=120)

    def overlapping_call():
        both.wait()
        key = call()
        both.wait()
        return key

    async def steps():
        with of("ada"):
            yield
            yield await start(overlapping_call)

    async def overlap(generator):
        step = asyncio.ensure_future(anext(generator))
        keys = [await start(overlapping_call), await step]
        await generator.aclose()
        return keys

    async def main():
        await anext(begun_here := steps())
        assert await overlap(begun_here) == [None, "ada"]
        await asyncio.ensure_future(anext(begun_elsewhere := steps()))
        with of("bob"):
            assert await overlap(begun_elsewhere) == ["bob", "ada"]

    asyncio.run(main())


def test_a_block_that_ends_in_another_context_ends_in_its_own():
    stack = ExitStack()
    (lambda: stack.enter_context(of("ada")))()
    contextvars.copy_context().run(stack.close)
    assert call() is None


def test_the_nodes_of_a_graph_keep_the_block_while_its_generator_is_suspended():
    resumed = threading.Event()

    def node(_):
        get_stream_writer()("begun")
        assert resumed.wait(120)
        with of("eve"):
            inner = call()
        get_stream_writer()([call(), inner])

    def events():
        with of("ada"):
            yield
            app = StateGraph(MessagesState).add_node(node).add_edge(START, "node").compile()
            yield from app.stream({"messages": []}, stream_mode="custom")

    ada = events()
    contextvars.Context().run(next, ada)
    assert next(ada) == "begun"
    resumed.set()
    assert (call(), list(ada)) == (None, [["ada", "eve"]])


def test_fastapi_streams_and_dependencies():
    app = FastAPI()
    builder = StateGraph(MessagesState).add_node("one", lambda _: {"messages": [str(call())]})
    builder.add_node("two", lambda _: {"messages": [str(call())]}).add_edge(START, "one").add_edge(START, "two")

    @asynccontextmanager
    async def awrapper(user):
        with of(user):
            yield

    async def dependency(user: str):
        async with awrapper(user):
            yield

    @app.get("/sync/{user}")
    def sync(user: str):
        def parts():
            with of(user):
                yield call()
                yield call()
                yield from (message.text for message in builder.compile().invoke({"messages": []})["messages"])

        return StreamingResponse(parts())

    @app.get("/async/{user}")
    def asynchronous(user: str):
        async def parts():
            with of(user):
                for _ in range(4):
                    yield await acall()

        return StreamingResponse(parts())

    @app.get("/dependency/{user}", dependencies=[Depends(dependency)])
    def dependent():
        return StreamingResponse(call() for _ in range(4))

    paths = [f"/{kind}/user{number}" for number in range(4) for kind in ("sync", "async", "dependency")]
    with TestClient(app) as browser, ThreadPoolExecutor(len(paths)) as pool:
        assert [reply.text for reply in pool.map(browser.get, paths)] == [path[-5:] * 4 for path in paths]
