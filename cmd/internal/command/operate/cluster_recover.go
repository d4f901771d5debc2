package operate

import (
	"bufio"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// recoverFlags holds the flags of `cluster recover`.
type recoverFlags struct {
	dataDir     string
	yes, dryRun bool
	keys        *keyring.Keyring
}

func newClusterRecoverCommand(p *cli.Program) *cobra.Command {
	var f recoverFlags
	var keys keyFlag
	cmd := &cobra.Command{
		Use: "recover", Args: cobra.NoArgs,
		Short: "Recover from a permanent loss of quorum",
		Long: `recover is for a cluster that has permanently lost a majority of its voters. It turns the data directory of
one stopped member into a new single-node cluster. All entries in that member's log are treated as committed;
writes that only the lost members had are lost.

First stop all surviving members and copy their data directories. Choose the member with the highest last term
and, among those, the highest last log entry; --dry-run prints both. Run recover on that member and start it.
The others then join it with empty data directories.

The new cluster has a new id and a new lineage (cluster epoch), so it rejects members of the old cluster, and
old event ids and page tokens. The recovery is recorded in the data directory, and the old log is kept next to
the new one. If recover is interrupted, run it again to resume.`,
		Example: `  memory-graph cluster recover --data-dir /var/lib/memory-graph --dry-run
  memory-graph cluster recover --data-dir /var/lib/memory-graph --yes`,
	}
	cmd.Flags().StringVar(&f.dataDir, "data-dir", config.DefaultDataDir, "data directory of the stopped node (DB_PATH)")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only print what would be done")
	keys.add(cmd, "to decrypt the data directory")
	_ = cmd.MarkFlagDirname("data-dir")
	return p.Printing(cmd, func(_ []string, out *render.Printer) (err error) {
		if err := dataDirFromEnvironment(p, cmd, &f.dataDir); err != nil {
			return err
		}
		if f.keys, err = keys.read(p.Getenv); err != nil {
			return err
		}
		p.Started = true
		return recoverCluster(p, f, out)
	})
}

func recoverCluster(p *cli.Program, f recoverFlags, out *render.Printer) error {
	recovery := cluster.Recovery{Folder: f.dataDir, Version: p.Version, Random: rand.Reader, Clock: p.Clock, Store: store.Options{Keys: f.keys}}
	plan, err := recovery.Plan()
	if err != nil {
		return err
	}
	if f.dryRun {
		return out.ShowValue(plan, func() string { return recoveryText("would be recovered", plan) })
	}
	if !f.yes {
		if err := confirmRecovery(p, plan); err != nil {
			return err
		}
	}
	done, err := recovery.Run()
	if err != nil {
		return err
	}
	return out.ShowValue(done, func() string { return recoveryText("recovered", done) + "\n" + afterRecovery(f.dataDir, done) })
}

// confirmRecovery asks for the node's id, which an operator cannot type from habit.
func confirmRecovery(p *cli.Program, plan cluster.RecoveryRecord) error {
	fmt.Fprintf(p.Stderr, "%s\nWrites that only other members had will be lost, and members of cluster %s can never rejoin with their data.\nType the node id to continue: ",
		recoveryText("to be recovered", plan), render.Sanitize(plan.FromCluster))
	answer, err := bufio.NewReader(io.LimitReader(p.Stdin, 1<<10)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read the confirmation: %w", err)
	}
	if strings.TrimSpace(answer) != plan.NodeID {
		return errors.New("nothing was changed: the answer is not the node id; --yes skips the confirmation")
	}
	return nil
}

func recoveryText(what string, r cluster.RecoveryRecord) string {
	unsure := "none"
	if r.LastIndex > r.Applied {
		unsure = fmt.Sprintf("%d, starting at %d: treated as committed", r.LastIndex-r.Applied, r.Applied+1)
	}
	text := render.Fields(what, r.NodeID, "last term", cli.FormatUint(r.LastTerm), "last log entry", cli.FormatUint(r.LastIndex), "entries not applied", unsure,
		"old cluster", r.FromCluster,
		"new cluster", r.ToCluster,
		"old lineage", fmt.Sprintf("%08x", r.FromLineage),
		"new lineage", fmt.Sprintf("%08x", r.ToLineage),
		"last revision", cli.FormatUint(r.Revision), "new revisions start above", cli.FormatUint(r.Above), "old log kept in", r.RaftLog)
	for _, m := range r.Members {
		role := "non-voter"
		if m.Voter {
			role = "voter"
		}
		text += render.Fields("old member", m.NodeID+" at "+m.Address+", "+role)
	}
	return text
}

func afterRecovery(folder string, r cluster.RecoveryRecord) string {
	return fmt.Sprintf(`next steps:
  1. start this node with its previous settings, but without --bootstrap-expect; its data directory is %s
  2. check that it is healthy:     memory-graph cluster status
  3. move the other members' data directories aside, and start them without --bootstrap-expect and with --join set to this node's gossip address
  4. check that all states match:  memory-graph cluster digest
  5. delete %s: the node never removes it, and erasures wait until it is gone
  event consumers must start over (memory-graph events): event ids of lineage %08x are no longer accepted
`, render.Sanitize(folder), render.Sanitize(r.RaftLog), r.FromLineage)
}
