// Package clitest holds the tests of the whole command line. They share one package, because each test binary links
// the server.
//
// The prefix of a file names its subject:
//
//	harness      shared helpers: running commands, assertions, the gRPC fake, servers, clusters and processes
//	admin        archives, the vault, the audit log, erasure and tenants
//	backup       backups, their schedule and restores
//	cli          what all commands share: help, flags, typed input, errors and the version
//	cluster      peers, membership, failures and recovery
//	console      the console's pages that run the commands' code
//	export       exports of the graph
//	graph        nodes, edges, templates, queries and events
//	import       imports, and what commands show of imported data
//	improve      memories, prompts, scores, judges, datasets and model providers
//	integration  the registry, the observatory and the npm client
//	investigate  sessions, calls, traces, search, usage, replay and why
//	plugin       writing, signing and running plugins
//	security     TLS, keys, secrets and encryption
//	selection    the flags that select records
//	server       one node: settings, startup, the sample, diagnostics and benchmarks
//
// Files with "process" in their name start the built program. Most of their tests are subtests of TestProcess.
package clitest
