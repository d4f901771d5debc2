package console

import (
	"fmt"
	"html/template"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// absent stands for a value that is not known.
const absent = "–"

func templateFuncs() template.FuncMap {
	return template.FuncMap{
		"count": count, "compact": compact, "millis": millis, "cost": cost, "tokens": tokens, "plural": plural,
		"bytes": humanize.IBytes, "readable": readableJSON, "link": link, "enum": enumName, "join": strings.Join,
		"percent": func(share float64) string { return strconv.FormatFloat(share*100, 'f', 3, 64) + "%" },
		"share":   share, "linkInSession": linkInSession, "linkToSpan": linkToSpan,
		"direction": directionOf, "exactText": exactText,
		"excerpt": excerpt, "namespaceLink": namespaceLink, "last": func(s []string) string { return s[len(s)-1] },
		"lower": strings.ToLower, "isCutShort": isCutShort, "disagreementLinks": disagreementLinks,
		"duration": func(d time.Duration) string { return millis(float64(d.Milliseconds())) },
		"list":     func(values ...any) []any { return values },
		"words":    func(name string) string { return strings.ReplaceAll(name, "_", " ") },
		"failures": failures,
	}
}

// failures counts the failed steps of all kinds.
func failures(u *pb.UsageRow) int64 {
	return u.GetFailedCalls() + u.GetToolFailures() + u.GetEmbeddingFailures() + u.GetRerankFailures() + u.GetOtherFailures()
}

// count formats an integer of any type with thousands separators.
func count(n any) string {
	value, _ := strconv.ParseInt(fmt.Sprint(n), 10, 64) // out of range gives the nearest value
	return humanize.Comma(value)
}

func plural(n any, noun string) string {
	if count(n) != "1" {
		noun += "s"
	}
	return count(n) + " " + noun
}

// compact formats a number in at most five characters and a suffix: 9,999 and 12.3k.
func compact(n int64) string {
	if n < 10_000 {
		return count(n)
	}
	value, suffixes := float64(n)/1000, "kMBT"
	for value >= 999.95 && len(suffixes) > 1 {
		value, suffixes = value/1000, suffixes[1:]
	}
	return strings.TrimSuffix(strconv.FormatFloat(value, 'f', 1, 64), ".0") + suffixes[:1]
}

// millis formats a duration in milliseconds.
func millis(ms float64) string {
	switch s := int64(math.Round(ms / 1000)); {
	case ms < 999.5:
		return fmt.Sprintf("%.0f ms", ms)
	case s < 60:
		return fmt.Sprintf("%.1f s", ms/1000)
	case s < 3600:
		return fmt.Sprintf("%d min %d s", s/60, s%60)
	case s < 48*3600:
		return fmt.Sprintf("%d h %d min", s/3600, s%3600/60)
	default:
		return plural(s/(24*3600), "day")
	}
}

func share(fraction float64) string {
	if fraction > 0 && fraction < 0.005 {
		return "<1%"
	}
	return fmt.Sprintf("%.0f%%", fraction*100)
}

// rate is share with a decimal place.
func rate(fraction float64) string {
	if fraction > 0 && fraction < 0.0005 {
		return "<0.1%"
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", fraction*100), ".0") + "%"
}

// amount formats money, without its currency.
func amount(value float64) string {
	switch {
	case value >= 1 || value == 0:
		return humanize.FormatFloat("#,###.##", value)
	case value < 0.0001:
		return "<0.0001"
	}
	return strconv.FormatFloat(value, 'f', 4, 64)
}

// cost formats the cost of a group, as a lower bound if some of its calls have no price.
func cost(u *pb.UsageRow) string {
	if u == nil || u.Cost == nil {
		return absent
	}
	text := strings.TrimSpace(amount(u.GetCost()) + " " + u.GetCurrency())
	if u.GetUnpricedCalls() > 0 {
		return "≥ " + text
	}
	return text
}

// tokens formats the tokens of a group, unless none of its calls stated any.
func tokens(u *pb.UsageRow) string {
	if u.GetTotalTokens() == 0 {
		return absent
	}
	return compact(u.GetTotalTokens())
}

// excerpt returns the start of a text on one line.
func excerpt(text string, runes int) string {
	start, _ := clip(text, runes*8)
	line := []rune(strings.Join(strings.Fields(readableJSON(start)), " "))
	if len(line) > runes || len(start) < len(text) {
		return string(line[:min(runes, len(line))]) + "…"
	}
	return string(line)
}

// clip returns at most limit bytes of a text, and whether that is less than all of it.
func clip(text string, limit int) (string, bool) {
	if len(text) <= limit {
		return text, false
	}
	return truncate.Bytes(text, limit), true
}

// link returns the relative URL of a page about an id.
func link(page, id string) string { return page + "/" + url.PathEscape(id) }

// linkInSession returns the relative URL of the page of a conversation that has a node.
func linkInSession(sessionID, id string) string {
	return link("sessions", sessionID) + "?at=" + url.QueryEscape(id)
}

// enumName returns the name of an enum value in lower case, without its prefix, or "" for the unspecified value.
func enumName(value fmt.Stringer) string {
	name := value.String()
	for _, prefix := range []string{"NODE_TYPE_", "EDGE_TYPE_", "STATE_", "ROLE_", "MODE_", "UNSPECIFIED"} {
		name = strings.TrimPrefix(name, prefix)
	}
	return strings.ToLower(strings.ReplaceAll(name, "_", " "))
}

// ratio returns part/whole, or 0 if whole is 0.
func ratio[N int | int64 | float64](part, whole N) float64 {
	if whole == 0 {
		return 0
	}
	return float64(part) / float64(whole)
}
