// Package timeline renders a test run as an HTML page for debugging.
//
// The page shows the injected faults, the results of calls at each node over time, and the operations that prove each
// anomaly. It is self-contained, has no scripts, and escapes all client data. The package displays the checkers'
// results and checks nothing itself.
package timeline

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

//go:embed page.html
var page string

// Run is the test run to draw.
type Run struct {
	Title    string
	Facts    []Fact
	Ops      []history.Op
	Verdicts []check.Verdict
}

// Fact is a line above the drawing.
type Fact struct{ Name, Value string }

// Dimensions of the drawing, in SVG units.
const (
	width, left   = 1200.0, 90.0
	inner         = width - left
	top           = 20.0
	lane, laneGap = 44.0, 6.0
	faultLane     = 18.0
	// slots is the number of time buckets.
	slots = 240
)

// maxShown is the number of bytes shown of a value. Some values hold a whole graph.
const maxShown = 600

type (
	drawing struct {
		Run
		Width, Height, Left, Inner float64
		Ticks, Marks               []mark
		Lanes                      []laneBox
		Bars                       []bar
		Anomalies                  []anomaly
	}
	mark struct {
		X    float64
		Text string
	}
	laneBox struct {
		Name           string
		Y, High, TextY float64
	}
	bar struct {
		Class            string
		X, Y, Wide, High float64
		Says             string
	}
	anomaly struct {
		Checker string
		check.Anomaly
		Proof []line
	}
	line struct {
		history.Op
		Time, Client, Value string
	}
)

// Write renders the page.
func Write(out io.Writer, run Run) error {
	made, err := template.New("timeline").Parse(page)
	if err != nil {
		return fmt.Errorf("timeline: %w", err)
	}
	if err := made.Execute(out, draw(run)); err != nil {
		return fmt.Errorf("timeline: %w", err)
	}
	return nil
}

func draw(run Run) *drawing {
	d := &drawing{Run: run, Width: width, Left: left, Inner: inner, Height: top}
	length := time.Second
	if len(run.Ops) > 0 {
		length = max(length, run.Ops[len(run.Ops)-1].Time)
	}
	at := func(t time.Duration) float64 { return left + inner*float64(t)/float64(length) }
	d.ticks(length, at)
	d.faults(length, at)
	d.calls(length, at)
	for _, v := range run.Verdicts {
		for _, a := range v.Anomalies {
			d.anomaly(v.Checker, a, at)
		}
	}
	return d
}

func (d *drawing) ticks(length time.Duration, at func(time.Duration) float64) {
	step := time.Second
	for _, next := range []time.Duration{5 * time.Second, 10 * time.Second, time.Minute, 10 * time.Minute, time.Hour} {
		if length/step > 15 {
			step = next
		}
	}
	for t := time.Duration(0); t <= length; t += step {
		d.Ticks = append(d.Ticks, mark{at(t), t.String()})
	}
}

// addLane adds a lane at the bottom, and returns its position.
func (d *drawing) addLane(name string, high float64) (y float64) {
	y = d.Height
	d.Lanes = append(d.Lanes, laneBox{Name: name, Y: y, High: high, TextY: y + high/2 + 4})
	d.Height += high + laneGap
	return y
}

// faults draws one lane per fault name. A bar runs from injection to healing, and is darker where the fault was
// confirmed to be active.
func (d *drawing) faults(length time.Duration, at func(time.Duration) float64) {
	lanes := map[string]float64{}
	type state struct {
		since time.Duration
		class string
	}
	now := map[string]state{}
	end := func(name, detail string, until time.Duration) {
		s, on := now[name]
		if !on {
			return
		}
		delete(now, name)
		label := fmt.Sprintf("%s %s: %v to %v", name, detail, s.since.Round(time.Millisecond), until.Round(time.Millisecond))
		wide := max(at(until)-at(s.since), 0.5)
		d.Bars = append(d.Bars, bar{s.class, at(s.since), lanes[name], wide, faultLane, label})
	}
	for _, o := range d.Ops {
		var f check.NemesisFault
		if o.Process != history.Nemesis || o.Decode(&f) != nil {
			continue
		}
		if _, there := lanes[f.Fault]; !there {
			lanes[f.Fault] = d.addLane(f.Fault, faultLane)
		}
		end(f.Fault, f.Detail, o.Time)
		switch {
		case o.Type == history.Invoke:
			now[f.Fault] = state{o.Time, "start"}
		case o.Type == history.OK && o.F == check.NemesisInject:
			now[f.Fault] = state{o.Time, "fault"}
		}
	}
	for _, l := range d.Lanes {
		end(l.Name, "to the end", length)
	}
}

// calls draws the number of completed calls per node, time bucket and outcome.
func (d *drawing) calls(length time.Duration, at func(time.Duration) float64) {
	kinds := []history.Type{history.OK, history.Fail, history.Info}
	type tally [slots][3]int
	var nodes []string
	counts := map[string]*tally{}
	most := 1
	for _, o := range d.Ops {
		if o.Process == history.Nemesis || o.Type == history.Invoke {
			continue
		}
		t := counts[o.Node]
		if t == nil {
			t = &tally{}
			counts[o.Node] = t
			nodes = append(nodes, o.Node)
		}
		slot := &t[min(int(int64(slots)*int64(o.Time)/int64(length)), slots-1)]
		for i, kind := range kinds {
			if o.Type == kind {
				slot[i]++
			}
		}
		most = max(most, slot[0]+slot[1]+slot[2])
	}
	slices.Sort(nodes)
	slotTime := length / slots
	for _, node := range nodes {
		y := d.addLane(node, lane)
		for i, slot := range counts[node] {
			base := y + lane
			from := slotTime * time.Duration(i)
			for k, n := range slot {
				if n == 0 {
					continue
				}
				high := max(lane*float64(n)/float64(most), 1)
				base -= high
				says := fmt.Sprintf("%s from %v: %d answered, %d refused, %d unknown", node, from.Round(time.Millisecond), slot[0], slot[1], slot[2])
				d.Bars = append(d.Bars, bar{string(kinds[k]), at(from), base, inner / slots, high, says})
			}
		}
	}
}

func (d *drawing) anomaly(checker string, a check.Anomaly, at func(time.Duration) float64) {
	shown := anomaly{Checker: checker, Anomaly: a}
	for _, index := range a.Proof {
		o := d.Ops[index]
		l := line{Op: o, Time: o.Time.Round(time.Microsecond).String(), Client: fmt.Sprint(int(o.Process)), Value: string(o.Value)}
		if o.Process == history.Nemesis {
			l.Client = "nemesis"
		}
		if len(l.Value) > maxShown {
			l.Value = strings.ToValidUTF8(l.Value[:maxShown], "") + "…"
		}
		shown.Proof = append(shown.Proof, l)
		d.Marks = append(d.Marks, mark{at(o.Time), fmt.Sprintf("%s, %s: line %d", checker, a.Rule, index)})
	}
	d.Anomalies = append(d.Anomalies, shown)
}
