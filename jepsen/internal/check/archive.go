package check

import (
	"errors"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations on sessions that are archived to the vault and restored.
const (
	// ArchiveAdd adds the ArchiveRecord that is its value.
	ArchiveAdd = "archive-add"
	// ArchiveLast is an ArchiveAdd after the workload has stopped. It does not count for availability.
	ArchiveLast = "archive-last"
	// ArchiveAway archives the session whose id is its value, and evicts it from the graph. ArchiveBack restores it.
	ArchiveAway = "archive-away"
	ArchiveBack = "archive-back"
	// ArchiveErase starts the erasure of the session whose id is its value.
	ArchiveErase = "archive-erase"
	// ArchiveRead returns an ArchiveAnswer.
	ArchiveRead = "archive-read"
	// ArchiveSearch searches the disks while no erasure is in progress, and returns ArchiveTraces.
	ArchiveSearch = "archive-search"
)

// ArchiveRecord is a record of a session.
type ArchiveRecord struct {
	ID      string `json:"id"`
	Session string `json:"session"`
	Text    string `json:"text"`
}

// ArchiveAnswer has the records of a session in the graph: none while it is archived.
type ArchiveAnswer struct {
	Session string          `json:"session"`
	Records []ArchiveRecord `json:"records"`
	// Final marks a read after a restore was requested for every session.
	Final bool `json:"final,omitempty"`
}

// ArchiveTraces is the result of searching the disks of all nodes and of the vault for data of sessions.
type ArchiveTraces struct {
	// Erased are the sessions whose erasure has completed.
	Erased []string `json:"erased"`
	// There is a control: a session that a working search finds on each of the Disks. It is empty if no disk was searched.
	There string   `json:"there,omitempty"`
	Disks []string `json:"disks,omitempty"`
	// Files are the files that contain data of a session, by session. Each path begins with the name of its disk.
	Files map[string][]string `json:"files,omitempty"`
}

// Archive checks that sessions are restored from the vault unchanged, and that erased sessions leave no data.
func Archive(ops []history.Op) Verdict { return archives().check(ops) }

func archives() checker[*archiveState] {
	return checker[*archiveState]{
		name:    "archive",
		opNames: []string{ArchiveAdd, ArchiveLast, ArchiveAway, ArchiveBack, ArchiveErase, ArchiveRead, ArchiveSearch},
		read:    readArchives,
		rules: []rule[*archiveState]{
			{"lost", (*archiveState).lost},
			{"stayed", (*archiveState).stayed},
			{"changed", (*archiveState).changed},
			{"twice", (*archiveState).twice},
			{"aborted", (*archiveState).aborted},
			{"resurrected", (*archiveState).resurrected},
			{"remains", (*archiveState).remains},
		},
	}
}

type archiveState struct {
	adds map[string]archiveAdd
	// added has the keys of adds, sorted.
	added []string
	// erasures has the first erasure request of each session.
	erasures map[string]history.Call
	// archivals and restores have the requests to archive and to restore each session.
	archivals, restores map[string][]history.Call
	reads               []read[ArchiveAnswer]
	searches            []read[ArchiveTraces]
}

type archiveAdd struct {
	history.Call
	record ArchiveRecord
}

var (
	errNoneArchived  = errors.New("no session was archived")
	errMissedControl = errors.New("the disk search did not find its control session")
)

func readArchives(ops []history.Op) (*archiveState, map[string]int, error) {
	s := &archiveState{adds: map[string]archiveAdd{}, erasures: map[string]history.Call{}, archivals: map[string][]history.Call{}, restores: map[string][]history.Call{}}
	calls := named(ops, archives().opNames...)
	counts := map[string]int{}
	for _, c := range calls {
		if c.Type() == history.OK {
			counts[c.Invoke.F]++
		}
		switch c.Invoke.F {
		case ArchiveAdd, ArchiveLast:
			add := archiveAdd{Call: c}
			if err := c.Invoke.Decode(&add.record); err != nil {
				return nil, counts, err
			}
			s.adds[add.record.ID] = add
		case ArchiveErase, ArchiveAway, ArchiveBack:
			if err := s.addRequest(c); err != nil {
				return nil, counts, err
			}
		}
	}
	s.added = sorted(s.adds)
	var err, other error
	s.reads, err = reads[ArchiveAnswer](calls, ArchiveRead)
	s.searches, other = reads[ArchiveTraces](calls, ArchiveSearch)
	switch {
	case errors.Join(err, other) != nil:
		return nil, counts, errors.Join(err, other)
	case len(s.reads) == 0:
		return nil, counts, errNoData
	case counts[ArchiveAway] == 0:
		return nil, counts, errNoneArchived
	case slices.ContainsFunc(s.searches, func(r read[ArchiveTraces]) bool { return r.answer.missedControl() }):
		return nil, counts, errMissedControl
	}
	return s, counts, nil
}

// addRequest records a request to archive, restore or erase a session.
func (s *archiveState) addRequest(c history.Call) error {
	var session string
	if err := c.Invoke.Decode(&session); err != nil {
		return err
	}
	switch c.Invoke.F {
	case ArchiveAway:
		s.archivals[session] = append(s.archivals[session], c)
	case ArchiveBack:
		s.restores[session] = append(s.restores[session], c)
	case ArchiveErase:
		if _, seen := s.erasures[session]; !seen {
			s.erasures[session] = c
		}
	}
	return nil
}

// missedControl reports whether the search has a control session, and either names no disk or missed it on one.
func (t ArchiveTraces) missedControl() bool {
	seen := func(disk string) bool {
		return slices.ContainsFunc(t.Files[t.There], func(file string) bool { return strings.HasPrefix(file, disk+"/") })
	}
	return t.There != "" && (len(t.Disks) == 0 || !all(t.Disks, seen))
}

func all[E any](list []E, holds func(E) bool) bool {
	return !slices.ContainsFunc(list, func(e E) bool { return !holds(e) })
}

// mayBeArchived reports whether a session may have been archived during a read: an archival began before the read ended, and
// no successful restore lies entirely between the two.
func (s *archiveState) mayBeArchived(session string, r history.Call) bool {
	return slices.ContainsFunc(s.archivals[session], func(archival history.Call) bool {
		return archival.Begin() < r.End() && !slices.ContainsFunc(s.restores[session], func(restore history.Call) bool {
			return restore.Type() == history.OK && archival.Before(restore) && restore.Before(r)
		})
	})
}

// lost: a read has every record that was acknowledged before it began. The exceptions are a session whose erasure began
// before the read ended, and an empty read, other than a final one, of a session that may be archived.
func (s *archiveState) lost(f *findings) {
	for _, r := range s.reads {
		erasure, erased := s.erasures[r.answer.Session]
		mayBeErased := erased && erasure.Begin() < r.End()
		mayBeEmpty := len(r.answer.Records) == 0 && !r.answer.Final && s.mayBeArchived(r.answer.Session, r.Call)
		if mayBeErased || mayBeEmpty {
			continue
		}
		for _, id := range s.added {
			add := s.adds[id]
			found := slices.ContainsFunc(r.answer.Records, func(rec ArchiveRecord) bool { return rec.ID == id })
			wasAcknowledged := add.Type() == history.OK && add.Before(r.Call)
			if add.record.Session == r.answer.Session && wasAcknowledged && !found {
				f.add("lost", proof(add.Call, r.Call), "%s of session %s was acknowledged but is missing at %s",
					id, r.answer.Session, r.Return.Node)
			}
		}
	}
}

// stayed: after an acknowledged archival, reads have no record that was added before it, unless a restore may have followed
// it.
func (s *archiveState) stayed(f *findings) {
	for _, r := range s.reads {
		for _, archival := range s.archivals[r.answer.Session] {
			if archival.Type() != history.OK || !archival.Before(r.Call) || slices.ContainsFunc(s.restores[r.answer.Session], func(restore history.Call) bool {
				return restore.Begin() < r.End() && !restore.Before(archival)
			}) {
				continue
			}
			for _, rec := range r.answer.Records {
				if add, known := s.adds[rec.ID]; known && add.Before(archival) {
					f.add("stayed", proof(add.Call, archival, r.Call),
						"%s is visible at %s, although session %s was archived",
						rec.ID, r.Return.Node, r.answer.Session)
				}
			}
		}
	}
}

// changed: every record that is read was added, with the same content.
func (s *archiveState) changed(f *findings) {
	for _, r := range s.reads {
		for _, rec := range r.answer.Records {
			if add, known := s.adds[rec.ID]; !known {
				f.add("changed", r.Proof(), "%+v was never added", rec)
			} else if add.record != rec {
				f.add("changed", proof(add.Call, r.Call), "%+v was added as %+v", rec, add.record)
			}
		}
	}
}

func (s *archiveState) twice(f *findings) {
	for _, r := range s.reads {
		seen := map[string]bool{}
		for _, rec := range r.answer.Records {
			if seen[rec.ID] {
				f.add("twice", r.Proof(), "%s appears twice", rec.ID)
			}
			seen[rec.ID] = true
		}
	}
}

// aborted: a record whose add failed, for example because its session was archived, is never read.
func (s *archiveState) aborted(f *findings) {
	for _, r := range s.reads {
		for _, rec := range r.answer.Records {
			if add, known := s.adds[rec.ID]; known && add.Type() == history.Fail {
				f.add("aborted", proof(add.Call, r.Call), "%s is visible, but its add failed", rec.ID)
			}
		}
	}
}

// resurrected: a read has no record of a session that an earlier search lists as erased.
func (s *archiveState) resurrected(f *findings) {
	for _, search := range s.searches {
		for _, r := range s.reads {
			if search.Before(r.Call) && len(r.answer.Records) > 0 && slices.Contains(search.answer.Erased, r.answer.Session) {
				f.add("resurrected", proof(search.Call, r.Call), "session %s was erased but is visible at %s",
					r.answer.Session, r.Return.Node)
			}
		}
	}
}

// remains: after an erasure has completed, no node's disk has text of the session, and the vault does not name it.
func (s *archiveState) remains(f *findings) {
	for _, search := range s.searches {
		for _, session := range search.answer.Erased {
			if files := search.answer.Files[session]; len(files) > 0 {
				f.add("remains", append(search.Proof(), s.erasures[session].Proof()...),
					"session %s was erased, but its data remains in %q",
					session, files)
			}
		}
	}
}
