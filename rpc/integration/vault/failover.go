package vault

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// pair is two vaults. The second takes over while the circuit breaker of the first is open.
type pair struct {
	first, second Vault
}

// Failover combines two vaults. New archives go to the second only while the circuit breaker of the first is open;
// failing over on a single error would spread archives over both. Reads try both, and deletions apply to both.
func Failover(first, second Vault) Vault { return &pair{first, second} }

func (p *pair) Close() error { return errors.Join(p.first.Close(), p.second.Close()) }

func (p *pair) Store(ctx context.Context, item Item) (string, error) {
	id, err := p.first.Store(ctx, item)
	if errors.Is(err, outbound.ErrOpen) {
		return p.second.Store(ctx, item)
	}
	return id, err
}

func (p *pair) StoreWithPolicy(ctx context.Context, item Item, policyID string) (string, bool, error) {
	id, applied, err := StoreWithPolicy(ctx, p.first, item, policyID)
	if errors.Is(err, outbound.ErrOpen) {
		return StoreWithPolicy(ctx, p.second, item, policyID)
	}
	return id, applied, err
}

// either tries the first vault, and then the second if the first lacks the archive or is unavailable. If neither
// returns it, the error of an unavailable vault takes precedence, because the archive may be there.
func (p *pair) either(ask func(Vault) error) error {
	first := ask(p.first)
	if first == nil {
		return nil
	}
	second := ask(p.second)
	if second == nil || errors.Is(first, ErrNotFound) {
		return second
	}
	return first
}

func (p *pair) Open(ctx context.Context, id string) (m archive.Manifest, payload io.ReadCloser, err error) {
	err = p.either(func(v Vault) (err error) {
		m, payload, err = v.Open(ctx, id)
		return err
	})
	return m, payload, err
}

func (p *pair) Stat(ctx context.Context, id string) (m archive.Manifest, err error) {
	err = p.either(func(v Vault) (err error) {
		m, err = v.Stat(ctx, id)
		return err
	})
	return m, err
}

// inEither combines the errors of both vaults about an archive that may be in either or in both; it must be in one.
func inEither(first, second error) error {
	if errors.Is(first, ErrNotFound) {
		return second
	}
	if errors.Is(second, ErrNotFound) {
		return first
	}
	return errors.Join(first, second)
}

func (p *pair) SetManifest(ctx context.Context, id string, m archive.Manifest) error {
	return inEither(p.first.SetManifest(ctx, id, m), p.second.SetManifest(ctx, id, m))
}

func (p *pair) Delete(ctx context.Context, id string) error {
	return inEither(p.first.Delete(ctx, id), p.second.Delete(ctx, id))
}

func (p *pair) List(ctx context.Context) iter.Seq2[string, error] {
	return p.list(ctx, func(v Vault) iter.Seq2[string, error] { return v.List(ctx) })
}

func (p *pair) ListPrefixes(ctx context.Context, prefixes []string) iter.Seq2[string, error] {
	return p.list(ctx, func(v Vault) iter.Seq2[string, error] { return ListPrefixes(ctx, v, prefixes) })
}

func (p *pair) list(ctx context.Context, idsOf func(Vault) iter.Seq2[string, error]) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for id, err := range idsOf(p.first) {
			if !yield(id, err) || err != nil && !errors.Is(err, ErrUnsupported) { // this vault cannot list, but the second may
				return
			}
		}
		for id, err := range idsOf(p.second) {
			if err == nil {
				if _, err := p.first.Stat(ctx, id); err == nil {
					continue // already listed from the first vault
				}
			}
			if !yield(id, err) || err != nil {
				return
			}
		}
	}
}

func (p *pair) CreatePolicy(ctx context.Context, policy Policy) (string, error) {
	id, first := p.first.CreatePolicy(ctx, policy)
	other, second := p.second.CreatePolicy(ctx, policy)
	return cmp.Or(id, other), working(first, second)
}

func (p *pair) ApplyPolicy(ctx context.Context, id, policyID string) error {
	first, second := p.first.ApplyPolicy(ctx, id, policyID), p.second.ApplyPolicy(ctx, id, policyID)
	if inEither(first, second) == nil {
		return nil
	}
	return working(first, second)
}

// working combines the errors of both vaults. It ignores an open circuit breaker of one if the other has succeeded,
// which is the purpose of the failover.
func working(first, second error) error {
	switch {
	case second == nil && errors.Is(first, outbound.ErrOpen), first == nil && errors.Is(second, outbound.ErrOpen):
		return nil
	}
	return errors.Join(first, second)
}
