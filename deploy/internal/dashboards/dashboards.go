package dashboards

import (
	"fmt"
	"strings"
)

func show(title, unit, help string, queries ...query) panel { return panel{title, unit, help, queries} }

func stat(title, unit, help, expr string) panel { return show(title, unit, help, query{title, expr}) }

// by aggregates expr by comma-separated labels, which also form the legend.
func by(aggregation, labels, expr string) query {
	legend := "{{" + strings.ReplaceAll(labels, ", ", "}} {{") + "}}"
	return query{legend, fmt.Sprintf("%s by (%s) (%s)", aggregation, labels, expr)}
}

// named appends a word to the legend, for a panel with several queries.
func (q query) named(word string) query { return query{q.legend + " " + word, q.expr} }

func rate(legend, counter string) query { return query{legend, "sum(rate($" + counter + "[]))"} }

func rateBy(labels, counter string) query { return by("sum", labels, "rate($"+counter+"[])") }

// used hides the series of a rate that are 0. Most methods and plugins are never called.
func (q query) used() query { return query{q.legend, q.expr + " > 0"} }

func perNode(gauge string) query { return by("max", "instance", gauge) }

func quantiles(histogram string) (all []query) {
	for _, p := range []int{50, 95, 99} {
		all = append(all, query{fmt.Sprint("p", p), fmt.Sprintf("histogram_quantile(0.%d, sum by (le) (rate($%s_bucket[])))", p, histogram)})
	}
	return all
}

func p99By(label, histogram string) query {
	return query{"{{" + label + "}}", fmt.Sprintf("histogram_quantile(0.99, sum by (le, %s) (rate($%s_bucket[]))) >= 0", label, histogram)}
}

// failureRatio is the share of calls that failed through no fault of the caller.
func failureRatio(window string) string {
	return fmt.Sprintf("sum(rate($grpc_server_failures_total[%s])) / sum(rate($grpc_requests_total[%[1]s]))", window)
}

func traffic() dashboard {
	return dashboard{"traffic", "Traffic and tokens", []panel{
		stat("Requests", "reqps", "Completed calls on all nodes.", "sum(rate($grpc_requests_total[]))"),
		stat("Availability", "percentunit", "Over the selected time range. The objective is 99.9 %.", "1 - "+failureRatio("$__range")),
		stat("Error budget burn, 1 h", "short", "At 1, the budget of 30 days lasts exactly 30 days.", failureRatio("1h")+" / 0.001"),
		stat("Tokens", "short", "Prompt and completion tokens in the selected time range.",
			`sum(increase($tokens_total{kind=~"prompt|completion"}[$__range]))`),
		stat("Active sessions", "short", "Of all tenants.", "max($active_sessions)"),
		stat("Connections", "short", "Open client connections.", "sum($grpc_active_connections)"),
	}, []section{
		{"Requests", []panel{
			show("By method", "reqps", "", rateBy("method", "grpc_requests_total").used()),
			show("By status", "reqps", "", rateBy("status", "grpc_requests_total")),
			show("Server failures", "reqps", "Calls that count against the availability objective.", rateBy("status", "grpc_server_failures_total")),
			show("By node", "reqps", "", rateBy("instance", "grpc_requests_total")),
			show("Open connections and streams", "short", "",
				perNode("$grpc_active_connections").named("connections"), perNode("$grpc_active_streams").named("streams")),
			show("Connections closed at a limit", "ops", "", rateBy("reason", "grpc_connections_closed_total")),
		}},
		{"Latency", []panel{
			show("Writes", "s", "From proposal to apply.", quantiles("write_latency_seconds")...),
			show("Reads", "s", "Including the wait for the requested consistency.", quantiles("read_latency_seconds")...),
			show("p99 by method", "s", "Streams count until their end; the last bucket is 1 s.", p99By("method", "grpc_request_duration_seconds")),
		}},
		{"Model calls", []panel{
			show("Tokens per second", "short", "Cached is part of prompt, and reasoning of completion. For models and cost, see the dashboard of cost.",
				rateBy("kind", "tokens_total")),
			show("Records written", "ops", "", rate("prompts", "prompts_submitted_total"), rate("responses", "responses_generated_total"),
				rate("tool invocations", "tools_invoked_total"), rate("agent handoffs", "agent_handoffs_total")),
			show("Tool duration", "s", "As reported by clients.", quantiles("tool_duration_seconds")...),
		}},
	}}
}

// usage returns a usage gauge over a window. Every node reports the same totals, so they must not be added.
func usage(gauge, window string) string {
	return fmt.Sprintf("max by (namespace, tenant, model, currency) ($usage_%s{window=%q})", gauge, window)
}

// shareByModel divides two usage gauges of the last ten minutes.
func shareByModel(part, total string) query {
	return query{"{{model}}", fmt.Sprintf("sum by (model) (%s) / (sum by (model) (%s) > 0)", usage(part, "10m"), usage(total, "10m"))}
}

func bySender(outcome string) query {
	return rateBy("tenant, sender, instrumentation", fmt.Sprintf("sender_items_total{outcome=%q}", outcome))
}

func applications() dashboard {
	today := func(gauge string) string { return "sum(" + usage(gauge, "today") + ")" }
	const details = "memory-graph senders shows an example and a remedy."
	return dashboard{"applications", "Cost, failures and senders", []panel{
		show("Cost today", "short", "Since midnight UTC, for each currency.", by("sum", "currency", usage("cost", "today"))),
		stat("Chat calls today", "short", "", today("calls")),
		stat("Unpriced calls today", "short", "The cost leaves them out, because they have no price or no token counts.", today("unpriced_calls")),
		stat("Failed calls today", "short", "", today("failed_calls")),
		stat("Failed tools today", "short", "", today("tool_failures")),
		stat("Tenants missing", "short", "Above 0, cost and failures may be incomplete: no node could compute them for all tenants.",
			"sum(min by (namespace) ($usage_missing_tenants))"),
	}, []section{
		{"Cost", []panel{
			show("Last 10 minutes, by model", "short", "", by("sum", "model, currency", usage("cost", "10m"))),
			show("Today, by tenant", "short", "Since midnight UTC.", by("sum", "tenant, currency", usage("cost", "today"))),
			show("Unpriced calls, by model", "short", "In the last 10 minutes.", by("sum", "model", usage("unpriced_calls", "10m"))),
		}},
		{"Failures in the last 10 minutes", []panel{
			show("Model calls", "percentunit", "By requested model. memory-graph calls --failed lists them.",
				shareByModel("requested_failed_calls", "requested_calls")),
			show("Abandoned model calls", "percentunit", "By requested model. They rise when a provider hangs.",
				shareByModel("requested_abandoned_calls", "requested_calls")),
			show("Tool invocations", "percentunit", "memory-graph tool-calls --failed lists them.", shareByModel("tool_failures", "tool_calls")),
			show("By tenant", "short", "",
				by("sum", "tenant", usage("failed_calls", "10m")).named("calls"), by("sum", "tenant", usage("tool_failures", "10m")).named("tools")),
		}},
		{"Senders", []panel{
			show("Received", "ops", "Spans, log records, events and calls, including those that were sent again.", bySender("received")),
			show("Calls recorded", "ops", "Each call counts once, for the sender that reported it first.", bySender("recorded")),
			show("Refused", "ops", "Requests, and calls of batches. "+details, rateBy("tenant, reason", "recording_refusals_total")),
			show("Dropped", "ops", details, bySender("dropped")),
			show("Not understood", "ops", details, bySender("not_understood")),
			show("Likely duplicates", "ops", details, bySender("likely_duplicates")),
			show("OTLP warnings", "ops", details, rateBy("reason", "ingest_warnings_total")),
		}},
	}}
}

func cluster() dashboard {
	return dashboard{"cluster", "Cluster", []panel{
		stat("Leaders", "short", "1, or 0 during an election.", "sum($cluster_leads)"),
		stat("Nodes scraped", "short", "", "count($cluster_leader_known)"),
		stat("Voters", "short", "", `max($cluster_members{role="voter"})`),
		stat("Non-voters", "short", "Read replicas, and nodes that are joining.", `max($cluster_members{role="non-voter"})`),
		stat("Quarantined", "short", "Nodes whose state differs from the majority's.", "sum($cluster_quarantined)"),
		stat("Term", "none", "Rises with each election.", "max($cluster_term)"),
	}, []section{
		{"Replication", []panel{
			show("Leader", "short", "1 on the leader.", perNode("$cluster_leads")),
			show("Lag", "short", "Log entries that a member has not acknowledged.", by("max", "member", "$cluster_member_lag")),
			show("Time since a member answered", "s", "", by("max", "member", "$cluster_member_silence_seconds")),
			show("Log entries applied", "ops", "One entry holds many concurrent writes.", by("max", "instance", "deriv($cluster_applied_index[])")),
			show("Commit time", "s", "", quantiles("raft_commit_seconds")...),
			show("Replication round trip, p99", "s", "", p99By("member", "raft_replication_seconds")),
			show("Read index, p99", "s", "The round trip that a linearizable read waits for.", p99By("asked", "cluster_read_index_seconds")),
			show("Writes waiting", "short", "", perNode("$buffer_size")),
			show("Elections, membership and consistency", "ops", "", rate("elections", "cluster_elections_total"),
				rate("membership changes", "cluster_member_changes_total"), rate("clock alarms", "cluster_clock_alarms_total"),
				rate("unequal digests", `cluster_digest_comparisons_total{result!="equal"}`)),
		}},
		{"Processes", []panel{
			show("CPU cores", "short", "", by("sum", "instance", "rate(@process_cpu_seconds_total[])")),
			show("Resident memory", "bytes", "", perNode("@process_resident_memory_bytes")),
			show("Open files, share of the limit", "percentunit", "", perNode("@process_open_fds / @process_max_fds")),
			show("API certificate valid for", "dtdurations", "Empty without TLS.", perNode("$tls_certificate_expiry_timestamp_seconds - time()")),
		}},
	}}
}

func store() dashboard {
	return dashboard{"store", "Store", []panel{
		stat("Graph nodes", "short", "Sessions included.", "max($total_nodes)"),
		stat("Edges", "short", "", "max($total_edges)"),
		stat("Least free space", "bytes", "Above the reserve, on the fullest disk.", "min($disk_free_bytes - $disk_reserve_bytes)"),
		stat("Nodes refusing writes", "short", "Their disks are below the reserve.", "sum($disk_refusing)"),
		stat("Corrupt stores", "short", "Stores in use that are known to be corrupt.", "sum($store_corrupt)"),
		stat("Slow writes", "short", "Log writes of more than 5 s in the selected time range.", "sum(increase($disk_slow_writes_total[$__range]))"),
	}, []section{
		{"Disk and cache", []panel{
			show("Free space", "bytes", "Writes stop at the reserve.", perNode("$disk_free_bytes"), query{"reserve", "max($disk_reserve_bytes)"}),
			show("Log append with fsync, p99", "s", "", p99By("instance", "raft_log_append_seconds")),
			show("Apply, p99", "s", "", p99By("instance", "raft_fsm_apply_seconds")),
			show("Log bytes written", "Bps", "", rateBy("instance", "raft_log_batch_bytes_sum")),
			show("Block cache lookups", "ops", "", rate("lookups", "cache_requests_total"), rate("hits", "cache_hits_total")),
			show("Block cache size", "bytes", "", perNode("$cache_size_bytes")),
			show("Corruption", "short", "A store that was moved aside counts until you delete it.", perNode("$store_corrupt").named("corrupt"),
				perNode("$store_refills_total").named("refilled"), perNode("$damaged_stores").named("moved aside")),
		}},
		{"Data", []panel{
			show("Growth", "ops", "", rate("nodes", "nodes_created_total"), rate("edges", "edges_created_total")),
			show("Graph nodes of the largest tenants", "short", "", query{"{{tenant}}", "topk(10, max by (tenant) ($tenant_nodes))"}),
			show("Storage quota used", "percentunit", "Empty if no tenant has a quota.",
				query{"{{tenant}}", "topk(10, max by (tenant) ($tenant_stored_bytes / $tenant_quota_bytes))"}),
			show("Index progress", "percentunit", "On the node that is furthest behind; low while an index is built.", by("min", "index", "$index_progress_ratio")),
			show("Index failures", "ops", "The node's log has the cause.", rateBy("instance", "index_failures_total")),
		}},
	}}
}

func integrations() dashboard {
	return dashboard{"integrations", "Integrations", []panel{
		stat("Backup age", "s", "Of the newest verified scheduled backup; empty if there is none.",
			"time() - (max($backup_last_verified_timestamp_seconds) > 0)"),
		stat("Backup size", "bytes", "", "max($backup_last_verified_bytes)"),
		stat("Oldest open erasure", "s", "0 if there is none.", "(time() - (max($erasure_oldest_timestamp_seconds) > 0)) or vector(0)"),
		stat("Audit records pending", "short", "", "sum($audit_pending_records)"),
	}, []section{
		{"Jobs of the leader", []panel{
			show("Backlog", "short", "Events that a job has yet to deliver; empty without a registry or observatory.", by("max", "name", "$job_behind_events")),
			show("Events processed", "ops", "For archival and retention, sessions.", rateBy("name", "job_events_total")),
			show("Failures", "ops", "", rateBy("name", "job_failures_total"), rate("backups", "backup_failures_total")),
		}},
		{"External services", []panel{
			show("Model registry", "reqps", "By HTTP status; error means no response.", rateBy("status", "registry_calls_total")),
			show("Observatory", "reqps", "", rateBy("status", "observatory_requests_total"), rate("events dropped", "observatory_refused_events_total")),
			show("Vault", "ops", "", rate("stored", "vault_archives_total"), rate("read", "vault_retrievals_total"), rate("errors", "vault_errors_total")),
		}},
		{"Plugins", []panel{
			show("Hook calls", "ops", "", rateBy("plugin", "plugin_executions_total")),
			show("Hook duration, p99", "s", "Empty while no plugin is enabled.", p99By("plugin", "plugin_duration_seconds")),
			show("Errors", "ops", "", rateBy("plugin", "plugin_errors_total")),
		}},
	}}
}
