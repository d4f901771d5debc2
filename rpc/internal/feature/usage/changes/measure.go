package changes

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/stats"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The names of the measures.
const (
	failures  = "failures"
	abandoned = "abandoned"
	latency   = "latency"
	cost      = "cost"
	tokens    = "tokens"
	lowScores = "low_scores"
	meanScore = "mean_score"
)

// Except for scores, sources are read for about maxSourceReads of a period's bad traces, and as many others; or for all
// traces if they are few.
const (
	maxSourceReads = 300
	maxUnsampled   = 2000
)

// A row is a trace in one measure. The tests use value, which is higher if the trace is worse. The figures of a finding
// are sums of shown.
type row struct {
	*Trace
	value, shown, weight float64
}

// periodSums are the values of some traces in each period.
type periodSums struct{ previous, current stats.Cluster }

func (p *periodSums) add(r row, value float64) {
	if r.IsCurrent {
		p.current.Add(value, r.weight)
	} else {
		p.previous.Add(value, r.weight)
	}
}

func (p *periodSums) minus(part *periodSums) *periodSums {
	return &periodSums{previous: p.previous.Minus(part.previous), current: p.current.Minus(part.current)}
}

// A measure is one figure of the traces. Its rows are sorted by session.
type measure struct {
	periods *Periods
	name    string
	score   *Score
	// sample has the rows whose sources were read.
	rows, sample []row
	// byStart has the rows in order of time, once a test has needed that.
	byStart []row
	// total compares the periods. groups has the sums of each factor, by its index.
	total  contrast
	all    periodSums
	groups []periodSums
	// named has the causes that the measure's findings have named so far.
	named []candidate
}

func (m *measure) isOutcome() bool { return m.name == failures || m.name == abandoned }

func (m *measure) isRate() bool { return m.isOutcome() || m.name == lowScores }

func (m *measure) isAmount() bool { return isOneOf(m.name, latency, cost, tokens) }

// findings runs all tests of the measure. part is the measure's share of each significance level.
func (m *measure) findings(part float64) (findings []*pb.ChangeFinding, err error) {
	m.total = m.compare(m.rows, byPeriod)
	m.all = periodSums{previous: m.total.rest.Total, current: m.total.group.Total}
	hasBaseline := min(m.all.previous.N, m.all.current.N) >= minTraces
	meanRose := hasBaseline && m.total.isWorse(part*riseLevel)
	billRose := hasBaseline && m.billRose(part*riseLevel)
	if meanRose || billRose || !m.isAmount() {
		if err := m.sampleSources(); err != nil {
			return nil, err
		}
	}
	m.sumGroups()
	if meanRose {
		findings, m.named = m.rise()
	} else if billRose {
		findings = m.higherBill()
	}
	findings = append(findings, m.canaries(part*canaryLevel)...)
	findings = append(findings, m.regressions(part*regressionLevel)...)
	findings = append(findings, m.sourcesBelowPeers(part*sourceLevel)...)
	runaways, err := m.runaways()
	return append(findings, runaways...), err
}

func (m *measure) isSampled() bool { return m.sample != nil && len(m.sample) < len(m.rows) }

// sampleSources reads the sources of the rows. Only the sources of scored answers are indexed, so measures other than
// scores read a weighted sample.
func (m *measure) sampleSources() error {
	if m.periods.Sources == nil || m.score.OfSessions || m.all.current.Sum == 0 {
		return nil
	}
	m.sample = m.rows
	if len(m.rows) > maxUnsampled && !isOneOf(m.name, lowScores, meanScore) {
		pooled := m.all.previous.Plus(m.all.current)
		m.sample = sampleOf(m.rows, pooled.Mean())
	}
	return m.periods.readSources(m.sample)
}

// readSources adds their sources to the factors of some traces.
func (p *Periods) readSources(rows []row) error {
	for _, r := range rows {
		if r.hasSources {
			continue
		}
		sources, err := p.Sources(r.Trace)
		if err != nil {
			return err
		}
		r.hasSources = true
		for _, source := range sources {
			r.Add(p.Factor(Key{Kind: "source", Name: source}))
		}
	}
	return nil
}

// sampleOf picks rows by their digests, separately for each period and each side of the mean, and weights them to stand
// for all rows.
func sampleOf(rows []row, mean float64) (sample []row) {
	stratumOf := func(r row) int { return int(2*indicator(r.IsCurrent) + indicator(r.value > mean)) }
	var sizes, picked [4]float64
	for _, r := range rows {
		sizes[stratumOf(r)]++
	}
	for _, r := range rows {
		if at := stratumOf(r); r.isAmong(maxSourceReads, sizes[at]) {
			sample = append(sample, r)
			picked[at]++
		}
	}
	for i, r := range sample {
		sample[i].weight = sizes[stratumOf(r)] / picked[stratumOf(r)]
	}
	return sample
}

// isAmong reports whether a trace is in a random sample. The sample is drawn from `all` traces, and has about `some`.
func (t *Trace) isAmong(some, all float64) bool {
	return float64(binary.BigEndian.Uint32(t.Digest[:]))*all < some*(1<<32)
}

// rowsFor returns the rows of which it is known whether they have the factors.
func (m *measure) rowsFor(factors ...*Factor) []row {
	if slices.ContainsFunc(factors, func(f *Factor) bool { return f.Kind == "source" }) {
		return m.sample
	}
	return m.rows
}

func (m *measure) sumGroups() {
	m.groups = make([]periodSums, len(m.periods.factors))
	sum := func(rows []row, ofSources bool) {
		for _, r := range rows {
			for _, f := range r.Factors {
				if (f.Kind == "source") == ofSources {
					m.groups[f.index].add(r, r.value)
				}
			}
		}
	}
	sum(m.rows, false)
	sum(m.sample, true)
}

// A candidate is a factor with its share of a rise, or with another number that ranks it.
type candidate struct {
	*Factor
	share float64
}

// rank returns the factors with the highest shares of at least a minimum. Of equal ones, the rarer comes first.
func (m *measure) rank(minimum float64, shareOf func(*Factor, *periodSums) float64) (ranked []candidate) {
	for i := range m.groups {
		f := m.periods.factors[i]
		if f.Kind == "model" && f.Requested != m.isOutcome() {
			continue
		}
		if share := shareOf(f, &m.groups[i]); share >= minimum {
			ranked = append(ranked, candidate{Factor: f, share: roundTo(share, 1e3)})
		}
	}
	slices.SortFunc(ranked, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.share, a.share), cmp.Compare(m.groups[a.index].current.N, m.groups[b.index].current.N),
			cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Version, b.Version))
	})
	return ranked[:min(len(ranked), maxCandidates)]
}
