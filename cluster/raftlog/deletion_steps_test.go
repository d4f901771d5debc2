package raftlog

import (
	"slices"
	"testing"
)

func TestDeletionStepsLeaveNoGap(t *testing.T) {
	var s sizes
	for index := uint64(11); index <= 160; index++ {
		s.put(index, deletionStepBytes/64) // 64 of them make a step
	}
	for name, tt := range map[string]struct {
		low, high uint64
		want      []indexRange
	}{
		"a short prefix": {11, 20, []indexRange{{11, 20}}},
		"a long prefix":  {1, 150, []indexRange{{1, 74}, {75, 138}, {139, 150}}},
		"whole steps":    {11, 138, []indexRange{{11, 74}, {75, 138}}},
		"everything":     {11, 160, []indexRange{{139, 160}, {75, 138}, {11, 74}}},
		"a suffix":       {12, 160, []indexRange{{12, 160}}},
	} {
		if got := s.deletionSteps(tt.low, tt.high); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
