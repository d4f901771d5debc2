package config

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
)

// reserveSize is the value of --disk-reserve. The flag's "auto" is stored as 0, which package cluster reads as its
// default, and the flag's "0" as reserve.None.
type reserveSize int64

const autoSize = "auto"

type sizeUnit struct {
	name  string
	bytes int64
}

// sizeUnits returns the suffixes of a size, the largest first. Bytes have no suffix.
func sizeUnits() []sizeUnit {
	return []sizeUnit{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}}
}

func (s *reserveSize) Type() string { return "size" }

func (s *reserveSize) String() string {
	switch *s {
	case 0:
		return autoSize
	case reserve.None:
		return "0"
	}
	return formatSize(int64(*s))
}

// formatSize formats a size in the largest unit that divides it.
func formatSize(n int64) string {
	for _, u := range sizeUnits() {
		if n != 0 && n%u.bytes == 0 {
			return strconv.FormatInt(n/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatInt(n, 10)
}

// parseSize parses a non-negative integer with an optional unit.
func parseSize(v string) (n int64, ok bool) {
	digits, unit := v, int64(1)
	for _, u := range sizeUnits() {
		if before, found := strings.CutSuffix(v, u.name); found {
			digits, unit = before, u.bytes
			break
		}
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	return n * unit, err == nil && n >= 0 && n <= math.MaxInt64/unit
}

// Set accepts auto, 0, or an integer with an optional unit.
func (s *reserveSize) Set(v string) error {
	if v == autoSize {
		*s = 0
		return nil
	}
	n, ok := parseSize(v)
	if !ok {
		return fmt.Errorf("%q is not a size: use auto, 0, or an integer in bytes, KiB, MiB, GiB or TiB, such as 512MiB", v)
	}
	*s = reserveSize(n)
	if n == 0 {
		*s = reserve.None
	}
	return nil
}

// Size is a flag value in bytes: an integer with an optional unit.
type Size int64

func (s *Size) Type() string { return "size" }

func (s *Size) String() string { return formatSize(int64(*s)) }

func (s *Size) Set(v string) error {
	n, ok := parseSize(v)
	if !ok {
		return fmt.Errorf("%q is not a size: use an integer in bytes, KiB, MiB, GiB or TiB, such as 512MiB", v)
	}
	*s = Size(n)
	return nil
}
