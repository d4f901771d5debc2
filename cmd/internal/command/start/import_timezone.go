package start

import (
	"fmt"
	"time"
	_ "time/tzdata"
)

// parseTimezone reads an IANA zone name or an offset from UTC. It returns nil for "".
func parseTimezone(name string) (*time.Location, error) {
	if name == "" {
		return nil, nil
	}
	for _, layout := range []string{"Z07:00", "Z0700", "Z07"} {
		if t, err := time.Parse(layout, name); err == nil {
			_, offset := t.Zone()
			return time.FixedZone(name, offset), nil
		}
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, fmt.Errorf("--timezone %q is neither a zone name such as Europe/Berlin nor an offset such as +01:00", name)
	}
	return zone, nil
}
