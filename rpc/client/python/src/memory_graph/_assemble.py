"""Joins the events of a streamed response into the body that the provider returns without streaming."""

import json
from typing import Any

from ._turn import CONTENT_TYPES

Json = dict[str, Any]

DONE = "[DONE]"
# Members that a delta repeats instead of continuing.
_REPEATED = ("id", "type", "role", "name", "index", "format")


def assemble(events: list[Json]) -> tuple[Json | None, bool, str]:
    """Return the body so far, whether the provider completed it, and the error that the stream reported."""
    error = ""
    for event in events:
        if event.get("error") or event.get("type") == "error":
            cause = event.get("error") or event
            error = str(isinstance(cause, dict) and cause.get("message") or cause)
    for event in events:
        kind = str(event.get("type"))
        if "choices" in event:
            return *_chat(events), error
        if kind.startswith("response."):
            return *_responses(events), error
        if kind == "message_start":
            return *_anthropic(events), error
        if "candidates" in event or "promptFeedback" in event:
            return *_gemini(events), error
        if "interaction" in event:
            return *_interaction(events), error
    return None, False, error


def _extend(whole: Json, delta: Json) -> None:
    for name, value in delta.items():
        if isinstance(value, dict):
            _extend(whole.setdefault(name, {}), value)
        elif name in _REPEATED:
            whole[name] = whole.get(name) or value
        elif isinstance(value, str | list) and name in whole:
            whole[name] += value
        elif value is not None:
            whole[name] = value


def _stated(value: Json | None) -> Json:
    return {name: member for name, member in (value or {}).items() if member is not None}


def _chat(events: list[Json]) -> tuple[Json, bool]:
    body: Json = {}
    choices: dict[int, Json] = {}
    open_calls: dict[tuple[int, int], Json] = {}
    for event in events:
        body |= {name: event[name] for name in ("id", "model", "service_tier") if event.get(name)}
        # Kimi puts the usage into a choice, and Groq into x_groq.
        for holder in (*(event.get("choices") or []), event.get("x_groq") or {}, event):
            if holder.get("usage"):
                body["usage"] = holder["usage"]
        for part in event.get("choices") or []:
            index = part.get("index") or 0
            choice = choices.setdefault(index, {"index": index, "message": {"role": "assistant"}})
            choice["finish_reason"] = part.get("finish_reason") or choice.get("finish_reason")
            delta = part.get("delta") or {}
            for piece in delta.pop("tool_calls", None) or []:
                slot = (index, piece.pop("index", 0))
                call = open_calls.get(slot)
                # Some providers give all tool calls the same index.
                if call is None or piece.get("id") and call.get("id") and piece["id"] != call["id"]:
                    call = open_calls[slot] = {}
                    choice["message"].setdefault("tool_calls", []).append(call)
                _extend(call, piece)
            _extend(choice["message"], delta)
    body["choices"] = [choices[index] for index in sorted(choices)]
    finished = bool(choices) and all(choice["finish_reason"] for choice in choices.values())
    return body, finished or events[-1].get("type") == DONE


def _responses(events: list[Json]) -> tuple[Json, bool]:
    body: Json = {}
    items: dict[int, Json] = {}
    complete = False
    for event in events:
        kind, item = event.get("type"), items.get(event.get("output_index", 0), {})
        body = event.get("response") or body
        complete |= kind in ("response.completed", "response.incomplete", "response.failed")
        if kind in ("response.output_item.added", "response.output_item.done"):
            items[event.get("output_index", 0)] = event["item"]
        elif kind == "response.output_text.delta":
            item["content"] = item.get("content") or [{"type": "output_text", "text": ""}]
            _extend(item["content"][-1], {"text": event["delta"]})
        elif kind == "response.function_call_arguments.delta":
            _extend(item, {"arguments": event["delta"]})
    return body | {"output": body.get("output") or [items[index] for index in sorted(items)]}, complete


def _anthropic(events: list[Json]) -> tuple[Json, bool]:
    body: Json = {}
    blocks: dict[int, Json] = {}
    for event in events:
        kind = event.get("type")
        if kind == "message_start":
            body = event["message"]
        elif kind == "content_block_start":
            blocks[event["index"]] = _stated(event["content_block"])
        elif kind == "content_block_delta" and "citation" not in event["delta"]:
            _extend(blocks[event["index"]], event["delta"])
        elif kind == "message_delta":
            body |= _stated(event.get("delta")) | {"usage": _stated(body.get("usage")) | _stated(event.get("usage"))}
    for block in blocks.values():
        _parse_arguments(block, "input")
    body["content"] = (body.get("content") or []) + [blocks[index] for index in sorted(blocks)]
    return body, bool(body.get("stop_reason"))


def _parse_arguments(call: Json, member: str) -> None:
    if arguments := call.pop("partial_json", ""):
        try:
            call[member] = json.loads(arguments)
        except ValueError:  # cut off
            call[member] = arguments


def _gemini(events: list[Json]) -> tuple[Json, bool]:
    body: Json = {}
    candidates: dict[int, Json] = {}
    for event in events:
        body |= event
        for piece in event.get("candidates") or []:
            candidate = candidates.setdefault(piece.get("index", 0), {"content": {"role": "model", "parts": []}})
            parts = candidate["content"]["parts"]
            for part in (piece.pop("content", None) or {}).get("parts") or []:
                if parts and "text" in part and "text" in parts[-1] and part.get("thought") == parts[-1].get("thought"):
                    parts[-1]["text"] += part["text"]
                else:
                    parts.append(part)
            candidate |= piece
    body["candidates"] = [candidates[index] for index in sorted(candidates)]
    return body, bool(candidates) and all("finishReason" in candidate for candidate in candidates.values())


def _interaction(events: list[Json]) -> tuple[Json, bool]:
    body: Json = {"status": "in_progress"}
    steps: dict[int, Json] = {}
    for event in events:
        usage = event.get("usage") or _stated(event.get("metadata")).get("total_usage")
        body |= _stated({"usage": usage, "status": event.get("status")}) | _stated(event.get("interaction"))
        index = event.get("index", 0)
        if event.get("step"):
            steps[index] = _stated(event["step"])
        elif event.get("delta"):
            _extend_step(steps.setdefault(index, {"type": "model_output"}), event["delta"])
    for step in steps.values():
        _parse_arguments(step, "arguments")
    body["steps"] = [steps[index] for index in sorted(steps)] or body.get("steps") or []
    return body, body["status"] not in ("queued", "in_progress")


def _extend_step(step: Json, delta: Json) -> None:
    kind = delta.get("type")
    if kind in CONTENT_TYPES:
        _add_content(step.setdefault("content", []), delta)
    elif kind == "thought_summary" and delta.get("content"):
        _add_content(step.setdefault("summary", []), delta["content"])
    elif kind == "arguments_delta":
        _extend(step, {"partial_json": delta.get("arguments")})
    elif kind in ("thought_signature", step.get("type")):
        step.update(delta, type=step.get("type"))


def _add_content(parts: list[Json], part: Json) -> None:
    if parts and parts[-1].get("type") == part.get("type") == "text":
        _extend(parts[-1], part)
    else:
        parts.append(part)
