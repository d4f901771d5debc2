package changes

// This file names the versions that began with a fault of all traces or of a tool. A version with most of the traces has no
// test of its own.

import (
	"cmp"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A version is new if at most maxEarlierShare of the earlier traces had it.
const maxEarlierShare = 0.1

// newVersions returns the prompt versions and releases that most of a fault's first traces have, and few had before. It
// leaves out one that already had most traces of the day before. Later releases do not change the result.
func (f *fault) newVersions() (versions []*pb.RiseCause) {
	if f.factor != nil && !f.factor.isTool() {
		return nil
	}
	rows, first := f.timeline(), f.countBefore(f.since)
	end := min(f.countBefore(f.until), max(f.counts[f.to], first+minTraces))
	earlier := versionShares(rows[:first])
	dayBefore := versionShares(rows[f.countBefore(f.since-int64(24*time.Hour)):first])
	for version, share := range versionShares(rows[first:end]) {
		if share > 0.5 && earlier[version] <= maxEarlierShare && dayBefore[version] <= 0.5 {
			versions = append(versions, &pb.RiseCause{Kind: version.Kind, Name: version.Name, Version: version.Version})
		}
	}
	slices.SortFunc(versions, func(a, b *pb.RiseCause) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Version, b.Version))
	})
	return versions[:min(len(versions), maxCauses)]
}

// versionShares returns the share of some rows that each prompt version and release has.
func versionShares(rows []row) map[*Factor]float64 {
	shares := map[*Factor]float64{}
	for _, r := range rows {
		for _, f := range r.Factors {
			if f.isVersion() && f.members == nil {
				shares[f]++
			}
		}
	}
	for f := range shares {
		shares[f] /= float64(len(rows))
	}
	return shares
}

func (f *Factor) isVersion() bool { return isOneOf(f.Kind, "prompt", "release") }
