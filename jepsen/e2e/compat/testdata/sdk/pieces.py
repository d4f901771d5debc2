"""Stores a call and an Agents SDK item that are too large for one node, for a fixture: pieces.py ADDRESS.

rpc/client/python/tests/test_released.py reads them.
"""

import asyncio
import sys

from memory_graph import Client
from memory_graph.openai_agents import MemoryGraphSession

text = "東京. " * 150_000
Client(sys.argv[1]).record_call(text, "Yes.", call_id="large")
asyncio.run(MemoryGraphSession("large", sys.argv[1]).add_items([{"role": "user", "content": text}]))
