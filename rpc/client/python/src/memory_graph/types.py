"""The replies of the client. They are plain dicts; the .proto files and /openapi.json describe every member.

Times are RFC 3339 strings. A reply may have more members than its type names.
"""

from typing import Any, NotRequired, TypedDict

Json = dict[str, Any]
ScoreValue = float | bool | str


class RecordedCall(TypedDict):
    session_id: str
    response_id: str
    prompt_id: str
    tool_invocation_ids: list[str]
    refused: list[dict[str, str]]
    continuation_token: NotRequired[str]
    warnings: NotRequired[list[dict[str, str]]]


class Document(TypedDict, total=False):
    """A retrieved document to record. It needs an id, a source or a text."""

    id: str
    source: str
    text: str
    score: float


class ContextDocument(TypedDict):
    node_id: str
    id: str
    source: str
    text: str
    score: NotRequired[float]
    in_context: NotRequired[bool]
    altered: NotRequired[str]


class Context(TypedDict):
    messages: list[Json]
    node_ids: list[str]
    next_page_token: str
    session_id: str
    response_id: str
    complete: bool
    model: str
    error: str
    tools: NotRequired[list[Any]]
    parameters: NotRequired[Json]
    output: NotRequired[Json]
    documents: NotRequired[list[ContextDocument]]
    trace_id: NotRequired[str]
    span_id: NotRequired[str]
    warnings: NotRequired[list[dict[str, str]]]
    inferred: NotRequired[bool]
    tools_json: NotRequired[str]
    parameters_json: NotRequired[str]
    requested_model: NotRequired[str]
    missing: NotRequired[list[str]]
    chat_request: NotRequired[Json]
    sources: NotRequired[list[Json]]


class Span(TypedDict):
    span_id: str
    parent_span_id: str
    name: str
    kind: str
    error: str
    input: str
    output: str
    node_ids: list[str]
    warnings: list[str]
    session_id: str
    response_id: str
    start_time: NotRequired[str]
    end_time: NotRequired[str]
    attributes: NotRequired[Json]


class Trace(TypedDict):
    trace_id: str
    session_id: str
    tags: list[str]
    environment: str
    release: str
    spans: list[Span]
    next_page_token: str


class Session(TypedDict):
    id: str
    created_at: str
    updated_at: str
    metadata: dict[str, str]
    is_active: bool


class Latency(TypedDict):
    count: int
    mean_ms: float
    p50_ms: float
    p90_ms: float
    p95_ms: float
    p99_ms: float


class ScoreSummary(TypedDict):
    count: int
    mean: NotRequired[float]
    labels: dict[str, int]


class UsageRow(TypedDict):
    group: dict[str, str]
    calls: int
    failed_calls: int
    prompt_tokens: int
    completion_tokens: int
    total_tokens: int
    cached_tokens: int
    cache_creation_tokens: int
    reasoning_tokens: int
    calls_without_tokens: int
    unpriced_calls: int
    tool_calls: int
    tool_failures: int
    embedding_calls: int
    embedding_failures: int
    embedding_tokens: int
    rerank_calls: int
    rerank_failures: int
    rerank_tokens: int
    currency: str
    cost: NotRequired[float]
    embedding_cost: NotRequired[float]
    rerank_cost: NotRequired[float]
    time_to_first_token: NotRequired[Latency]
    latency: NotRequired[Latency]
    tool_latency: NotRequired[Latency]
    lost_tokens: NotRequired[int]
    lost_cost: NotRequired[float]
    scores: NotRequired[dict[str, ScoreSummary]]


class Usage(TypedDict):
    rows: list[UsageRow]
    total: UsageRow
    truncated: bool
    unpriced_models: list[str]
    currency: str
    default_prices_date: str
    warnings: NotRequired[list[str]]


class SessionSummary(Session):
    scores: NotRequired[dict[str, ScoreSummary]]
    state: str
    started_at: str
    last_activity_at: str
    turns: int
    first_prompt: str
    usage: UsageRow
    models: list[str]
    agents: list[str]
    tools: list[str]
    environments: list[str]
    releases: list[str]
    tags: list[str]


class SessionPage(TypedDict):
    sessions: list[SessionSummary]
    next_page_token: str
    stopped_early: NotRequired[bool]
    warnings: NotRequired[list[str]]


class TraceSummary(TypedDict):
    trace_id: str
    name: str
    session_id: str
    session_key: str
    user: str
    start_time: str
    duration_ms: int
    failed: bool
    error: str
    environment: str
    release: str
    tags: list[str]
    usage: UsageRow
    question: str
    answer: str
    prompt_id: str
    response_id: str
    root_span_id: str
    is_public: bool


class TracePage(TypedDict):
    traces: list[TraceSummary]
    next_page_token: str
    stopped_early: NotRequired[bool]
    warnings: list[str]
    total: NotRequired[int]
    total_is_lower_bound: NotRequired[bool]


class SearchHit(TypedDict):
    node: Json
    score: float
    snippet: str
    signals: dict[str, float]
    highlights: list[dict[str, int]]
    field: str


class SearchPage(TypedDict):
    hits: list[SearchHit]
    sessions: list[Json]
    next_page_token: str
    warnings: list[str]


class Provenance(TypedDict):
    nodes: list[Json]
    edges: list[Json]
    truncated: bool
    truncated_at: list[str]
    direction: str


class Event(TypedDict):
    id: str
    type: str
    timestamp: str
    payload: str
    revision: int


class Memory(TypedDict):
    id: str
    namespace: list[str]
    key: str
    text: str
    json: str
    metadata: dict[str, str]
    version: int
    created_at: str
    updated_at: str
    ttl_seconds: float
    source_ids: list[str]
    session_ids: list[str]
    supersedes: str
    superseded_by: str
    score: float
    pinned: bool
    said_at: NotRequired[str]
    expires_at: NotRequired[str]
    warnings: NotRequired[list[str]]


class Memories(TypedDict):
    memories: list[Memory]


class MemoryPage(Memories):
    next_page_token: str
    warnings: list[str]


class Extraction(Memories):
    rejected: list[dict[str, str]]
    forgotten_ids: list[str]
    session_id: str
    namespace: list[str]
    more: bool
    warnings: list[str]


class NamespacePage(TypedDict):
    namespaces: list[dict[str, list[str]]]
    next_offset: int


class MemoryOptions(TypedDict, total=False):
    """The fields of Recall that `wrap` takes as `memory`."""

    max_chars: int
    limit: int
    namespace: str | list[str] | tuple[str, ...]
    memories_only: bool


class Recall(TypedDict):
    text: str
    items: list[Json]
    memory_ids: list[str]
    warnings: list[str]


class PromptVersion(TypedDict):
    id: str
    name: str
    version: int
    type: str
    text: str
    config_json: str
    labels: list[str]
    tags: list[str]
    variables: list[str]
    commit_message: str


class Score(TypedDict):
    id: str
    name: str
    value: ScoreValue
    comment: str
    source: str
    session_id: str
    response_id: str
    timestamp: str


class ScorePage(TypedDict):
    scores: list[Score]
    next_page_token: str
    stopped_early: NotRequired[bool]
    warnings: NotRequired[list[str]]


class DatasetItem(TypedDict):
    id: str
    input: Any
    expected_output: Any
    metadata: Any
    source_response_id: str
    updated_at: str
    variables: NotRequired[Any]
    inferred: NotRequired[bool]


class DatasetItemPage(TypedDict):
    items: list[DatasetItem]
    next_page_token: str


class RunSummary(TypedDict):
    scores: dict[str, ScoreSummary]
    run_scores: dict[str, ScoreSummary]
    calls: int
    errors: int
    total_tokens: int
    cost: NotRequired[float]


class Run(TypedDict):
    id: str
    name: str
    item_count: int
    summary: NotRequired[RunSummary]


class RunItem(TypedDict):
    item_id: str
    repetition: NotRequired[int]
    output: Any
    error: str
    scores: dict[str, ScoreValue]
    response_id: str
    total_tokens: int
    cost: NotRequired[float]


class RunPage(TypedDict):
    run: Run
    items: list[RunItem]
    next_page_token: str


class Export(TypedDict):
    """`sessions_unmatched` counts the sessions that were left out because their user is masked beyond comparison."""

    nodes: list[Json]
    edges: list[Json]
    sessions_archived: int
    sessions_unmatched: int
    shared_session_ids: list[str]


class Erasure(TypedDict):
    """It has ended when it has `finished_at`. `receipt` is then the signed JSON text."""

    erasure_id: str
    state: str
    finished_at: NotRequired[str]
    problem: str
    receipt: str
    sessions: int
    nodes: int
    edges: int
    memories: int
    sessions_unmatched: int
    records_to_review: int
    near_misses: int
    undecided: int
    awaits: str
    finishes: str
    kept: int
    search_skipped: bool
