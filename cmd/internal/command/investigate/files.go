package investigate

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/savedfile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newFilesCommand(p *cli.Program) *cobra.Command {
	var dir string
	return p.Client(cli.Verb{
		Use: "files RESPONSE", Short: "List or save the photos, documents and audio of a call", Args: cobra.ExactArgs(1),
		Long: `List the files in the input and the output of a call, or save them. RESPONSE is as for memory-graph context.
A saved file has the start of its id in its name, and never replaces another. A file that a message names only by a
URL or by a provider's id is listed as not stored, and is not fetched.`,
		Example: `  memory-graph files chatcmpl-9
  memory-graph files chatcmpl-9 --save ./claim`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&dir, "save", "", "save the files in this `DIRECTORY`, which is created if necessary")
			_ = cmd.MarkFlagDirname("save") // the flag exists
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			traces := graphgrpc.NewTraceServiceClient(c.Conn)
			list, err := cli.ReadReference(ctx, c, args[0], cli.ResponseTarget, func(id string) (*pb.ListMediaResponse, error) {
				return traces.ListMedia(ctx, &pb.ListMediaRequest{ResponseId: id})
			})
			if err != nil {
				return err
			}
			for _, m := range list.Media {
				if dir == "" || m.MediaId == "" {
					continue
				}
				if err := savedfile.Save(ctx, traces, dir, m); err != nil {
					return err
				}
				m.Filename = savedfile.Name(m)
			}
			return c.Out.Show(list, func() string { return filesTable(list.Media, dir) })
		},
	})
}

func filesTable(files []*pb.Media, dir string) string {
	if len(files) == 0 {
		return "This call has no files.\n"
	}
	var rows [][]string
	for _, m := range files {
		if m.MediaId == "" {
			rows = append(rows, []string{m.ContentType, "not stored", fmt.Sprintf("%.200s", m.Reference)})
		} else {
			rows = append(rows, []string{m.ContentType, render.Bytes(uint64(max(0, m.Size))), filepath.Join(dir, m.Filename)})
		}
	}
	const maxPathWidth = 4096
	return render.TableWithCellWidth([]string{"TYPE", "SIZE", "FILE"}, rows, maxPathWidth)
}
