package vault

// This file has what a vault may offer besides [Vault]. A wrapper that embeds a Vault hides it, which only costs time.

import (
	"context"
	"iter"
)

// A PrefixLister is a [Vault] that finds archives by the beginning of their ids without walking all of them.
type PrefixLister interface {
	// ListPrefixes is List for at least the ids that begin with one of the prefixes. It may yield others, and repeat ids.
	ListPrefixes(ctx context.Context, prefixes []string) iter.Seq2[string, error]
}

// ListPrefixes uses a [PrefixLister], and walks all ids of any other vault.
func ListPrefixes(ctx context.Context, v Vault, prefixes []string) iter.Seq2[string, error] {
	if lister, ok := v.(PrefixLister); ok {
		return lister.ListPrefixes(ctx, prefixes)
	}
	return v.List(ctx)
}

// A PolicyStorer is a [Vault] whose upload can carry a policy.
type PolicyStorer interface {
	// StoreWithPolicy is Store, and reports whether the archive is under the policy. If not, the caller uses ApplyPolicy.
	// An archive that exists keeps its policy. An empty policyID means none.
	StoreWithPolicy(ctx context.Context, item Item, policyID string) (id string, applied bool, err error)
}

// StoreWithPolicy uses a [PolicyStorer], and stores without the policy in any other vault.
func StoreWithPolicy(ctx context.Context, v Vault, item Item, policyID string) (id string, applied bool, err error) {
	if storer, ok := v.(PolicyStorer); ok && policyID != "" {
		return storer.StoreWithPolicy(ctx, item, policyID)
	}
	id, err = v.Store(ctx, item)
	return id, false, err
}
