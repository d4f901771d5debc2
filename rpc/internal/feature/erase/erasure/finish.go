package erasure

// This file is the last step of an erasure: it writes and signs the receipt.

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

// finish writes the receipt.
func (w *Worker) finish(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	next, now := proto.CloneOf(e), w.Graph.Now()
	next.Step = done
	next.Finished = w.Now().UnixNano()
	next.DigestAfter = now.Digest[:]
	next.Problem = ""
	r := receiptOf(e, now)
	r.Finished, r.DigestAfter = time.Unix(0, next.Finished).UTC(), next.DigestAfter
	for _, m := range e.Members {
		r.Members = append(r.Members, receipt.Purged{Node: m.NodeId, At: time.Unix(0, m.Purged).UTC()})
	}
	var err error
	if r.Backups, err = w.backups(ctx, DraftOf(e), now.Lineage, now.Revision-now.Index+e.Index); err != nil {
		return nil, fmt.Errorf("list the backups that still hold the data: %w", err)
	}
	if r.Elsewhere, err = w.forgetElsewhere(tenantctx.With(ctx, graph.Tenant(e.OfTenant)), r.Sessions, e); err != nil {
		return nil, err
	}
	if w.mayLeaveArchives(DraftOf(e), now) && !slices.Contains(r.Elsewhere, vaultName) {
		r.Elsewhere = append(r.Elsewhere, vaultName)
	}
	text, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("receipt: %w", err)
	}
	next.Receipt, next.Signature = text, ed25519.Sign(receipt.Key(now.Secret), text)
	if w.Depot != nil {
		err = w.Depot.PutReceipt(ctx, fileName(e, now), Sealed(next, now.Secret))
	}
	return next, err
}

// vaultName is the name of the vault among the listeners and in a receipt.
const vaultName = "vault"

// mayLeaveArchives reports whether the vault may have archives of the subject that the graph does not know. A restored
// graph knows no session that its source created after the backup.
func (w *Worker) mayLeaveArchives(d Draft, now State) bool {
	hasVault := slices.ContainsFunc(w.Listeners, func(l Listener) bool { return l.Name == vaultName })
	isRestored := now.Before != 0
	isOfUser := d.MaskedSubject != nil
	mayHaveUnknownSessions := hasVault && isRestored && isOfUser
	return d.ArchivesUnknown || mayHaveUnknownSessions
}

// backups returns the names of the backups that can hold the erased data, which was gone by the revision deleted.
func (w *Worker) backups(ctx context.Context, d Draft, lineage string, deleted uint64) ([]string, error) {
	names := []string{}
	if w.Depot == nil {
		return names, nil
	}
	all, err := w.Depot.Backups(ctx)
	for _, b := range all {
		if d.mayBeIn(b, lineage, deleted) {
			names = append(names, b.Name)
		}
	}
	return names, err
}

// forgetElsewhere asks the listeners to delete the sessions. It returns the names of those that may still have data.
func (w *Worker) forgetElsewhere(ctx context.Context, sessions []string, e *logpb.Erasure) ([]string, error) {
	elsewhere := []string{}
	for _, l := range w.Listeners {
		if l.Settle != nil {
			l.Settle()
		}
		all := l.Forget != nil && !e.AllDeleted
		if e.WholeTenant && l.ForgotTenant != nil {
			var err error
			if all, err = l.ForgotTenant(ctx); err != nil {
				return nil, fmt.Errorf("%s: %w", l.Name, err)
			}
		}
		for i := 0; l.Forget != nil && i < len(sessions); i++ {
			can, err := l.Forget(ctx, sessions[i])
			if err != nil {
				return nil, fmt.Errorf("ask %s to delete session %s: %w", l.Name, sessions[i], err)
			}
			all = all && can
		}
		if !all {
			elsewhere = append(elsewhere, l.Name)
		}
	}
	return elsewhere, nil
}

// receiptOf returns an unsigned receipt that describes what an erasure covers.
func receiptOf(e *logpb.Erasure, now State) receipt.Receipt {
	r := receipt.Receipt{
		Version: receipt.Version, Erasure: e.Name,
		Cluster: now.Cluster, Lineage: now.Lineage, Revision: now.Revision,
		BeganAt: e.BeganAt, AllDeleted: e.AllDeleted, Subject: e.Subject, Salt: e.Salt,
		Nodes: e.Nodes, Edges: e.Edges,
		Started: time.Unix(0, e.Started).UTC(), DigestBefore: e.DigestBefore,
		Backups: []string{}, Elsewhere: []string{},
	}
	if e.TenantName != "" {
		r.Version = receipt.TenantVersion
		r.Tenant = e.TenantName
		r.TenantID = e.OfTenant
		r.TenantDeleted = e.WholeTenant
		r.TenantSessions = e.TenantSessions
	}
	draft := DraftOf(e)
	r.Memories = draft.Memories(e)
	r.MaskedSubject = draft.MaskedSubject
	r.Unmatched = draft.Unmatched
	r.Marks = draft.Marks
	r.Sharing = draft.Sharing
	if e.Memories > 0 {
		r.Sessions = []string{} // there may be none
	}
	for _, s := range e.Sessions {
		r.Sessions = append(r.Sessions, s.Id)
	}
	return r
}

// Sealed returns the signed receipt of a finished erasure, in the form that clients receive.
func Sealed(e *logpb.Erasure, clusterSecret []byte) []byte {
	text, err := json.Marshal(receipt.Signed{Receipt: e.Receipt, Signature: e.Signature, PublicKey: receipt.PublicKey(clusterSecret)})
	if err != nil {
		panic("erasure: encode receipt: " + err.Error()) // it was made by json.Marshal
	}
	return text
}
