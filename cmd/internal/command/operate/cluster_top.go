package operate

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// minTopInterval bounds the load: each refresh makes one node query all others.
	minTopInterval = 100 * time.Millisecond
	// topCallTimeout exceeds the 2 s for which a node waits for an unreachable member.
	topCallTimeout = 10 * time.Second
)

// A TopFrame is one refresh of `cluster top`.
type TopFrame struct {
	Time     time.Time   `json:"time"`
	Leader   string      `json:"leader"`
	Term     uint64      `json:"term"`
	Revision uint64      `json:"revision"`
	Members  []topMember `json:"members"`
	// Error says why no node answered.
	Error string `json:"error,omitempty"`
}

// A topMember lacks the figures that a member did not report.
type topMember struct {
	ClusterMember
	Requests      *float64 `json:"requests_per_second,omitempty"`
	Writes        *float64 `json:"writes_per_second,omitempty"`
	Errors        *float64 `json:"errors_per_second,omitempty"`
	DiskFree      *uint64  `json:"disk_free_bytes,omitempty"`
	UptimeSeconds *float64 `json:"uptime_seconds,omitempty"`
	Problem       string   `json:"problem,omitempty"`
}

func newClusterTopCommand(p *cli.Program) *cobra.Command {
	var interval time.Duration
	var count int
	return p.Client(cli.Verb{
		Use: "top", Short: "Watch the members' roles, lag, rates and disk space", Args: cobra.NoArgs, Kind: cli.Watching,
		Long: `top shows each member's role, lag, requests, writes and errors per second, and free disk space, until it is
interrupted. The rates are those of the calls that a member served between two refreshes, including those of top
itself. It keeps going while nodes or the leader are down.

On a terminal it redraws the screen. Otherwise it prints one table after another; -o json prints one object per line.`,
		Example: "  memory-graph cluster top\n  memory-graph cluster top --count 1 -o json",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().DurationVar(&interval, "interval", 2*time.Second, "time between refreshes, at least "+minTopInterval.String())
			cmd.Flags().IntVar(&count, "count", 0, "exit after this many refreshes; 0 is no limit")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if interval < minTopInterval || count < 0 {
				return cli.Usagef("--interval must be at least %v, and --count at least 0", minTopInterval)
			}
			return top(ctx, c, interval, count)
		},
	})
}

// top fails if the first sample or the last counted one fails. Other failures are shown as frames.
func top(ctx context.Context, c *cli.Call, interval time.Duration, count int) error {
	sample := func() (*pb.ClusterStatusResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, topCallTimeout)
		defer cancel()
		return c.Cluster.Status(ctx, &pb.ClusterStatusRequest{})
	}
	before, err := sample()
	if err != nil {
		return err
	}
	wait := min(interval, time.Second) // the first rates need a second sample
	for shown := 0; count == 0 || shown < count; shown, wait = shown+1, interval {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		var now *pb.ClusterStatusResponse
		if now, err = sample(); ctx.Err() != nil {
			return nil
		}
		frame := NewTopFrame(time.Now(), before, now)
		if err != nil {
			frame.Error = cli.Explain(err)
		} else {
			before = now
		}
		if err := c.Out.Item(func() ([]byte, error) { return render.MarshalValue(frame) }, func() string { return onScreen(c.Program, frame.Text()) }); err != nil {
			return err
		}
	}
	return err
}

// NewTopFrame computes the rates between two statuses.
func NewTopFrame(at time.Time, before, now *pb.ClusterStatusResponse) TopFrame {
	earlier := map[string]*pb.ClusterMemberUsage{}
	for _, m := range before.GetMembers() {
		earlier[m.GetId()] = m.GetUsage()
	}
	f := TopFrame{Time: at.UTC(), Leader: now.GetLeader(), Term: now.GetTerm(), Revision: now.GetRevision(), Members: []topMember{}}
	for _, m := range now.GetMembers() {
		row := topMember{ClusterMember: memberOf(m), Problem: m.GetProblem()}
		if u := m.GetUsage(); u != nil {
			uptime := u.GetUptime().AsDuration().Seconds()
			row.UptimeSeconds = &uptime
			row.DiskFree = &u.DiskFreeBytes
			row.setRates(earlier[m.GetId()], u)
		}
		f.Members = append(f.Members, row)
	}
	return f
}

// setRates leaves the rates unknown if the member has no earlier sample, or has restarted since.
func (m *topMember) setRates(before, now *pb.ClusterMemberUsage) {
	elapsed := (now.GetUptime().AsDuration() - before.GetUptime().AsDuration()).Seconds()
	if before == nil || elapsed <= 0 {
		return
	}
	hasRestarted := now.Requests < before.Requests || now.Writes < before.Writes || now.Errors < before.Errors
	if hasRestarted {
		return
	}
	rate := func(increase uint64) *float64 {
		r := float64(increase) / elapsed
		return &r
	}
	m.Requests = rate(now.Requests - before.Requests)
	m.Writes = rate(now.Writes - before.Writes)
	m.Errors = rate(now.Errors - before.Errors)
}

// Text formats the frame as a table.
func (f TopFrame) Text() string {
	clock := f.Time.Format(time.TimeOnly + "Z")
	if f.Error != "" {
		return render.Fields(clock, f.Error)
	}
	rate := func(r *float64) string {
		if r == nil {
			return "-"
		}
		return fmt.Sprintf("%.1f", *r)
	}
	var rows [][]string
	var problems []string
	for _, m := range f.Members {
		disk, uptime := "-", "-"
		if m.DiskFree != nil && *m.DiskFree > 0 {
			disk = render.Bytes(*m.DiskFree)
		}
		if m.UptimeSeconds != nil {
			uptime = (time.Duration(*m.UptimeSeconds) * time.Second).String()
		}
		rows = append(rows, []string{m.ID, m.Role, m.State, cli.FormatUint(m.Lag), rate(m.Requests), rate(m.Writes), rate(m.Errors), disk, uptime})
		problems = append(problems, render.Sanitize(m.ID), m.Problem)
	}
	return render.Fields(clock, fmt.Sprintf("leader %s  term %d  revision %d", cmp.Or(f.Leader, "none"), f.Term, f.Revision)) +
		render.Table([]string{"id", "role", "state", "lag", "req/s", "writes/s", "errors/s", "disk free", "up"}, rows) + "\n" +
		render.Fields(problems...)
}

// onScreen makes a frame replace the previous one, if standard output is a terminal that can do that.
func onScreen(p *cli.Program, text string) string {
	const home, clearLine, clearBelow = "\x1b[H", "\x1b[K", "\x1b[J"
	f, ok := p.Stdout.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) || p.Getenv("TERM") == "dumb" {
		return text
	}
	return home + strings.ReplaceAll(text, "\n", clearLine+"\n") + clearBelow
}
