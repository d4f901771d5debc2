// Package apitest tests a whole server in one process, through gRPC and HTTP. It has no code but tests. They are one
// package because each further package would link the server again.
//
// A test begins with start(t), which returns a rig: a server on an in-memory log, and a client. Package fixture has that
// log, and package probe the server's private parts.
//
// A file's prefix names its subject:
//
//	harness    the rig, and the helpers that several subjects use
//	access     credentials, roles, TLS and the audit log
//	admission  the limits on calls, memory and work
//	archive    archival, retention and legal holds
//	calls      RecordCall
//	console    the web console
//	erasure    the erasure of a subject
//	eval       scores, datasets and experiments
//	graph      the original API: nodes, edges, events and idempotency
//	http       the HTTP gateway
//	import     import and export
//	langfuse   Langfuse's API
//	memory     memories, extraction, recall and checkpoints
//	metrics    metrics and the server's own traces
//	otlp       the ingestion of spans
//	plugin     hooks and masking
//	prompt     managed prompts and prompt caching
//	search     search, embeddings and provenance
//	senders    the report on senders
//	server     start, shutdown, errors, jobs, backups and the cluster service
//	tenant     the separation of tenants
//	trace      reading traces
//	usage      usage, prices, selection and changes
package apitest
