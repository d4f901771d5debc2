package config

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
)

func TestSizesOfTheDiskReserve(t *testing.T) {
	for text, want := range map[string]struct {
		bytes reserveSize
		again string
	}{
		"auto": {0, "auto"}, "0": {reserve.None, "0"}, "0MiB": {reserve.None, "0"}, "1": {1, "1"}, "1024": {1024, "1KiB"},
		"512MiB": {512 << 20, "512MiB"}, "3GiB": {3 << 30, "3GiB"}, "2TiB": {2 << 40, "2TiB"}, "1025KiB": {1025 << 10, "1025KiB"},
	} {
		var s reserveSize
		if err := s.Set(text); err != nil || s != want.bytes || s.String() != want.again {
			t.Errorf("%s: got %d, %q, %v", text, s, s.String(), err)
		}
	}
	for _, text := range []string{"", "-1", "1.5GiB", "5%", "MiB", "1MB", "9000000TiB", "9223372036854775808"} {
		var s reserveSize
		if err := s.Set(text); err == nil {
			t.Errorf("%q became %d", text, s)
		}
	}
}

func TestOnlyDevCapsTheAutomaticDiskReserve(t *testing.T) {
	for _, tt := range []struct {
		dev  bool
		flag string
		want int64
	}{
		{false, "auto", 0}, // package cluster then takes 5% of a large disk
		{true, "auto", 1 << 30},
		{true, "50GiB", 50 << 30},
		{true, "0", reserve.None},
	} {
		c := Config{Dev: tt.dev}
		if err := c.diskReserve.Set(tt.flag); err != nil {
			t.Fatal(err)
		}
		if got := c.Node(nil, nil).DiskReserve; got != tt.want {
			t.Errorf("%+v: got %d", tt, got)
		}
	}
}
