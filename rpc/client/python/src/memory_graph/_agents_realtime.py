"""Records the realtime agents of the OpenAI Agents SDK, whose model opens its socket without a client.

A model is recorded if its runner was wrapped, or else as the SDK's default client is.
"""

import weakref
from typing import Any

from agents.models import _openai_shared
from agents.realtime import OpenAIRealtimeWebSocketModel, RealtimeSession

from . import _agents, _run, _wrap_sockets
from ._capture import Target
from ._scope import Fields
from ._voice_openai import Realtime


def attach(runner: Any, target: Target) -> None:
    if not isinstance(runner._model, OpenAIRealtimeWebSocketModel):
        target.warn_unrecorded("the calls of a realtime model of your own")
    runner._model._memory_graph_target = target


def _noting_session(inner: Any) -> Any:
    def init(session: Any, *args: Any, **kwargs: Any) -> None:
        inner(session, *args, **kwargs)
        if isinstance(model := getattr(session, "_model", None), OpenAIRealtimeWebSocketModel):
            model._memory_graph_session = weakref.ref(session)

    return init


def _agent_fields(session: Any) -> Fields:
    agent = getattr(session, "_current_agent", None)
    return {"agent": agent.name, "handoffs": dict(map(_agents.handoff, agent.handoffs))} if agent else {}


def _recording(inner: Any) -> Any:
    async def connect(model: Any, *args: Any, **kwargs: Any) -> Any:
        try:
            socket = await inner(model, *args, **kwargs)
        finally:
            del args, kwargs  # the SDK keeps its headers out of tracebacks
        with _agents.never_raising():
            default = _wrap_sockets.openai_target(_openai_shared.get_default_openai_client())
            session = getattr(model, "_memory_graph_session", lambda: None)
            run = _run.Run(_agents.user_fields(getattr(session(), "_context_wrapper", None)), {})
            target = getattr(model, "_memory_graph_target", default)
            if connection := _wrap_sockets.record(socket, Realtime, target, run):
                connection.agent_fields = lambda: _agent_fields(session())
        return socket

    return connect


_wrap_sockets.patch(RealtimeSession, "__init__", _noting_session)
_wrap_sockets.patch(OpenAIRealtimeWebSocketModel, "_create_websocket_connection", _recording)
