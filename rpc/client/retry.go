package client

import (
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The bounds of the exponential backoff, with jitter, between the attempts of a call.
const (
	firstPause = 20 * time.Millisecond
	lastPause  = time.Second
	// spentPause exceeds the margin by which a node answers before the deadline, so that the same node is not tried again.
	spentPause = 400 * time.Millisecond
)

// backoff returns the delay after the given number of attempts.
func backoff(attempts int) time.Duration {
	most := lastPause
	if shift := attempts - 1; shift < 6 {
		most = min(firstPause<<shift, lastPause)
	}
	return rand.N(most)
}

// A verdict is what an answer means for the call.
type verdict struct {
	// again: another attempt is safe and makes sense.
	again bool
	// after is the retry delay for the same node, or 0 if it gave none.
	after time.Duration
	// node is the health that the response implies.
	node health
	// lost: the change may have taken effect.
	lost bool
}

// health is a node's state, as inferred from a response.
type health int

const (
	// well: it works, even if it returned an error.
	well health = iota
	// failing: it cannot serve anything now.
	failing
	// busy: it cannot take calls of this kind now.
	busy
)

// classify classifies a response. sent means that the request may have reached the node, and keyed that it had an idempotency
// key.
func classify(k kind, keyed, sent bool, err error) verdict {
	s := status.Convert(err)
	info := infoOf(s)
	notProposed, reported := info.GetMetadata()["not_proposed"]
	hadNoEffect := !sent || reported && notProposed == "true"
	after, wait := retryAfter(s)
	v := verdict{after: after}
	idempotent := k.isReadOnly() || k == writes && keyed
	repeatable := hadNoEffect || idempotent
	switch s.Code() {
	case codes.Unavailable:
		v.again = repeatable
		v.node = failing
	case codes.ResourceExhausted:
		// The request had no effect, unless the server reports an unknown outcome. An error without a reason comes from gRPC, for
		// an oversized message, which may be the reply.
		fromServer := wait || info != nil
		hadNoEffect = hadNoEffect || !reported && fromServer
		v.again = wait && (repeatable || hadNoEffect)
		if wait {
			v.node = busy
		}
	case codes.DeadlineExceeded: // a little before the caller's time is up
		v.again = reported && hadNoEffect
		v.after = spentPause
	default:
		v.again = reported && hadNoEffect
	}
	v.lost = !k.isReadOnly() && !hadNoEffect && unknown(s.Code())
	return v
}

// isRateLimit reports whether a node refused a call for its tenant's request rate. The node works and will admit the call
// within a second, so even a client that fails fast waits.
func isRateLimit(err error) bool {
	return infoOf(status.Convert(err)).GetReason() == "QUOTA_REQUESTS_PER_SECOND"
}

// unknown reports whether a code leaves the outcome of a write open. Other codes mean that it was rejected.
func unknown(c codes.Code) bool {
	switch c {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Unknown, codes.Internal, codes.DataLoss, codes.ResourceExhausted:
		return true
	default:
		return false
	}
}
