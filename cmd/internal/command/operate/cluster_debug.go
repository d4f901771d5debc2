package operate

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// debugCallTimeout is how long a node may take to answer, besides the time of the CPU profile.
const debugCallTimeout = 15 * time.Second

// A debugBundle is what `cluster debug` collects. The exported fields are what it prints.
type debugBundle struct {
	File string `json:"file"`
	// Members are those that answered. Problems name what is missing.
	Members  []string `json:"members"`
	Problems []string `json:"problems"`

	files map[string][]byte
}

func newClusterDebugCommand(p *cli.Program) *cobra.Command {
	var profile time.Duration
	return p.Client(cli.Verb{
		Use: "debug [FILE]", Short: "Write the diagnostics of all members to one file", Args: cobra.MaximumNArgs(1), Kind: cli.Watching,
		Long: `debug writes the status, settings, metrics and profiles of every member to a new .tar.gz file, by default
memory-graph-debug-TIME.tar.gz. The file holds no secrets and no recorded text. It does hold host names and paths.

The command needs no quorum. It lists the members that do not answer, and still succeeds. If the members cannot
reach each other, give --address all of them.`,
		Example: "  memory-graph cluster debug\n  memory-graph cluster debug incident.tar.gz --cpu-profile 30s",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().DurationVar(&profile, "cpu-profile", 5*time.Second, "length of the CPU profiles, at most 1m; 0 for none")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if profile < 0 || profile > rpc.MaxCPUProfileSeconds*time.Second || profile%time.Second != 0 {
				return cli.Usagef("--cpu-profile is %v, use whole seconds from 0s to %ds", profile, rpc.MaxCPUProfileSeconds)
			}
			b := &debugBundle{File: "memory-graph-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".tar.gz"}
			if len(args) > 0 {
				b.File = args[0]
			}
			if err := b.create(ctx, c, profile); err != nil {
				return err
			}
			return c.Out.ShowValue(b, func() string {
				return render.Fields("file", b.File, "members", strings.Join(b.Members, "\n"), "missing", strings.Join(b.Problems, "\n"))
			})
		},
	})
}

// create collects the bundle and writes it. It leaves no file if it fails.
func (b *debugBundle) create(ctx context.Context, c *cli.Call, profile time.Duration) error {
	file, err := os.OpenFile(b.File, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = b.collect(ctx, c, profile)
	if err == nil {
		err = b.write(file)
	}
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(b.File))
	}
	return nil
}

func (b *debugBundle) collect(ctx context.Context, c *cli.Call, profile time.Duration) error {
	ids, err := b.collectOverview(ctx, c)
	if err != nil {
		return err
	}
	replies := make([]*pb.ClusterDebugResponse, len(ids))
	failures := make([]error, len(ids))
	var asking sync.WaitGroup
	for i, id := range ids {
		asking.Go(func() {
			for _, address := range c.Addresses() {
				replies[i], failures[i] = memberDiagnostics(ctx, c, address, id, profile)
				if failures[i] == nil {
					return
				}
			}
		})
	}
	asking.Wait()
	b.Members = []string{}
	b.Problems = []string{}
	for i, id := range ids {
		b.addMember(id, replies[i], failures[i])
	}
	if len(b.Problems) > 0 {
		b.files["missing.txt"] = []byte(strings.Join(b.Problems, "\n") + "\n")
	}
	return ctx.Err()
}

// collectOverview adds the cluster's status and health, and returns the ids of the nodes.
func (b *debugBundle) collectOverview(ctx context.Context, c *cli.Call) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, debugCallTimeout)
	defer cancel()
	s, err := c.Cluster.Status(ctx, &pb.ClusterStatusRequest{})
	if err != nil {
		return nil, err
	}
	health, err := c.Cluster.Health(ctx, &pb.ClusterHealthRequest{})
	if err != nil {
		return nil, err
	}
	json := protojson.MarshalOptions{Multiline: true, UseProtoNames: true, EmitDefaultValues: true}
	b.files = map[string][]byte{"status.json": []byte(json.Format(s)), "health.json": []byte(json.Format(health))}
	ids := []string{s.AnsweredBy} // it may not be a member
	for _, m := range s.Members {
		ids = append(ids, m.Id)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// memberDiagnostics asks the node at an address, once, for the diagnostics of a member.
func memberDiagnostics(ctx context.Context, c *cli.Call, address, id string, profile time.Duration) (*pb.ClusterDebugResponse, error) {
	conn, err := c.Dial(address, false)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, profile+debugCallTimeout)
	defer cancel()
	req := &pb.ClusterDebugRequest{NodeId: id, CpuProfileSeconds: uint32(profile / time.Second)}
	return graphgrpc.NewClusterServiceClient(conn).Debug(ctx, req, client.Once())
}

func (b *debugBundle) addMember(id string, reply *pb.ClusterDebugResponse, err error) {
	if err != nil {
		cause, _, _ := strings.Cut(cli.Explain(err), "\n")
		b.Problems = append(b.Problems, id+": "+cause)
	} else {
		b.Members = append(b.Members, id)
	}
	for _, f := range reply.GetFiles() {
		if f.Problem != "" {
			b.Problems = append(b.Problems, fmt.Sprintf("%s/%s: %s", id, f.Name, f.Problem))
		}
		if len(f.Content) > 0 {
			b.files[id+"/"+f.Name] = f.Content
		}
	}
}

func (b *debugBundle) write(w io.Writer) error {
	now := time.Now().Truncate(time.Second) // tar would round it, possibly into the future
	compressed := gzip.NewWriter(w)
	archive := tar.NewWriter(compressed)
	for _, name := range slices.Sorted(maps.Keys(b.files)) {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("the server sent the invalid file name %q", name)
		}
		header := &tar.Header{Name: "memory-graph-debug/" + name, Mode: 0o600, Size: int64(len(b.files[name])), ModTime: now}
		if err := archive.WriteHeader(header); err != nil {
			return err
		}
		if _, err := archive.Write(b.files[name]); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), compressed.Close())
}
