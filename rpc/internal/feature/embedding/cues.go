package embedding

// This file adds the cues of a memory to its vector.

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// changesCues reports whether a change gives a memory other cues.
func changesCues(c derived.Change) bool {
	if c.Old == nil || c.New.Type != stored.MemoryType {
		return false
	}
	before, oldErr := c.Old.Node()
	after, newErr := c.New.Node()
	if oldErr != nil || newErr != nil {
		return true // the job reads the node again, and reports a failure
	}
	return stored.Cues(stored.Memory(before)) != stored.Cues(stored.Memory(after))
}

// embedWithCues is like embedBatch, but a text with cues gets the sum of the unit vectors of both. If the model refuses
// the cues, the text keeps its own vector.
func (c *Client) embedWithCues(ctx context.Context, texts, cues []string) ([][]byte, error) {
	vectors, err := c.embedBatch(ctx, texts)
	given := slices.DeleteFunc(slices.Clone(cues), func(text string) bool { return text == "" })
	if err != nil || len(given) == 0 {
		return vectors, err
	}
	ofCues, err := c.embedBatch(ctx, given)
	if err != nil {
		return nil, err
	}
	for i := range texts {
		if cues[i] == "" {
			continue
		}
		if len(ofCues[0]) == len(vectors[i]) {
			vectors[i] = sumOfUnitVectors(vectors[i], ofCues[0])
		}
		ofCues = ofCues[1:]
	}
	return vectors, nil
}

func sumOfUnitVectors(a, b []byte) []byte {
	sum := unitVector(a)
	for i, x := range unitVector(b) {
		sum[i] += x
	}
	return quantize(sum)
}
