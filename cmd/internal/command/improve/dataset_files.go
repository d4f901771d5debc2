package improve

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const itemsPerPage = 1000

// An itemLine is a line of a file in the format `items`.
type itemLine struct {
	ID             string          `json:"id,omitempty"`
	Input          json.RawMessage `json:"input,omitempty"`
	ExpectedOutput json.RawMessage `json:"expected_output,omitempty"`
	Metadata       json.RawMessage `json:"metadata,omitempty"`
	Variables      json.RawMessage `json:"variables,omitempty"`

	SourceResponseID string `json:"source_response_id,omitempty"`
	SourceTraceID    string `json:"source_trace_id,omitempty"`
	SourceSpanID     string `json:"source_span_id,omitempty"`
}

// A chatLine is a line in the format `chat`.
type chatLine struct {
	Messages []json.RawMessage `json:"messages"`
	Tools    json.RawMessage   `json:"tools,omitempty"`
}

func roleOf(value json.RawMessage) string {
	var m struct{ Role string }
	_ = json.Unmarshal(value, &m) // any other value has no role
	if !slices.Contains([]string{"system", "developer", "user", "assistant", "tool", "function"}, m.Role) {
		return ""
	}
	return m.Role
}

// chatOf returns a value as messages. One that is not in chat form becomes the content of a message with the role.
func chatOf(text, role string) (line chatLine) {
	value := json.RawMessage(text)
	var parts struct {
		Content   json.RawMessage
		ToolCalls json.RawMessage `json:"tool_calls"`
	}
	switch {
	case text == "":
		return line
	case roleOf(value) != "" && json.Unmarshal(value, &parts) == nil && len(parts.Content)+len(parts.ToolCalls) > 0:
		return chatLine{Messages: []json.RawMessage{value}}
	case json.Unmarshal(value, &line) == nil || json.Unmarshal(value, &line.Messages) == nil:
		if len(line.Messages) > 0 && roleOf(line.Messages[0]) != "" {
			return line
		}
	}
	_ = json.Unmarshal(value, &text) // any value but a string stays JSON text
	return chatLine{Messages: []json.RawMessage{fmt.Appendf(nil, `{"role":%q,"content":%s}`, role, render.CompactJSON(text))}}
}

func exportedLine(item *pb.DatasetItem, format string) any {
	values := item.GetJson()
	if format == "items" {
		return itemLine{
			item.Id, []byte(values.GetInput()), []byte(values.GetExpectedOutput()), []byte(values.GetMetadata()),
			[]byte(values.GetVariables()), item.SourceResponseId, item.SourceTraceId, item.SourceSpanId,
		}
	}
	line := chatOf(values.GetInput(), "user")
	line.Messages = append(line.Messages, chatOf(values.GetExpectedOutput(), "assistant").Messages...)
	return line
}

func newDatasetExportCommand(p *cli.Program) *cobra.Command {
	var format, asOf string
	return p.Client(cli.Verb{
		Use: "export DATASET", Short: "Write a dataset as JSONL or as an Excel workbook", Kind: cli.Download, Args: cobra.ExactArgs(1),
		Long: `Write one line for each item to standard output, oldest first. In the format items, a line has the id, input,
expected_output, metadata, variables and source, so an erasure finds what is imported from it.

The format chat is for fine-tuning. A line has the "messages" and "tools" that the model saw, with the expected output
as the last message. It names no source, so a later erasure may miss its imported item.

The format xlsx is a sheet to edit and import again. It holds 32 MiB of items in 1,000,000 cells, each of at most 32,767
characters. A longer input is left out, and an import keeps the stored one. A dataset that exceeds another limit is refused.`,
		Example: "  memory-graph dataset export support > items.jsonl\n  memory-graph dataset export support --format chat > train.jsonl",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&format, "format", "items", "items, chat or xlsx")
			cmd.Flags().StringVar(&asOf, "as-of", "", "export the items as they were at this time, or this long ago")
			p.AddTimeZoneFlag(cmd.Flags())
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if format != "chat" && format != "items" && format != "xlsx" {
				return cli.Usagef("--format %q: want items, chat or xlsx", format)
			}
			if format == "xlsx" && p.TerminalWidth() > 0 {
				return cli.Usagef("a workbook is binary: redirect it to a file, as in > cases.xlsx")
			}
			if args[0] == "" {
				return cli.Usagef("the name of the dataset is empty")
			}
			at, err := c.ParseTime("as-of", asOf)
			if err != nil {
				return err
			}
			return ExportItems(ctx, c, &pb.ListDatasetItemsRequest{Dataset: args[0], AsOf: at}, format)
		},
	})
}

// ExportItems writes the items that a request selects to standard output, in the format chat, items or xlsx.
func ExportItems(ctx context.Context, c *cli.Call, req *pb.ListDatasetItemsRequest, format string) error {
	req.AsJson = true
	req.ChatRequest = format == "xlsx"
	req.Limit = itemsPerPage
	out := json.NewEncoder(c.Stdout)
	out.SetEscapeHTML(false)
	workbook := &sheet{questions: map[string]string{}}
	for reply, err := range client.Pages(ctx, datasets(c).ListItems, req) {
		if err != nil {
			return err
		}
		for _, item := range reply.GetItems() {
			if item.Incomplete {
				fmt.Fprintf(c.Stderr, "warning: item %q lacks a part of what the model saw\n", item.Id)
			}
			if format == "xlsx" {
				workbook.add(item)
			} else if err := out.Encode(exportedLine(item, format)); err != nil {
				return fmt.Errorf("write item %q: %w", item.Id, err)
			}
		}
		if workbook.size > maxSheetBytes {
			return cli.Usagef("cannot write .xlsx: the items have more than %d MiB; %s", maxSheetBytes>>20, sheetAlternative)
		}
	}
	if format == "xlsx" {
		return workbook.write(c)
	}
	return nil
}
