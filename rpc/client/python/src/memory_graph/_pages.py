"""Iteration over the pages of a list."""

import inspect
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from functools import partial
from typing import Any

from ._errors import MemoryGraphError
from .types import Json


class Cursor:
    """A position in a list. It does no I/O, so both clients and the LangGraph operations share it."""

    def __init__(self) -> None:
        self.fields: Json = {}  # to add to the next request
        self.more = True

    def advance(self, page: Any) -> None:
        """Move past a page. An empty page need not be the last."""
        sent = self.fields
        if token := page.get("next_page_token"):
            self.fields = {"page_token": token}
        elif offset := page.get("next_offset"):  # the list of namespaces has no tokens
            self.fields = {"offset": offset}
        else:
            self.more = False
        if self.more and self.fields == sent:
            raise MemoryGraphError("read the next page: the server returned the position that it was sent")


class Pages[Reply]:
    """The result of `pages`. Each loop over it starts again."""

    def __init__(self, fetch: Callable[..., Reply]) -> None:
        self._fetch = fetch

    def __iter__(self) -> Iterator[Reply]:
        cursor = Cursor()
        while cursor.more:
            page = self._fetch(**cursor.fields)
            if inspect.iscoroutine(page):
                page.close()
                raise TypeError("the pages of an AsyncClient need `async for`")
            cursor.advance(page)
            yield page

    async def __aiter__[T](self: Pages[Awaitable[T]]) -> AsyncIterator[T]:
        cursor = Cursor()
        while cursor.more:
            pending = self._fetch(**cursor.fields)
            if not inspect.isawaitable(pending):
                raise TypeError("`async for` needs the pages of an AsyncClient")
            page = await pending
            cursor.advance(page)
            yield page


def pages[**P, T](method: Callable[P, T], /, *args: P.args, **fields: P.kwargs) -> Pages[T]:
    """Iterate over the pages of any list: `for page in pages(client.list_sessions, user="ada")`.

    `method` belongs to a Client or, with `async for`, to an AsyncClient. It is called with the other arguments when
    the loop needs a page. `limit` is the size of a page, and `page_token` selects the first.
    """
    if not callable(method):
        raise TypeError("pages needs a method, such as client.list_sessions, and not its result")
    return Pages(partial(method, *args, **fields))
