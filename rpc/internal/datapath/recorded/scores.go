package recorded

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// ScoreKey returns the lookup key of the scores that have a value in a field: id, name, response, call, trace or run.
func ScoreKey(field, value string) []byte { return stored.PlainKey("scores", field, value) }

// ScoreKeys returns the lookup keys of a score's fields.
func ScoreKeys(s *pb.StoredScore) (keys [][]byte) {
	for _, f := range [][2]string{
		{"id", s.Id}, {"name", s.Name}, {"response", s.ResponseId}, {"call", s.CallId}, {"trace", s.TraceId}, {"run", s.RunId},
	} {
		if f[1] != "" {
			keys = append(keys, ScoreKey(f[0], f[1]))
		}
	}
	return keys
}

// WaitingScoresKey returns the lookup key of the scores whose target has not arrived.
func WaitingScoresKey() []byte { return ScoreKey("waiting", "") }

// RestoreScoresKey returns the lookup key of the scores that were put for an archived session, or for any if the id is empty.
// They lack [WaitingScoresKey], because they may wait for years.
func RestoreScoresKey(sessionID string) []byte { return ScoreKey("restore", sessionID) }

// SessionScoresKey returns the lookup key of the scores that wait for a session key.
func SessionScoresKey(snap *txn.Snapshot, sessionKey string) []byte {
	return AwaitKey(keyed.New(keyed.SecretOf(snap.Digester())).SessionKeys(sessionKey)[0])
}

// AwaitKey maps the lookup key of a target to the key of the scores that await it, and back. This lets a score find a
// session whose key a plugin has masked.
func AwaitKey(key []byte) []byte {
	other := slices.Clone(key)
	for i := range other {
		other[i] ^= 0x5a
	}
	return other
}

// ScoreTTL is how long a score waits for a target that is neither stored nor archived.
const ScoreTTL = 24 * time.Hour

// ScoreExpiry returns when a score that waits for its target expires, and nil for any other.
func ScoreExpiry(n *pb.Node) *timestamppb.Timestamp {
	if s := n.GetRecording().GetScore(); n.SessionId == "" && s.GetRunId() == "" {
		return timestamppb.New(s.GetUpdatedAt().AsTime().Add(ScoreTTL))
	}
	return nil
}

// ScoreExpired reports whether a score has waited for too long.
func ScoreExpired(n *pb.Node, now time.Time) bool {
	expiry := ScoreExpiry(n)
	return expiry != nil && !expiry.AsTime().After(now)
}
