package client

import (
	"context"
	"crypto/rand"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// option is this package's grpc.CallOption. Generated stubs pass it on, and gRPC ignores it.
type option struct {
	grpc.EmptyCallOption
	set func(*settings)
}

// settings are the options of one call.
type settings struct {
	key          string
	tenant       string
	reads        Level
	maxStaleness time.Duration
	minRevision  uint64
	cascade      bool
	once         bool
	// observer receives the reply's revision without setting a minimum for the request.
	observer *Causal
}

// IdempotencyKey sets a write's key, 1 to 128 bytes, instead of a generated one. For 24 h, the same request with the same
// key takes effect once, also from another process.
func IdempotencyKey(key string) grpc.CallOption {
	return option{set: func(s *settings) { s.key = key }}
}

// Tenant makes one call act for a tenant, in place of [Config.Tenant].
func Tenant(name string) grpc.CallOption { return option{set: func(s *settings) { s.tenant = name }} }

// Reads sets the consistency level of one read, or of the start of one stream.
func Reads(level Level) grpc.CallOption { return option{set: func(s *settings) { s.reads = level }} }

// MaxStaleness makes a read Bounded: it sees every write older than d.
func MaxStaleness(d time.Duration) grpc.CallOption {
	return option{set: func(s *settings) { s.reads, s.maxStaleness = Bounded, d }}
}

// MinRevision makes a call wait until the node has reached a revision. [Client.Causal] sets it automatically.
func MinRevision(revision uint64) grpc.CallOption {
	return option{set: func(s *settings) { s.minRevision = max(s.minRevision, revision) }}
}

// Cascade makes DeleteNode also delete the node's descendants.
func Cascade() grpc.CallOption { return option{set: func(s *settings) { s.cascade = true }} }

// Once disables retries and the generated idempotency key for a call.
func Once() grpc.CallOption { return option{set: func(s *settings) { s.once = true }} }

// split separates this package's call options from gRPC's.
func (c Config) split(options []grpc.CallOption) (settings, []grpc.CallOption) {
	s := settings{tenant: c.Tenant, reads: c.Reads, maxStaleness: c.MaxStaleness}
	var rest []grpc.CallOption
	for _, o := range options {
		if ours, ok := o.(option); ok {
			ours.set(&s)
		} else {
			rest = append(rest, o)
		}
	}
	return s, rest
}

// outgoing adds the call's metadata to ctx; values that the caller has set take precedence. It returns the idempotency
// key, if any, and whether it was generated. Nodes keep generated keys only briefly.
func (s settings) outgoing(ctx context.Context, k kind) (_ context.Context, key string, minted bool) {
	given, _ := metadata.FromOutgoingContext(ctx)
	var pairs []string
	add := func(name, value string) {
		if len(given.Get(name)) == 0 {
			pairs = append(pairs, name, value)
		}
	}
	key, has := firstValue(given, keyIdempotency)
	switch {
	case has:
	case s.key != "":
		key = s.key
		add(keyIdempotency, key)
	case k == writes && !s.once:
		key, minted = mint(), true
		add(keyIdempotency, key)
		add(keyLife, lifeRetry)
	}
	if k != writes && k != other {
		if s.reads != "" {
			add(keyConsistency, string(s.reads))
		}
		if s.maxStaleness > 0 && s.reads == Bounded {
			add(keyMaxStaleness, s.maxStaleness.String())
		}
	}
	if s.minRevision > 0 {
		add(keyMinRevision, strconv.FormatUint(s.minRevision, 10))
	}
	if s.tenant != "" {
		add(keyTenant, s.tenant)
	}
	if s.cascade {
		add(keyCascade, "true")
	}
	if len(pairs) > 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, pairs...)
	}
	return ctx, key, minted
}

// mint generates a key of 128 random bits.
func mint() string { return rand.Text() }
