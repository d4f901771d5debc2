package compat

import "regexp"

// An exception lets the answers of the release and of this build differ. Both patterns are regular expressions for the
// start of a text that TestAnswersMatchTheRelease prints.
type exception struct{ request, difference, reason string }

func (e exception) covers(r read, difference string) bool {
	return regexp.MustCompile("^(?:"+e.request+")").MatchString(r.String()) &&
		regexp.MustCompile("^(?:"+e.difference+")").MatchString(difference)
}

// corrections are the wrong results of the last release that this build corrects. Each reason names the wrong result.
// An entry that covers no difference fails the test.
var corrections = []exception{
	{
		`(GET|POST) /v1/(calls|session-summaries|traces|usage|cache)|GET /api/public/(traces|(v2/)?observations)|` +
			`\$ (calls|session list|traces|usage|cache|export --table)`,
		`\S*\.((cost|totalCost|calculatedTotalCost|currency|unpriced_calls) is|unpriced_models has)`,
		"gpt-4o had no cost through a gateway",
	},
	{
		`(GET /v1/|POST /v1/|\$ )(calls|session-summaries|session list|usage).*(order.by|sort)\W+cost`, `\.(calls|sessions|rows)\[|\.next_page_token`,
		"calls of gpt-4o through a gateway, and their sessions, ranked too low by cost",
	},
	{`GET /v1/plugins|\$ plugin list`, `\.plugins\[1\]\.config_schema is`, "secret_guard said that `named` controls passwords in URLs"},
	{`GET /v1/cluster|\$ cluster`, `\.members\[0\]\.checks has 7`, "a member with a corrupt store, or beside another cluster, was healthy"},
	{`(GET /v1/|POST /v1/|\$ )recall`, `\.warnings has 1 records, want 0`, "Recall did not say that archived turns were missing"},
	{`GET /v1/usage/changes\?low_score=`, `\S*\.field is low_score`, "the error named a field that the request does not have"},
	{`GET /v1/dataset-runs/.*/compare/`, `\S*\.field is (baseline|candidate)`, "the error named a field that the request does not have"},
	{`\$ score list --response=refund`, `\.scores has 1 records, want 0`, "the application's id of a scored call found no scores"},
	{`(GET /v1/usage/|\$ )changes`, `\.warnings has`, "the verdict did not state the direction that it assumed for a score"},
	{
		`(GET /v1/usage/|\$ )changes.*exclude.environment=staging`, `\.changes has 1 records, want 2`,
		"a prompt version was blamed for the cost of a few runaway traces",
	},
	{
		`GET /(v1|api/public)/traces|\$ traces`, `\S*\]\.(duration_ms|latency) is 0,`,
		"a trace without times had the duration of its upload",
	},
	{`\$ export.* --table.(traces|spans)`, `\S*\.duration_ms is <nil>,`, "an unknown duration was 0, or that of the upload"},
	{`GET /v1/traces\?min_duration_ms=2$`, `\.traces\[|\.next_page_token`, "that duration selected the trace"},
	{`GET /v1/usage/health`, `\.(points\[\d+\]|total)\.latency\b`, "that duration counted in the latency"},
}

// unstable are the fields that differ between two processes of one release, or that hold the version.
var unstable = []exception{
	{`GET /v1/cluster|\$ cluster`, `\.members\[0\]\.(clock|usage\.\w+|version|max_feature_level) is`, "the process"},
	{`GET /v1/cluster|\$ cluster`, `\S*\.(\w*index|applied|revision|cursor|feature_level) is`, "dev finalizes, and jobs write at any time"},
	{`(GET|POST) /v1/(export|sessions/\S+/records)`, `(\[\d+\])?\.revision is`, "dev finalizes"},
	{`(GET /v1/|GET /api/public/|\$ )health`, `\.(uptime_seconds|version) is`, "the process"},
	{`GET /v1/metrics|\$ stats`, `\.(avg_\w+_latency_ms|requests_per_second) is`, "measured times"},
	{`(GET /v1/|\$ )senders`, `\S*\.since is`, "the start of the process"},
	{`GET /v1/usage/health`, `\S*\.(after|before) is`, "the default range ends now"},
	{`GET /api/public/media/`, `\.url(Expiry)? is`, "a signed link"},
	{`(GET /v1/|\$ )encryption`, `\.members\[0\]\.plaintext_bytes is`, "the size of the files, which compactions and index rebuilds change"},
}
