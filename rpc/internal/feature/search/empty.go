package search

// This file explains an empty answer whose cause the user may not see.

import (
	"fmt"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// maxNamedExclusions bounds the exclusions that a warning names.
const maxNamedExclusions = 8

func isEmpty(reply *pb.SearchResponse) bool { return len(reply.Hits)+len(reply.Sessions) == 0 }

// explainEmpty returns the warnings for a search that has run and found nothing.
func (s *searcher) explainEmpty(rows *derived.Reader) (warnings []string, err error) {
	excluded, err := s.emptiedByExclusions(rows)
	if err != nil {
		return nil, err
	}
	if excluded {
		warnings = append(warnings, fmt.Sprintf("nothing is left after the exclusion of %s: a word after - is excluded. "+
			"To search for the text as it is, put it in double quotes", s.query.exclusionNames()))
	}
	if s.filter != nil && s.options.warnOfArchives {
		archived, err := s.selectsArchived(rows)
		if err != nil {
			return nil, err
		}
		if archived {
			warnings = append(warnings, selection.ArchivedWarning)
		}
	}
	if s.filter == nil || !s.types[sessionType] {
		return warnings, nil
	}
	// A search that groups by session mostly looks for turns, not titles, so it warns of masked titles only if the
	// query has an at sign or a digit.
	if len(s.request.Types) == 0 && len(mask.Hints(s.request.Q)) == 1 {
		return warnings, nil
	}
	for _, key := range []string{stored.SessionKeyMetadata, "title"} {
		masked, err := s.postingsOf(label("masked", key))
		if err != nil {
			return nil, err
		}
		if masked.docs > 0 {
			warnings = append(warnings, fmt.Sprintf("some sessions have a masked %[1]s, whose original words are not searched: "+
				"select them with --metadata %[1]s=VALUE (session_metadata[%[1]s])", key))
		}
	}
	return warnings, nil
}

// emptiedByExclusions reports whether the query has only exclusions, or would have a hit by its words if the exclusions
// were removed.
func (s *searcher) emptiedByExclusions(rows *derived.Reader) (bool, error) {
	q := *s.query
	if len(q.excluded) == 0 || len(q.words) == 0 {
		return len(q.excluded) > 0, nil
	}
	q.excluded = nil
	options := Options{Memories: s.options.Memories, Now: s.options.Now, Accept: s.options.Accept, Bounded: true, index: s.options.index}
	reply, _, err := (&searcher{ctx: s.ctx, request: s.request, options: options, analyzer: s.analyzer, query: &q}).run(rows)
	return err == nil && !isEmpty(reply), err
}

func (q *query) exclusionNames() string {
	var names []string
	for _, p := range q.excluded {
		name := fmt.Sprintf("%.40q", "-"+q.text[p[0].start:p[len(p)-1].end])
		if len(names) == maxNamedExclusions {
			return strings.Join(names, ", ") + " and more"
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}
