package console

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A filterField is a control of the filter bar. Type is that of its input, by default text.
type filterField struct {
	Name, Value, Label, Type, Hint string
	// Choices make it a select. Their IDs are the values.
	Choices []reference
}

// filterFields are the fields that need more than a label made from their name. PAGE.NAME applies to one page.
var filterFields = map[string]filterField{
	"from":             {Type: "date"},
	"to":               {Type: "date"},
	"after":            {Hint: "yesterday, 2h"},
	"before":           {Hint: "today"},
	"session":          {Hint: "Id or key"},
	"service":          {Label: "Application", Hint: "service.name"},
	"metadata":         {Label: "Session metadata", Hint: "team=red"},
	"call_metadata":    {Hint: "route=chat"},
	"score":            {Hint: "helpful<0.5"},
	"lacks_score":      {Hint: "Name"},
	"low_score":        {Hint: "toxicity>0.8"},
	"low":              {Label: "Low means", Hint: "<3, >0.8, label"},
	"template":         {Label: "Prompt"},
	"template_version": {Label: "Prompt version"},
	"min_duration_ms":  {Label: "At least, in ms", Hint: "0"},
	"group_by":         {Hint: "Nothing"},
	"contains":         {Type: "search", Hint: "Arguments, result or error"},
	"q":                {Label: "Words", Type: "search"},
	"experiments":      {Label: "With experiments", Type: "checkbox"},
	"superseded":       {Label: "With superseded", Type: "checkbox"},
	"pinned":           {Label: "Only pinned", Type: "checkbox"},
	"failed":           {Choices: options("=Any", "1=Yes", "0=No")},
	"status":           {Choices: options("=Any", "failed", "success", "pending", "running")},
	"outcome":          {Choices: options("=Any", "succeeded", "failed", "paused", "abandoned")},
	"order":            {Choices: options("=Best first", "time=Newest first", "time_asc=Oldest first")},
	"type":             {Choices: options("=Any", "prompt", "response", "tool_invocation", "memory", "session", "template", "message", "document")},

	"sessions.failed":   {Label: "With failures", Type: "checkbox"},
	"review_score":      {Label: "Reviews named"},
	"scores.source":     {Label: "Given by"},
	"memories.metadata": {Hint: "team=red"},
}

// options returns the choices of a select, each given as VALUE or VALUE=LABEL.
func options(choices ...string) (all []reference) {
	for _, choice := range choices {
		value, label, _ := strings.Cut(choice, "=")
		all = append(all, reference{ID: value, Label: cmp.Or(label, value)})
	}
	return all
}

const (
	selectionFields = " session metadata release tag after before"
	callFields      = " requested_model agent tool template template_version finish_reason call_metadata service environment" + selectionFields + " experiments"
)

var traceFilters = [2]string{"from to user model score lacks_score", "name outcome source min_duration_ms" + callFields}

// pageFilters has the fields of each page: those that are always visible, and those that are folded.
var pageFilters = map[string][2]string{
	"traces":     traceFilters,
	"graph":      traceFilters,
	"calls":      {"from to user model score group_by", "failed lacks_score" + callFields},
	"tool-calls": {"from to user contains group_by", "failed model score lacks_score" + callFields},
	"sessions":   {"from to user model score failed", "lacks_score requested_model agent tool template service environment" + selectionFields + " experiments"},
	"scores":     {"from to user name source low review_score", "service environment" + selectionFields + " experiments"},
	"search":     {"from to user type status order", "model agent service environment" + selectionFields},
	"health":     {"from to user service environment", "low_score" + selectionFields + " experiments"},
	"usage":      {"from to user service environment", selectionFields},
	"cache":      {"from to user model service environment", selectionFields},
	"memories":   {"q user metadata superseded pinned"},
}

// viewParameters are kept by the filter bar, but are not shown as filters.
var viewParameters = []string{"days", "order_by", "order", "metric", "namespace", "q", "infer_agents"}

// A filterBar is the data of the template "filter-bar".
type filterBar struct {
	Page            string
	Visible, Folded []filterField
	// Kept are the parameters that no field holds.
	Kept url.Values
	// Active has the name and value of each filter, and as its ID the URL of the page without it.
	Active []reference
	// Covers is empty unless the page is a report.
	Covers string
}

// FilterBar returns the filter bar of a page. One that pageFilters lacks takes the filters of traces.
func (v *visit) FilterBar(page string) *filterBar {
	bar := &filterBar{Page: page, Kept: figures{filters: v.query}.of(nil).filters}
	bar.Kept.Del("page")
	bar.Kept.Del("since")
	bar.addActive(v)
	names := cmp.Or(pageFilters[page], traceFilters)
	bar.Visible = bar.fields(v, names[0])
	bar.Folded = bar.fields(v, names[1])
	bar.Kept.Del("q") // the page Search has its own field
	if v.omitsExperiments {
		v.noteCut("Experiments are left out. To include them, tick With experiments under More filters.")
	}
	return bar
}

// filtersToCorrect returns the filter bar of a page that has refused its filters, and otherwise nil.
func (v *visit) filtersToCorrect() *filterBar {
	page := path.Base(v.r.URL.Path)
	_, hasBar := pageFilters[page]
	isRefused := v.code == http.StatusBadRequest && v.r.Method == http.MethodGet
	if !isRefused || !hasBar || v.Section == "" {
		return nil
	}
	v.omitsExperiments = false
	bar := v.FilterBar(page)
	bar.Active = nil // the page has not read them all, so it cannot tell which it ignores
	return bar
}

// Between shows the dates that a report covers. They are not the values of From and To, where they would override a typed time.
func (b *filterBar) Between(from, to string) *filterBar {
	b.Covers = from + " to " + to
	return b
}

// fields moves the first value of each parameter from Kept to its field.
func (b *filterBar) fields(v *visit, names string) (fields []filterField) {
	for name := range strings.FieldsSeq(names) {
		f, ok := filterFields[b.Page+"."+name]
		if !ok {
			f = filterFields[name]
		}
		f.Name = name
		f.Label = cmp.Or(f.Label, strings.ToUpper(name[:1])+strings.ReplaceAll(name[1:], "_", " "))
		if values := b.Kept[name]; len(values) > 0 {
			f.Value = values[0]
			b.Kept[name] = values[1:]
		}
		if f.Type == "date" {
			f.Value = v.Date(name)
		}
		if f.Choices != nil && !slices.ContainsFunc(f.Choices, func(c reference) bool { return c.ID == f.Value }) {
			f.Choices = append(slices.Clip(f.Choices), reference{ID: f.Value, Label: f.Value})
		}
		fields = append(fields, f)
	}
	return fields
}

// maxActiveFilters bounds the filters that are listed, because the link of each repeats all others.
const maxActiveFilters = 24

func (b *filterBar) addActive(v *visit) {
	for _, name := range slices.Sorted(maps.Keys(b.Kept)) {
		isOwnZone := name == "time_zone" && v.Zone() == zoneOf(v.r).String()
		if slices.Contains(viewParameters, name) || isOwnZone {
			continue
		}
		if name == "trace_id" && b.addSelectedTraces(v) {
			continue
		}
		for i, value := range b.Kept[name] {
			if len(b.Active) >= maxActiveFilters {
				v.noteCut("Only %d of the active filters are listed.", maxActiveFilters)
				return
			}
			rest := maps.Clone(b.Kept)
			rest[name] = slices.Concat(rest[name][:i], rest[name][i+1:])
			label := v.filterLabel(name, value)
			if t, err := time.Parse(time.RFC3339, value); err == nil && slices.Contains(timeParameters, name) {
				value = v.When(timestamppb.New(t)).Short
			}
			b.Active = append(b.Active, reference{ID: b.Page + "?" + rest.Encode(), Label: label, Detail: value})
		}
	}
}

// addSelectedTraces lists the trace ids as one filter. It returns false if the page ignores one of them.
func (b *filterBar) addSelectedTraces(v *visit) bool {
	const name = "trace_id"
	ids := slices.Compact(slices.Sorted(slices.Values(b.Kept[name])))
	if len(ids) == 0 || slices.ContainsFunc(ids, func(id string) bool { return v.filterLabel(name, id) != name }) {
		return false
	}
	rest := maps.Clone(b.Kept)
	rest.Del(name)
	b.Active = append(b.Active, reference{ID: b.Page + "?" + rest.Encode(), Detail: plural(len(ids), "selected trace")})
	return true
}

// filterLabel marks a parameter that the page has not read, such as a misspelled one or a second model, because it has no effect.
func (v *visit) filterLabel(name, value string) string {
	_, wasRead := v.readParams.Load(parameter{name, value})
	if wasRead || slices.Contains(neutralParameters, name) {
		return name
	}
	return "ignored: " + name
}

// maxKnownValues bounds the values that a field suggests.
const maxKnownValues = 100

// knownValuesPage lists the values of each filter. The filter bar loads it when it is first used, so no list waits for it.
func (c *console) knownValuesPage(v *visit) error {
	latest, err := c.traces.ListTraces(v.ctx, &pb.ListTracesRequest{Limit: maxKnownValues, WithoutContent: true})
	if err != nil {
		return err
	}
	v.readLocally()
	known := url.Values{}
	for _, t := range latest.Traces {
		known.Add("name", t.Name)
		known.Add("user", t.User)
		known.Add("session", t.SessionKey)
	}
	ofCalls := []string{"model", "requested_model", "agent", "tool", "template", "template_version", "finish_reason"}
	for _, name := range slices.Concat(ofCalls, labelDimensions) {
		order := groupOrder(v, name, name == "tool")
		usage, err := c.usage.Usage(v.ctx, &pb.UsageRequest{GroupBy: []string{name}, OrderBy: order, Limit: maxKnownValues})
		if err != nil {
			v.noteCut("The values of %s are missing: %s", name, problem(err))
		}
		for _, row := range usage.GetRows() {
			known.Add(name, row.Group[name])
		}
		for score := range usage.GetTotal().GetScores() {
			known.Add("lacks_score", score)
			known.Add("score", scoring.Quote(score))
		}
	}
	for name, values := range known {
		slices.Sort(values)
		known[name] = nonEmpty(slices.Compact(values))
	}
	return v.show("known_values", "Known values", known)
}
