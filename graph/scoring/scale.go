// Package scoring interprets scores: it applies a definition, a request's overrides and the defaults, and combines raters.
// It does no I/O; recorded.ScoreScale reads the scale of a name.
package scoring

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The directions of a definition: which numbers are better.
const (
	Higher = "higher"
	Lower  = "lower"
)

// In a filter, as in tone=@bad, these select what the definition calls bad or good.
const (
	BadValue  = "@bad"
	GoodValue = "@good"
)

// Overrides are the fields of a request that take precedence over a definition.
type Overrides struct {
	LowerIsBetter bool
	GoodLabels    []string
	// If one of these is set, they alone decide what is bad.
	Below, Above *float64
	BadLabels    []string
}

func (o Overrides) decide() bool { return o.Below != nil || o.Above != nil || len(o.BadLabels) > 0 }

// A Scale defines the meaning of the scores with one name.
type Scale struct {
	Name       string
	definition *pb.ScoreDefinition
	overrides  Overrides
	goodLabels []string
	// labelsByValue is true if goodLabels follow from the labels' numbers.
	labelsByValue bool
	// lowest and highest are the extremes of the observed numbers.
	lowest, highest float64
}

// New returns the scale of a name. The definition may be nil.
func New(name string, definition *pb.ScoreDefinition, overrides Overrides) *Scale {
	s := &Scale{
		Name: name, definition: cmp.Or(definition, &pb.ScoreDefinition{}), overrides: overrides, lowest: math.Inf(1), highest: math.Inf(-1),
	}
	for _, l := range s.definition.Labels {
		if l.Good {
			s.goodLabels = append(s.goodLabels, l.Label)
		}
	}
	if len(overrides.GoodLabels) > 0 {
		s.goodLabels = overrides.GoodLabels
	}
	if len(s.goodLabels) == 0 {
		s.judgeLabelsByValue()
	}
	return s
}

func (s *Scale) judgeLabelsByValue() {
	valued := slices.DeleteFunc(slices.Clone(s.definition.Labels), func(l *pb.ScoreLabel) bool { return l.Value == nil })
	for _, l := range valued {
		s.Observe(*l.Value)
	}
	for _, l := range valued {
		if !s.IsBadNumber(*l.Value) {
			s.goodLabels = append(s.goodLabels, l.Label)
		}
	}
	s.labelsByValue = len(valued) > 0
}

// DataType returns the data type of a definition, stated or implied.
func DataType(d *pb.ScoreDefinition) string {
	if len(d.GetLabels()) > 0 {
		return cmp.Or(d.DataType, "categorical")
	}
	return cmp.Or(d.GetDataType(), "numeric")
}

// Label returns a label of a definition, or nil.
func Label(d *pb.ScoreDefinition, label string) *pb.ScoreLabel {
	for _, l := range d.GetLabels() {
		if l.Label == label {
			return l
		}
	}
	return nil
}

// InRange reports whether a definition allows a number.
func InRange(d *pb.ScoreDefinition, number float64) bool {
	return number >= *cmp.Or(d.Min, &number) && number <= *cmp.Or(d.Max, &number)
}

// Definition returns the definition, which is empty if the score has none.
func (s *Scale) Definition() *pb.ScoreDefinition { return s.definition }

// RangeWarning returns a sentence if the definition does not allow a number, or else "".
func (s *Scale) RangeWarning(number float64) string {
	exceedsBoolean := s.definition.DataType == "boolean" && (number < 0 || number > 1)
	isAllowed := InRange(s.definition, number) && !exceedsBoolean
	if isAllowed || math.IsNaN(number) {
		return ""
	}
	return fmt.Sprintf("%q has the value %g, which is outside its defined range and distorts its mean", s.Name, number)
}

// Observe notes a number that occurs. Observe all before judging any: they supply the range if the definition has none.
func (s *Scale) Observe(number float64) {
	if !math.IsNaN(number) {
		s.lowest = min(s.lowest, number)
		s.highest = max(s.highest, number)
	}
}

// LowerIsBetter reports the direction. It is false unless stated.
func (s *Scale) LowerIsBetter() bool {
	if s.overrides.Below != nil || s.overrides.Above != nil {
		return s.overrides.Below == nil
	}
	return s.overrides.LowerIsBetter || s.definition.Direction == Lower
}

// HasDirection reports whether the definition or the request states the direction.
func (s *Scale) HasDirection() bool {
	return s.definition.Direction != "" || s.overrides.LowerIsBetter || s.overrides.decide()
}

// JudgesNumbers reports whether the definition says which numbers are bad, whatever others occur.
func (s *Scale) JudgesNumbers() bool {
	d := s.definition
	hasRange := d.Min != nil && d.Max != nil || d.DataType == "boolean"
	return s.HasDirection() && (hasRange || d.Threshold != nil)
}

// Range returns the defined range. A missing end is the observed one, or 0 or 1 if all numbers lie between those.
func (s *Scale) Range() (lowest, highest float64) {
	lowest = *cmp.Or(s.definition.Min, &s.lowest)
	highest = *cmp.Or(s.definition.Max, &s.highest)
	if lowest >= 0 && highest <= 1 {
		return s.definition.GetMin(), *cmp.Or(s.definition.Max, new(1.0))
	}
	return lowest, highest
}

// Threshold returns the number on whose worse side a score is bad. By default it is the middle of the range.
func (s *Scale) Threshold() float64 {
	if stated := cmp.Or(s.overrides.Below, s.overrides.Above, s.definition.Threshold); stated != nil {
		return *stated
	}
	lowest, highest := s.Range()
	return rounded((lowest + highest) / 2)
}

// JudgesLabels reports whether it is known which labels are bad.
func (s *Scale) JudgesLabels() bool {
	if s.overrides.decide() {
		return len(s.overrides.BadLabels) > 0
	}
	return len(s.goodLabels) > 0
}

// IsBadLabel reports whether a label is bad. If some labels are good, all others are bad.
func (s *Scale) IsBadLabel(label string) bool {
	if label == "" || !s.JudgesLabels() {
		return false
	}
	if s.overrides.decide() {
		return slices.Contains(s.overrides.BadLabels, label)
	}
	return !slices.Contains(s.goodLabels, label)
}

// IsBadNumber reports whether a number is on the worse side of the threshold.
func (s *Scale) IsBadNumber(number float64) bool {
	switch {
	case s.overrides.decide():
		return number < *cmp.Or(s.overrides.Below, &number) || number > *cmp.Or(s.overrides.Above, &number)
	case s.LowerIsBetter():
		return number > s.Threshold()
	}
	return number < s.Threshold()
}

// Judge reports whether an answer is bad: by its mean, or by any of its labels. known is false if neither has a meaning.
func (s *Scale) Judge(all Ratings) (bad, known bool) {
	for _, r := range all {
		if r.Label != "" && s.JudgesLabels() {
			known = true
			bad = bad || s.IsBadLabel(r.Label)
		}
	}
	mean := all.Mean()
	labelsDecide := known && !s.HasDirection()
	if labelsDecide || math.IsNaN(mean) {
		return bad, known
	}
	return bad || s.IsBadNumber(mean), true
}

// BadShare returns the share of an answer's raters who found it bad. Unlike the verdict of Judge, its expected value does not
// depend on the number of raters, so a test between periods uses it.
func (s *Scale) BadShare(all Ratings) float64 { return Judge(s.Judge).BadShare(all) }

// A Judge decides as [Scale.Judge] does, by any rule.
type Judge func(Ratings) (bad, known bool)

// BadShare is [Scale.BadShare] for that rule.
func (judge Judge) BadShare(all Ratings) float64 {
	var bad, judged float64
	for i := range all {
		isBad, known := judge(all[i : i+1])
		if known {
			judged++
		}
		if isBad {
			bad++
		}
	}
	return bad / max(judged, 1)
}

// Condition returns the score filter that selects the bad answers. Of several overrides it has one.
func (s *Scale) Condition() string {
	name := Quote(s.Name)
	switch {
	case len(s.overrides.BadLabels) > 0:
		return name + "=" + s.overrides.BadLabels[0]
	case s.JudgesLabels():
		return name + "=" + BadValue
	case s.LowerIsBetter():
		return fmt.Sprint(name, ">", s.Threshold())
	}
	return fmt.Sprint(name, "<", s.Threshold())
}

// Assumption returns the sentence that a verdict must show, or "" if the direction or the good labels are stated.
func (s *Scale) Assumption() string {
	if s.HasDirection() || s.JudgesLabels() && !s.labelsByValue {
		return ""
	}
	return fmt.Sprintf("assuming that higher is better for the score %q; set its direction with `memory-graph score define`", s.Name)
}

// Quote returns a name as a score filter takes it.
func Quote(name string) string {
	if strings.ContainsAny(name, `<>=!"`) || strings.TrimSpace(name) != name {
		return `"` + name + `"`
	}
	return name
}
