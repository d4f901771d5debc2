package erase

// A call that writes a title for Ada's chat has her words, but may have no link to her. Only her words can find it, and they are gone
// after the first deletion. So this file searches for the records that quote the subjects of erasures first, and lists them.

import (
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

const (
	// maxPreviewSearch bounds the search of a dry run.
	maxPreviewSearch = 15 * time.Second
	// otherArchiveTimeout bounds the read of an archive that is not the subject's. The search skips one that takes longer.
	otherArchiveTimeout = 10 * time.Second
)

// Search lists the records that quote the subjects of some erasures of one tenant, and returns their next drafts.
func (e Graph) Search(ctx context.Context, all []*logpb.Erasure) (drafts []erasure.Draft, err error) {
	ctx = txn.ForTenant(ctx, graph.Tenant(all[0].OfTenant))
	plans, err := e.searchQuotes(ctx, all)
	if err != nil {
		return nil, err
	}
	for _, p := range plans {
		if err := e.remover().storeOverflow(ctx, p, erasure.DraftOf(p.Erasure)); err != nil {
			return nil, err
		}
		drafts = append(drafts, p.draft)
	}
	return drafts, nil
}

func (e Graph) searchQuotes(ctx context.Context, all []*logpb.Erasure) (plans []*erasurePlan, err error) {
	st := e.remover().open(ctx, all[0])
	defer st.Close()
	var subjects []*ownership.Findings
	var reads []*archiveReads
	var outage error
	for _, of := range all {
		p := storedPlan(st, of)
		r := &archiveReads{service: e.service, isBrief: !p.draft.AwaitsArchives(), outage: outage}
		s := subjectOf(of, p.draft)
		s.ReadArchive = r.reader(ctx)
		p.findings, err = ownership.Find(st, s)
		if err != nil {
			return nil, err
		}
		outage = r.outage // the others need not wait for the vault too
		plans = append(plans, p)
		subjects = append(subjects, p.findings)
		reads = append(reads, r)
	}
	search := ownership.QuoteSearch{
		ReadArchive: e.service.otherArchiveReader(ctx, outage), Memory: e.service.Memory,
		Halved: plans[0].draft.SearchAttempts > 1, // this attempt is counted already
	}
	if _, err := search.Run(ctx, st, subjects...); err != nil {
		return nil, err
	}
	for i, p := range plans {
		if p.draft.AwaitsArchives() && reads[i].outage != nil {
			return nil, reads[i].outage
		}
		p.addQuotes()
		p.draft.Searched = true
		p.draft.SearchAgain = len(reads[i].unread) > 0
	}
	return plans, nil
}

// addQuotes adds the quotes among the findings to the draft.
func (p *erasurePlan) addQuotes() {
	listed := map[string]bool{}
	for _, r := range p.draft.ToReview {
		listed[r.ID] = true
		p.toReview = append(p.toReview, r)
	}
	for _, f := range p.findings.Quotes() {
		if !listed[f.ID] {
			p.addToReview(p.withCause(listedRecordOf(f), receipt.Quote))
		}
	}
	p.draft.Unsearched = max(p.draft.Unsearched, p.findings.Unsearched)
	p.fitReceipt()
}

// addSearchGaps adds what the search left out to the gaps of the draft. A replay has those of its receipt.
func (p *erasurePlan) addSearchGaps() {
	if p.draft.Kind() != erasure.Request {
		return
	}
	if p.draft.SearchSkipped {
		p.draft.Gaps = append(p.draft.Gaps, receipt.SkippedSearch())
	}
	if p.draft.Unsearched > 0 {
		p.draft.Gaps = append(p.draft.Gaps, receipt.PartialSearch(p.draft.Unsearched))
	}
}

// otherArchiveReader returns a function that reads archives until the vault has an outage, which may be known already.
func (a *Service) otherArchiveReader(ctx context.Context, outage error) func(*logpb.ArchiveState, func(*pb.Node)) error {
	reads := &archiveReads{service: a, outage: outage}
	return func(state *logpb.ArchiveState, visit func(*pb.Node)) error {
		ctx, cancel := context.WithTimeout(ctx, otherArchiveTimeout)
		defer cancel()
		return reads.reader(ctx)(state, visit)
	}
}

// previewQuotes adds the quotes to the findings of a dry run. It leaves half of the caller's time for the rest.
func (a *Service) previewQuotes(ctx context.Context, st *txn.Snapshot, p *erasurePlan) error {
	limit := maxPreviewSearch
	if deadline, has := ctx.Deadline(); has {
		limit = min(limit, time.Until(deadline)/2)
	}
	reading, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	search := ownership.QuoteSearch{ReadArchive: a.otherArchiveReader(reading, nil), Deadline: time.Now().Add(limit), Memory: a.Memory}
	complete, err := search.Run(ctx, st, p.findings)
	p.stoppedEarly = !complete
	return err
}
