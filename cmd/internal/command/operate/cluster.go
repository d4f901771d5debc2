package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newClusterCommand(p *cli.Program) *cobra.Command {
	cmd := p.Group("cluster", "Inspect a cluster and manage its members",
		`  memory-graph cluster status
  memory-graph cluster members --address 10.0.0.1,10.0.0.2
  memory-graph cluster transfer-leader n2-1f0c9a7b`,
		newClusterStatusCommand(p), newClusterMembersCommand(p), newClusterHealthCommand(p), newClusterTopCommand(p),
		newClusterChangeCommand(p, removal()), newClusterChangeCommand(p, promotion()), newClusterChangeCommand(p, demotion()),
		newTransferLeaderCommand(p), newClusterSnapshotCommand(p), newClusterDigestCommand(p), newClusterFinalizeCommand(p),
		newClusterExpectCommand(p), newClusterCompactCommand(p), newClusterJobsCommand(p), newClusterDebugCommand(p),
		newClusterRecoverCommand(p), newClusterLocalCommand(p), newClusterSecretCommand(p))
	cmd.Long = `cluster inspects and manages a cluster. You can send any command to any member; it forwards the request to the
leader or to another member if necessary.

Name a member by its id, NAME-8HEX, which status prints, or by NAME alone if only one member has that name.

To add a node, start it with the cluster's secret, and with --join set to a member's gossip address. That is
the member's --gossip-addr, port 50053 by default, and not one of the addresses that status prints:
  memory-graph server --peer-addr 10.0.0.4 --join 10.0.0.1:50053 \
    --cluster-secret-file cluster.secret`
	return cmd
}

// ClusterStatus is what `cluster status -o json` prints; programs read it.
type ClusterStatus struct {
	ClusterID string `json:"cluster_id"`
	// Leader is a node id, or empty if no leader is known.
	Leader         string          `json:"leader"`
	Term           uint64          `json:"term"`
	Revision       uint64          `json:"revision"`
	Members        []ClusterMember `json:"members"`
	IntendedVoters int32           `json:"intended_voters,omitempty"`
}

// ClusterMember is one member in a [ClusterStatus].
type ClusterMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Role    string `json:"role"`
	State   string `json:"state"`
	Applied uint64 `json:"applied"`
	Lag     uint64 `json:"lag"`
	Version string `json:"version"`
}

func memberOf(m *pb.ClusterMember) ClusterMember {
	return ClusterMember{
		ID: m.GetId(), Address: m.GetAddress(), Role: roleWord(m.GetRole()), State: stateWord(m.GetState()),
		Applied: m.GetApplied(), Lag: m.GetLag(), Version: m.GetVersion(),
	}
}

func roleWord(r pb.ClusterMember_Role) string {
	switch r {
	case pb.ClusterMember_ROLE_VOTER:
		return "voter"
	case pb.ClusterMember_ROLE_NON_VOTER:
		return "non-voter"
	}
	return "unknown"
}

func stateWord(s pb.ClusterMember_State) string {
	if s == pb.ClusterMember_STATE_UNSPECIFIED {
		return "unknown"
	}
	return strings.ToLower(strings.TrimPrefix(s.String(), "STATE_"))
}

func newClusterStatusCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "status", Short: "Show the leader and the members", Args: cobra.NoArgs, Kind: cli.Plain,
		Example: "  memory-graph cluster status\n  memory-graph cluster status -o json",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			s, err := c.Cluster.Status(ctx, &pb.ClusterStatusRequest{})
			if err != nil {
				return err
			}
			told := ClusterStatus{ClusterID: s.GetClusterId(), Leader: s.GetLeader(), Term: s.GetTerm(), Revision: s.GetRevision(), Members: []ClusterMember{}}
			told.IntendedVoters = s.GetIntendedVoters()
			for _, m := range s.GetMembers() {
				told.Members = append(told.Members, memberOf(m))
			}
			return c.Out.ShowValue(told, func() string { return statusText(s) })
		},
	})
}

func statusText(s *pb.ClusterStatusResponse) string {
	leader := cmp.Or(s.GetLeader(), "none known to "+s.GetAnsweredBy())
	intended := ""
	if s.GetIntendedVoters() > 0 {
		intended = fmt.Sprint(s.GetIntendedVoters())
	}
	text := render.Fields("cluster", s.GetClusterId(), "leader", leader, "term", cli.FormatUint(s.GetTerm()), "revision", cli.FormatUint(s.GetRevision()),
		"lineage", s.GetLineage(), "feature level", cli.FormatUint(uint64(s.GetFeatureLevel())),
		"intended voters", intended, "answered by", s.GetAnsweredBy())
	rows := make([][]string, 0, len(s.GetMembers()))
	for _, pm := range s.GetMembers() {
		m := memberOf(pm)
		rows = append(rows, []string{m.ID, m.Address, m.Role, m.State, cli.FormatUint(m.Applied), cli.FormatUint(m.Lag), m.Version})
	}
	return text + "\n" + render.Table([]string{"id", "address", "role", "state", "applied", "lag", "version"}, rows)
}

func newClusterMembersCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "members", Short: "Show the details of each member", Args: cobra.NoArgs, Kind: cli.Plain,
		Example: "  memory-graph cluster members -o json",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req := &pb.ClusterMembersRequest{}
			return cli.ShowReply(ctx, c, c.Cluster.Members, req, func(r *pb.ClusterMembersResponse) string {
				var rows [][]string
				for _, m := range r.GetMembers() {
					role := roleWord(m.GetRole())
					if m.GetReadReplica() {
						role += ", read replica"
					}
					heard := "unknown"
					if m.GetLastContact() != nil {
						heard = m.GetLastContact().AsDuration().String()
					}
					if m.GetState() == pb.ClusterMember_STATE_LEADER {
						heard = ""
					}
					rows = append(rows, []string{m.GetId(), role, stateWord(m.GetState()), m.GetAddress(), m.GetApiAddress(),
						cli.FormatUint(m.GetLag()), heard, m.GetVersion(), cli.FormatUint(uint64(m.GetMaxFeatureLevel())), m.GetProblem()})
				}
				return render.Table([]string{"id", "role", "state", "peer address", "client address", "lag", "last contact", "version", "level", "problem"}, rows)
			})
		},
	})
}

func newClusterHealthCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "health", Short: "Check the cluster's health; exit code 0 if healthy, else 1", Args: cobra.NoArgs, Kind: cli.Plain,
		Example: "  memory-graph cluster health",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			h, err := c.Cluster.Health(ctx, &pb.ClusterHealthRequest{})
			if err != nil {
				return err
			}
			err = c.Out.Show(h, func() string {
				var list *pb.ClusterMembersResponse
				if h.GetFailureTolerance() < 0 { // if this fails, only the healthy voters are known to answer
					list, _ = c.Cluster.Members(ctx, &pb.ClusterMembersRequest{})
				}
				return healthText(h, list.GetMembers())
			})
			if err == nil && !h.GetHealthy() {
				err = errors.New("the cluster is not healthy")
			}
			return err
		},
	})
}

// toleranceText suggests recovery, which can lose writes, only if no majority of the voters answers.
func toleranceText(h *pb.ClusterHealthResponse, members []*pb.ClusterMember) string {
	if h.GetFailureTolerance() >= 0 {
		return fmt.Sprintf("failure tolerance %d", h.GetFailureTolerance())
	}
	missing := -h.GetFailureTolerance()
	for _, m := range members {
		isUnhealthyVoter := m.GetRole() == pb.ClusterMember_ROLE_VOTER && m.GetProblem() != ""
		if isUnhealthyVoter && m.GetState() != pb.ClusterMember_STATE_UNREACHABLE {
			missing--
		}
	}
	if missing <= 0 {
		return "but a majority answers: fix the problems below"
	}
	return fmt.Sprintf("no quorum: %d must return before writes resume; if they are permanently lost, see: memory-graph cluster recover --help", missing)
}

func healthText(h *pb.ClusterHealthResponse, members []*pb.ClusterMember) string {
	health := "healthy"
	if !h.GetHealthy() {
		health = "not healthy"
	}
	voters := fmt.Sprintf("%d of %d healthy, %s", h.GetVotersWell(), h.GetVoters(), toleranceText(h, members))
	if h.GetIntendedVoters() > h.GetVoters() {
		voters += fmt.Sprintf("; %d intended", h.GetIntendedVoters())
	}
	if h.GetVoters() == 0 { // the node that answers is no member
		voters = ""
	}
	return render.Fields("cluster", health, "leader", h.GetLeader(), "voters", voters,
		"problems", strings.Join(h.GetProblems(), "\n"), "warnings", strings.Join(h.GetWarnings(), "\n"))
}

// A memberChange is a command that changes one member.
type memberChange struct {
	use, short, long, done string
	ask                    func(context.Context, *cli.Call, string) (*pb.ClusterChangeResponse, error)
}

func removal() memberChange {
	return memberChange{
		use: "remove", short: "Remove a member from the cluster", done: "removed",
		long: `remove permanently removes a member from the cluster. Afterwards, stop it and delete its data directory; with
an empty directory it can join again as a new member. The command is refused if too few healthy voters would
remain.`,
		ask: func(ctx context.Context, c *cli.Call, id string) (*pb.ClusterChangeResponse, error) {
			return c.Cluster.Remove(ctx, &pb.ClusterRemoveRequest{NodeId: id})
		},
	}
}

func promotion() memberChange {
	return memberChange{
		use: "promote", short: "Promote a member to voter", done: "voter",
		long: `promote makes a member a voter immediately, without waiting for the stabilization period. The command is
refused for a read replica and for a member that lags behind.`,
		ask: func(ctx context.Context, c *cli.Call, id string) (*pb.ClusterChangeResponse, error) {
			return c.Cluster.Promote(ctx, &pb.ClusterPromoteRequest{NodeId: id})
		},
	}
}

func demotion() memberChange {
	return memberChange{
		use: "demote", short: "Demote a voter to non-voter", done: "non-voter",
		long: `demote makes a voter a non-voter. It keeps replicating all data and serving reads. The command is refused if
too few healthy voters would remain.`,
		ask: func(ctx context.Context, c *cli.Call, id string) (*pb.ClusterChangeResponse, error) {
			return c.Cluster.Demote(ctx, &pb.ClusterDemoteRequest{NodeId: id})
		},
	}
}

func newClusterChangeCommand(p *cli.Program, m memberChange) *cobra.Command {
	return p.Client(cli.Verb{
		Use: m.use + " NODE", Short: m.short, Long: m.long, Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph cluster " + m.use + " n3-1f0c9a7b",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			id, err := resolveMember(ctx, c, args[0])
			if err != nil {
				return err
			}
			r, err := m.ask(ctx, c, id)
			if err != nil {
				return err
			}
			return c.Out.Show(r, func() string {
				return render.Fields("member", id, "now", m.done, "log index", cli.FormatUint(r.GetIndex()))
			})
		},
	})
}

func newTransferLeaderCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "transfer-leader [NODE]", Short: "Transfer leadership to another voter", Args: cobra.MaximumNArgs(1), Kind: cli.Plain,
		Example: "  memory-graph cluster transfer-leader\n  memory-graph cluster transfer-leader n2-1f0c9a7b",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			id, err := resolveMember(ctx, c, strings.Join(args, ""))
			if err != nil {
				return err
			}
			req := &pb.ClusterTransferLeaderRequest{NodeId: id}
			return cli.ShowReply(ctx, c, c.Cluster.TransferLeader, req, func(r *pb.ClusterTransferLeaderResponse) string {
				return render.Fields("leader", r.GetLeader(), "term", cli.FormatUint(r.GetTerm()))
			})
		},
	})
}

func newClusterSnapshotCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "snapshot [NODE]", Short: "Take a snapshot on a member and compact its log", Args: cobra.MaximumNArgs(1), Kind: cli.Plain,
		Example: "  memory-graph cluster snapshot\n  memory-graph cluster snapshot n2-1f0c9a7b",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			id, err := resolveMember(ctx, c, strings.Join(args, ""))
			if err != nil {
				return err
			}
			req := &pb.ClusterSnapshotRequest{NodeId: id}
			return cli.ShowReply(ctx, c, c.Cluster.Snapshot, req, func(r *pb.ClusterSnapshotResponse) string {
				return render.Fields(
					"member", r.GetNodeId(),
					"snapshot index", cli.FormatUint(r.GetIndex()),
					"first log index", cli.FormatUint(r.GetFirstLogIndex()))
			})
		},
	})
}

func newClusterExpectCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "expect VOTERS", Short: "Set the intended number of voters", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: `expect sets how many voters the cluster should have. With fewer, the cluster reports that it is not healthy.
Use it to accept a smaller cluster after the leader has removed dead voters. It adds and removes no member.`,
		Example: "  memory-graph cluster expect 3",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			voters, err := strconv.ParseInt(args[0], 10, 32)
			if err != nil {
				return cli.Usagef("%q is not a number of voters", args[0])
			}
			req := &pb.ClusterExpectRequest{Voters: int32(voters)}
			return cli.ShowReply(ctx, c, c.Cluster.Expect, req, func(r *pb.ClusterExpectResponse) string {
				return render.Fields("intended voters", fmt.Sprint(r.GetIntendedVoters()))
			})
		},
	})
}

func newClusterJobsCommand(p *cli.Program) *cobra.Command {
	cmd := p.Client(cli.Verb{
		Use: "jobs", Short: "List, pause and resume the leader's background jobs", Args: cobra.NoArgs, Kind: cli.Plain,
		Long: `jobs lists the leader's background jobs. A job that consumes events receives each event at least once: its
cursor is replicated, so a new leader resumes from it, and the event feed retains the events that it has not
processed. The other jobs can be paused too, except for garbage collection (chores).

A job whose last attempt failed is shown as failing, with the error code. A member's own maintenance, such as
indexing, is listed only while it fails.`,
		Example: "  memory-graph cluster jobs -o yaml",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, c.Cluster.Jobs, &pb.ClusterJobsRequest{}, func(r *pb.ClusterJobsResponse) string {
				var rows [][]string
				for _, j := range r.GetJobs() {
					rows = append(rows, []string{j.GetName(), j.GetNodeId(), stateOfJob(j), cli.FormatUint(j.GetBehind()), j.GetDetail()})
				}
				return render.TableWithCellWidth([]string{"job", "runs on", "state", "behind", "detail"}, rows, maxJobDetailWidth)
			})
		},
	})
	cmd.AddCommand(
		newSetJobCommand(p, "pause", pb.ClusterJob_MODE_PAUSED, "Pause a job, and retain the events that it has not processed"),
		newSetJobCommand(p, "resume", pb.ClusterJob_MODE_RUNNING, "Resume a job from its cursor"),
		newSetJobCommand(p, "off", pb.ClusterJob_MODE_OFF, "Turn a job off, and stop retaining events for it"))
	return cmd
}

// maxJobDetailWidth fits a failure with the longest tenant name and error code.
const maxJobDetailWidth = 240

func stateOfJob(j *pb.ClusterJob) string {
	switch {
	case j.GetMode() == pb.ClusterJob_MODE_PAUSED:
		return "paused"
	case j.GetMode() == pb.ClusterJob_MODE_OFF:
		return "off"
	case j.GetFailure() != "":
		return "failing"
	case j.GetDue():
		return "working"
	}
	return "idle"
}

func newSetJobCommand(p *cli.Program, use string, mode pb.ClusterJob_Mode, short string) *cobra.Command {
	again := false
	cmd := p.Client(cli.Verb{
		Use: use + " JOB", Short: short, Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph cluster jobs " + use + " registry",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.ClusterSetJobRequest{Name: args[0], Mode: mode, FromOldestEvent: again}
			return cli.ShowReply(ctx, c, c.Cluster.SetJob, req, func(r *pb.ClusterSetJobResponse) string {
				return render.Fields("job", args[0], "state", strings.ToLower(strings.TrimPrefix(mode.String(), "MODE_")))
			})
		},
	})
	if mode == pb.ClusterJob_MODE_RUNNING {
		cmd.Flags().BoolVar(&again, "from-oldest-event", false, "restart from the oldest retained event; external systems may receive events twice")
	}
	return cmd
}

func newClusterSecretCommand(p *cli.Program) *cobra.Command {
	return &cobra.Command{
		Use: "secret", Short: "Generate a cluster secret", Args: cobra.NoArgs,
		Long: `secret prints a new random secret for the --cluster-secret-file of every node. Anyone who has the secret can
read and write all data and join the cluster.`,
		Example: "  (umask 077; memory-graph cluster secret > cluster.secret)",
		RunE:    p.PrintSecret,
	}
}

// memberID matches a complete member id, NAME-8HEX.
var memberID = regexp.MustCompile(`^(.+)-[0-9a-f]{8}$`)

// resolveMember expands a member's name to its id. It returns a complete id, or an empty one, without asking the cluster.
func resolveMember(ctx context.Context, c *cli.Call, given string) (string, error) {
	name := strings.ToLower(given)
	if name == "" || memberID.MatchString(name) {
		return name, nil
	}
	r, err := c.Cluster.Members(ctx, &pb.ClusterMembersRequest{})
	if err != nil {
		return "", err
	}
	var id string
	var named []string
	for _, m := range r.GetMembers() {
		if m.GetId() == name || memberID.ReplaceAllString(m.GetId(), "$1") == name {
			id = m.GetId()
			named = append(named, fmt.Sprintf("%s (%s)", m.GetId(), stateWord(m.GetState())))
		}
	}
	switch len(named) {
	case 0:
		return given, nil // the server refuses it with UNKNOWN_MEMBER
	case 1:
		return id, nil
	}
	return "", fmt.Errorf("the name %s is ambiguous; use the complete id: %s", given, strings.Join(named, ", "))
}
