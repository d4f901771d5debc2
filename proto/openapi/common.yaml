# The parts of openapi.json that do not come from the .proto files.
openapi: 3.0.3
info:
  title: LLM Memory Graph
  version: v1
  description: |
    Every operation is a gRPC call, served as JSON on the gRPC port.

    - Replies use the field names shown here; requests may also use camelCase. 64-bit integers are strings in replies,
      and strings or numbers in requests. Unknown fields and parameters are refused.
    - The time filters of reads, such as `after`, also take a date, `yesterday` or `7d`, in the zone `time_zone`.
    - Send a key or token as `Authorization: Bearer KEY`, unless the server runs without credentials.
    - Descriptions name gRPC status codes, such as NOT_FOUND. An error carries its code in `status`.
    - Streams are NDJSON, or server-sent events with `Accept: text/event-stream`. Event streams do not end, so read them
      with `curl -N` rather than from this page.

    docs/reference/api.md in the repository has the other headers, the limits and the HTTP status codes.
servers:
  - url: /
security:
  - bearer: []
  - {}
paths: {}
components:
  securitySchemes:
    bearer: {type: http, scheme: bearer, description: An API key or an OIDC token.}
  parameters:
    Idempotency-Key:
      name: Idempotency-Key
      in: header
      description: A write that is retried with the same key takes effect once, for 24 hours.
      schema: {type: string, minLength: 1, maxLength: 128}
    Last-Event-ID:
      name: Last-Event-ID
      in: header
      description: Resume after this event. It overrides after_event_id and from_beginning.
      schema: {type: string}
    memory-graph-cascade:
      name: memory-graph-cascade
      in: header
      description: Also delete the responses and tool invocations below the node.
      schema: {type: boolean}
    memory-graph-consistency:
      name: memory-graph-consistency
      in: header
      description: The consistency level of a read; linearizable by default.
      schema: {type: string, enum: [linearizable, bounded, local]}
    memory-graph-failover:
      name: memory-graph-failover
      in: header
      description: >-
        Set it if you have another node to try. A read that needs an index which this node is rebuilding then fails at
        once with INDEX_BUILDING, instead of waiting.
      schema: {type: boolean}
    memory-graph-tenant:
      name: memory-graph-tenant
      in: header
      description: The tenant that an operator acts for; by default that of the credential.
      schema: {type: string}
    time_zone:
      name: time_zone
      in: query
      description: >-
        The IANA zone, such as Europe/Berlin, of the time filters that have no offset; UTC by default. Besides RFC 3339, they
        take `2026-03-01`, `2026-03-01 09:15`, `today`, `yesterday`, or a duration ago such as `90m` or `7d`.
      schema: {type: string}
  # Request bodies, by operationId. Without one Swagger UI offers every field, filled with "string".
  examples:
    CallService_RecordCall:
      value:
        session_key: ticket-4711
        call_id: chatcmpl-9
        model: gpt-4o
        input: [{role: system, content: Be brief.}, {role: user, content: "Is it raining?"}]
        output: [{role: assistant, content: "No."}]
        usage: {prompt_tokens: 14, completion_tokens: 2}
    CallService_RecordCalls:
      value:
        calls:
          - {session_key: ticket-4712, call_id: chatcmpl-10, input: "Is it raining?", output: "No."}
          - {session_key: ticket-4713, call_id: chatcmpl-11, input: "Is it cold?", output: "Yes."}
    MemoryGraphService_CreateSession:
      value: {metadata: {user: ada}}
    MemoryGraphService_AddPrompt:
      value: {content: "Is it raining?", metadata: {model: gpt-4o}}
    MemoryGraphService_AddResponse:
      value: {content: "No.", token_usage: {prompt_tokens: "14", completion_tokens: "2"}}
    MemoryGraphService_AddToolInvocation:
      value: {tool_name: weather, parameters: '{"city": "Paris"}', status: success, result: dry}
    MemoryGraphService_CreateNode:
      value: {agent: {name: support-bot}}
    MemoryGraphService_CreateTemplate:
      value: {name: greeting, template_text: "Hello, {{name}}!", variables: [{name: name, required: true}]}
    MemoryGraphService_Query2:
      value: {node_type: NODE_TYPE_PROMPT, filters: {content: rain}}
    KeyService_Create:
      value: {role: writer, description: support bot}
    TenantService_Create:
      value: {name: acme}
  responses:
    Error:
      description: The call failed.
      headers:
        Retry-After:
          description: Seconds to wait before a retry. Present only if a retry can succeed.
          schema: {type: integer}
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Error"}
  schemas:
    Error:
      type: object
      description: google.rpc.Status, with the most useful details repeated at the top level.
      required: [code, status, message, details]
      properties:
        code: {type: integer, description: The gRPC status code., example: 3}
        status: {type: string, description: The name of that code., example: INVALID_ARGUMENT}
        reason: {type: string, description: "ErrorInfo.reason, which programs can match.", example: INVALID_ARGUMENT}
        field: {type: string, description: The field of the request that is wrong., example: session_id}
        message: {type: string}
        details:
          type: array
          description: ErrorInfo, BadRequest, ResourceInfo and RetryInfo of google.rpc.
          items:
            type: object
            required: ["@type"]
            properties: {"@type": {type: string}}
            additionalProperties: true
    StreamError:
      type: object
      description: The last line of a stream that failed after it had begun.
      required: [error]
      additionalProperties: false
      properties:
        error: {$ref: "#/components/schemas/Error"}
