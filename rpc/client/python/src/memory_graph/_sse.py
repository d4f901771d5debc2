"""An incremental parser of server-sent events."""


class Parser:
    """Splits on bytes: text methods would also end a line at U+2028, which JSON strings may hold."""

    def __init__(self) -> None:
        self._rest: list[bytes] = []
        self._fields: dict[bytes, bytes] = {}

    def feed(self, chunk: bytes) -> list[dict[bytes, bytes]]:
        """Return the events that the chunk completes, each as its fields. A comment is a field with an empty name."""
        self._rest.append(chunk)
        if b"\n" not in chunk:
            return []
        *lines, rest = b"".join(self._rest).split(b"\n")
        self._rest = [rest]
        events = []
        for line in lines:
            if line := line.removesuffix(b"\r"):
                name, _, value = line.partition(b":")
                before = self._fields[name] + b"\n" if name == b"data" and name in self._fields else b""
                self._fields[name] = before + value.removeprefix(b" ")
            elif self._fields:
                events.append(self._fields)
                self._fields = {}
        return events
