package changes

// This file names the new versions whose scores are too few for a verdict.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// A new version is undecided if it has scores in fewer than minRatedSessions, or if it is worse at doubtLevel. A
	// version with fewer sessions than that in total must also look worse.
	minRatedSessions = 10
	doubtLevel       = 0.1
)

// A newVersion is a release, prompt version or model, with its number of sessions in this period.
type newVersion struct {
	*Factor
	sessions int
}

// A doubt is a new version that a score shows to be neither fine nor worse.
type doubt struct {
	*Factor
	score, figures string
	p              float64
}

// newVersions returns the most used new versions. It counts all traces, because a version may have no score yet.
func (p *Periods) newVersions() (versions []newVersion) {
	if len(p.Scores) == 0 {
		return nil
	}
	m := p.ofTraces("traces", func(*Trace) (float64, bool) { return 1, true })
	for _, r := range m.rows {
		m.all.add(r, r.value)
	}
	m.sumGroups()
	ranked := m.rank(minAffected, func(f *Factor, g *periodSums) float64 {
		mayBeOld := m.isFirstPeriod() && f.Kind == "model"
		if !m.isNew(f, g) || mayBeOld {
			return 0
		}
		return g.current.N
	})
	for _, f := range ranked {
		used, _ := samples(m.rows, f.inUse, plain)
		versions = append(versions, newVersion{Factor: f.Factor, sessions: used.Clusters})
	}
	return versions
}

// doubts returns the versions that have too few scores, and the versions whose scores look worse although neither the
// traffic nor a named cause explains that.
func (m *measure) doubts(versions []newVersion) (all []doubt) {
	if m.score.Name == "" {
		return nil
	}
	for _, f := range versions {
		peers, sideOf := m.peers(f.Factor)
		isNeverRated := f.Family != nil && m.groups[f.Family.index] == periodSums{}
		if peers.N < minAffected || isNeverRated {
			continue
		}
		c := m.compareWithPeers(m.rows, sideOf)
		looksWorse := m.differs(c.group.Total, c.rest.Total)
		isInDoubt := looksWorse || f.sessions >= minRatedSessions
		if c.group.Clusters >= minRatedSessions {
			isInDoubt = looksWorse && c.p <= doubtLevel && !m.hasOtherCause(f.Factor, m.rows, sideOf)
		}
		if isInDoubt && !m.isIncumbent(f.Factor, sideOf) {
			all = append(all, m.describeDoubt(f.Factor, sideOf, c))
		}
	}
	return all
}

func (m *measure) describeDoubt(factor *Factor, sideOf func(*Trace) side, c contrast) doubt {
	d := doubt{Factor: factor, score: m.score.Name, figures: "has no score yet", p: c.p}
	if c.group.Clusters == 0 {
		return d
	}
	f := m.finding("canary", m.rows, sideOf)
	own := m.text(f.Current)
	if m.isRate() {
		own = "bad scores in " + own
	}
	d.figures = fmt.Sprintf("has %s, against %s without it (rated sessions: %d)", own, m.text(f.Baseline), c.group.Clusters)
	return d
}

// undecided returns one entry for each score, with the versions that no finding of that score names, the most doubtful first.
func undecided(doubts []doubt, findings []*pb.ChangeFinding) (entries []*pb.UntestedMeasure) {
	slices.SortStableFunc(doubts, func(a, b doubt) int { return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.p, b.p)) })
	type scoredVersion struct {
		score string
		Key
	}
	isNamed := map[scoredVersion]bool{}
	for _, f := range findings {
		for _, c := range f.Causes {
			isNamed[scoredVersion{f.Score, Key{Kind: c.Kind, Name: c.Name, Version: c.Version}}] = true
		}
	}
	for _, d := range doubts {
		if isNamed[scoredVersion{d.score, d.Key}] {
			continue
		}
		isNamed[scoredVersion{d.score, d.Key}] = true
		if len(entries) == 0 || entries[len(entries)-1].Score != d.score {
			detail := d.score + ": too few scores to decide whether a new version is worse."
			entries = append(entries, &pb.UntestedMeasure{Measure: "canary", Score: d.score, Detail: detail})
		}
		name := strings.TrimSpace(d.Kind + " " + d.Name + " " + d.Version)
		entries[len(entries)-1].Detail += fmt.Sprintf(" The %s %s.", name, d.figures)
	}
	for _, entry := range entries {
		entry.Detail += fmt.Sprintf(" A version needs this score in at least %d sessions, and in more if it looks worse. "+
			"Collect or add scores of this name, and compare again.", minRatedSessions)
	}
	return entries
}
