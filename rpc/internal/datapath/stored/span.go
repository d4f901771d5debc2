package stored

import (
	"cmp"
	"strings"
)

// LangfuseRootPrefix and a trace id form the id of the span that stands for a trace of Langfuse's ingestion API.
const LangfuseRootPrefix = "t-"

// ObservationType returns Langfuse's type of a span: the stated one, or else that of its kind.
func ObservationType(stated, kind string) string {
	switch kind {
	case "llm":
		kind = "generation"
	case "other", "reranker", "":
		kind = "span"
	}
	return strings.ToUpper(cmp.Or(stated, kind))
}
