package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// A zoneFlag is the value of --time-zone. The zero value is UTC.
type zoneFlag struct {
	name     string
	location *time.Location
}

func (z *zoneFlag) Type() string   { return "string" }
func (z *zoneFlag) String() string { return z.name }

func (z *zoneFlag) Set(name string) error {
	location, err := time.LoadLocation(name)
	if err != nil {
		return errors.New("want an IANA time zone such as Europe/Berlin")
	}
	*z = zoneFlag{name: name, location: location}
	return nil
}

// AddTimeZoneFlag adds --time-zone, which applies to every time that the program parses.
func (p *Program) AddTimeZoneFlag(f *pflag.FlagSet) {
	f.Var(&p.zone, "time-zone", "IANA zone of days, and of times given without an offset (default UTC)")
}

func (p *Program) location() *time.Location { return cmp.Or(p.zone.location, time.UTC) }

// ParseTime reads the value of a time flag. It returns nil for an empty value.
func (p *Program) ParseTime(flag, text string) (*timestamppb.Timestamp, error) {
	t, err := client.ParseTime(text, p.Clock(), p.location())
	if err != nil {
		return nil, Usagef("--%s %w", flag, err)
	}
	return t, nil
}

// ParseHalfOpenRange reads the flags prefix+"after", which is inclusive, and prefix+"before", which is not.
func (p *Program) ParseHalfOpenRange(prefix, afterText, beforeText string) (after, before *timestamppb.Timestamp, err error) {
	after, before, err = client.ParseTimeRange(afterText, beforeText, p.Clock(), p.location())
	if err != nil {
		return nil, nil, Usagef("--%s%w", prefix, err)
	}
	if after != nil && before != nil && !after.AsTime().Before(before.AsTime()) {
		fmt.Fprintf(p.Stderr, "warning: the time range is empty: --%safter must be earlier than --%[1]sbefore\n", prefix)
	}
	return after, before, nil
}

// ParseInclusiveRange reads the inclusive bounds --after and --before, and refuses a range that cannot contain anything.
//
// Equal bounds select the whole day, minute or second that they spell out. Tables truncate times to the second, so
// --before in their form includes that whole second, and with it the row that it was copied from.
func (p *Program) ParseInclusiveRange(afterText, beforeText string) (after, before *timestamppb.Timestamp, err error) {
	now := p.Clock()
	after, before, err = client.ParseTimeRange(afterText, beforeText, now, p.location())
	if err != nil {
		return nil, nil, Usagef("--%w", err)
	}
	if before == nil {
		return avoidZero(after, -time.Nanosecond), nil, nil
	}
	unitStart, unitEnd, _ := client.ParseTimeRange(beforeText, beforeText, now, p.location()) // the text is valid
	unit := unitEnd.AsTime().Sub(unitStart.AsTime())
	if proto.Equal(after, unitStart) || unit == time.Second && strings.Contains(beforeText, " ") {
		before = timestamppb.New(unitEnd.AsTime().Add(-time.Nanosecond))
	}
	if after != nil && after.AsTime().After(before.AsTime()) {
		return nil, nil, Usagef("the time range is empty: --after %s (%s) must be earlier than --before %s (%s)",
			afterText, after.AsTime().Format(time.RFC3339), beforeText, before.AsTime().Format(time.RFC3339))
	}
	return avoidZero(after, -time.Nanosecond), avoidZero(before, time.Nanosecond), nil
}

// avoidZero shifts a bound that is exactly the Unix epoch, which Query would read as no bound.
func avoidZero(bound *timestamppb.Timestamp, shift time.Duration) *timestamppb.Timestamp {
	if bound == nil || bound.Seconds != 0 || bound.Nanos != 0 {
		return bound
	}
	return timestamppb.New(bound.AsTime().Add(shift))
}

// WarnIfFuture explains an empty result in advance. It is not an error, because imported records can have any time.
func (p *Program) WarnIfFuture(flag string, from *timestamppb.Timestamp) {
	if from != nil && from.AsTime().After(p.Clock()) {
		fmt.Fprintf(p.Stderr, "warning: --%s %s is in the future; a time without a zone is %s\n",
			flag, from.AsTime().Format(time.RFC3339), p.location())
	}
}

// ParseExpiry reads a lifetime from now or an absolute time. It returns nil for "" and "never".
func ParseExpiry(text string, now time.Time) (*timestamppb.Timestamp, error) {
	if text == "" || text == "never" {
		return nil, nil
	}
	if lifetime, err := client.ParseDuration(text); err == nil && lifetime > 0 {
		return timestamppb.New(now.Add(lifetime)), nil
	}
	hasDate := strings.Count(text, "-") >= 2 // excludes "yesterday" and the other relative forms, which point to the past
	if t, err := client.ParseTime(text, now, time.UTC); err == nil && hasDate {
		return t, nil
	}
	return nil, Usagef("--expires %q: want a lifetime such as 12h or 90d, a date, or RFC 3339 such as 2030-01-31T09:00:00Z", text)
}
