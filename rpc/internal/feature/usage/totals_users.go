package usage

// This file reads the rows of a query that groups all sessions by user.

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// userRows is the state of readUsers.
type userRows struct {
	isReadingRollups bool
	// lacksSome is set if the rollups have sessions without userKey, whose user another key may name.
	lacksSome bool
}

// groupsAllUsers reports whether the user is the only property of sessions that a query needs, and no filter selects one.
func (q *Query) groupsAllUsers() bool {
	isBySession := q.selected.SessionID != "" || q.groupsBy("session")
	return !isBySession && len(q.selected.Metadata) == 0 && slices.Equal(q.metadataKeys, []string{subject.User})
}

// readUsers reads the rollups of userKey, and then the sessions that lack it. scans is false if there are none.
func (a *aggregation) readUsers(ctx context.Context) (scans bool, err error) {
	a.rollupKey = userKey
	a.users.isReadingRollups = true
	err = a.readRollups(ctx)
	a.users.isReadingRollups = false
	if err != nil || !a.users.lacksSome {
		return false, err
	}
	return true, a.readSessions(ctx)
}
