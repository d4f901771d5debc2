package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// encryptionPollInterval is how often `encryption status --wait` asks again.
const encryptionPollInterval = 250 * time.Millisecond

// EncryptionStatus is what `encryption status` prints.
type EncryptionStatus struct {
	// Settled means that every member answered and none is re-encrypting.
	Settled   bool               `json:"settled"`
	KeysInUse []string           `json:"keys_in_use"`
	Members   []memberEncryption `json:"members"`
}

type memberEncryption struct {
	ID             string   `json:"id"`
	State          string   `json:"state"`
	Key            string   `json:"key"`
	OldKeys        []string `json:"old_keys"`
	ActiveKeyBytes uint64   `json:"active_key_bytes"`
	OldKeyBytes    uint64   `json:"old_key_bytes"`
	PlaintextBytes uint64   `json:"plaintext_bytes"`
	Problem        string   `json:"problem,omitempty"`
}

// The states of a member that are not final.
const (
	encryptionUnknown      = "unknown"
	encryptionReencrypting = "reencrypting"
)

func newEncryptionStatusCommand(p *cli.Program) *cobra.Command {
	var wait bool
	return p.Client(cli.Verb{
		Use: "status", Short: "Show each member's keys, and how much is left under old keys", Args: cobra.NoArgs, Kind: cli.Plain,
		Long: `status shows, for each member, the key that it writes with and how many bytes of its data directory are
under that key, under old keys, and in plaintext. A member re-encrypts its data by itself after it is started
with a new first key.

No data directory needs a key that is missing from "keys in use". Backups may still need it: backup list shows
their keys. The exit code is 1 if a member does not answer, or if --wait reaches --timeout.`,
		Example: "  memory-graph encryption status\n  memory-graph encryption status --wait --timeout 1h -o json",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&wait, "wait", false, "wait until every member answers and none is re-encrypting")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			status, err := readEncryptionStatus(ctx, c)
			if err != nil {
				return err
			}
			if wait {
				status, err = awaitEncryption(ctx, c, status)
			} else if status.has(encryptionUnknown) {
				err = errors.New("not every member answered: other keys may be in use too")
			}
			return errors.Join(c.Out.ShowValue(status, func() string { return encryptionText(status) }), err)
		},
	})
}

// awaitEncryption polls until the status is settled. It returns the last status that it got, also with an error.
func awaitEncryption(ctx context.Context, c *cli.Call, last EncryptionStatus) (EncryptionStatus, error) {
	poll := time.NewTicker(encryptionPollInterval)
	defer poll.Stop()
	for !last.Settled {
		select {
		case <-poll.C:
		case <-ctx.Done():
			return last, fmt.Errorf("stopped waiting for the members above; re-encryption continues (see --timeout): %w", ctx.Err())
		}
		next, err := readEncryptionStatus(ctx, c)
		if err == nil {
			last = next
		} else if ctx.Err() == nil {
			return last, err
		}
	}
	return last, nil
}

func readEncryptionStatus(ctx context.Context, c *cli.Call) (EncryptionStatus, error) {
	reply, err := c.Encryption.Status(ctx, &pb.EncryptionStatusRequest{})
	s := EncryptionStatus{KeysInUse: append([]string{}, reply.GetKeyIdsInUse()...)}
	for _, m := range reply.GetMembers() {
		s.Members = append(s.Members, memberEncryption{
			ID: m.GetNodeId(), State: strings.ToLower(strings.TrimPrefix(m.GetState().String(), "STATE_")),
			Key: m.GetKeyId(), OldKeys: append([]string{}, m.GetOldKeyIds()...), Problem: m.GetProblem(),
			ActiveKeyBytes: m.GetActiveKeyBytes(), OldKeyBytes: m.GetOldKeyBytes(), PlaintextBytes: m.GetPlaintextBytes(),
		})
	}
	s.Settled = !s.has(encryptionUnknown) && !s.has(encryptionReencrypting)
	return s, err
}

func (s EncryptionStatus) has(state string) bool {
	return slices.ContainsFunc(s.Members, func(m memberEncryption) bool { return m.State == state })
}

func encryptionText(s EncryptionStatus) string {
	var rows [][]string
	var problems []string
	for _, m := range s.Members {
		row := []string{m.ID, m.State, "", "", "", "", ""}
		if m.State != encryptionUnknown {
			row = []string{m.ID, m.State, m.Key, strings.Join(m.OldKeys, " "),
				cli.FormatUint(m.ActiveKeyBytes), cli.FormatUint(m.OldKeyBytes), cli.FormatUint(m.PlaintextBytes)}
		}
		rows = append(rows, row)
		problems = append(problems, m.ID, m.Problem)
	}
	header := []string{"id", "state", "key", "old keys", "bytes under key", "under old keys", "in plaintext"}
	return render.TableWithCellWidth(header, rows, render.MaxCellWidth) + "\n" +
		render.Fields(append([]string{"keys in use", strings.Join(s.KeysInUse, " ")}, problems...)...)
}
