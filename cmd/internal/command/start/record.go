package start

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxCallFileBytes bounds the input of `record`.
const maxCallFileBytes = 256 << 20

func newRecordCommand(p *cli.Program) *cobra.Command {
	var file, sessionKey, environment, release string
	var tags []string
	return p.Client(cli.Verb{
		Use: "record [FILE]", Short: "Record model calls, given as JSON", Args: cobra.MaximumNArgs(1), Kind: cli.Write,
		Long: `Record model calls, given as JSON: one object, an array, or one object per line. Each holds the whole
conversation that the model was sent, in any provider's form; only what is new is stored. Recording a call again
changes nothing. Without FILE, the calls are read from standard input.`,
		Example: `  memory-graph record call.json
  memory-graph record --session-key ticket-4711 --file calls.jsonl`,
		Flags: func(cmd *cobra.Command) {
			cli.AddFileFlag(cmd, &file, "the calls")
			cmd.Flags().StringVar(&sessionKey, "session-key", "", "session key for calls that have no session")
			cmd.Flags().StringVar(&environment, "environment", "", "environment for calls that have none")
			cmd.Flags().StringVar(&release, "release", "", "release for calls that have none")
			cmd.Flags().StringArrayVar(&tags, "tag", nil, "tag to add to each call; may be repeated")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if len(args) > 0 && file != cli.StandardInput {
				return cli.Usagef("give the file either as an argument or with --file")
			} else if len(args) > 0 {
				file = args[0]
			}
			calls, err := readCalls(p, file)
			if err != nil {
				return err
			}
			if len(calls) > 1 && c.IdempotencyKey != "" {
				return cli.Usagef("--idempotency-key is for one call, but %s has %d", file, len(calls))
			}
			for i, req := range calls {
				if req.SessionKey == "" && req.SessionId == "" {
					req.SessionKey = sessionKey
				}
				req.Environment = cmp.Or(req.Environment, environment)
				req.Release = cmp.Or(req.Release, release)
				req.Tags = append(req.Tags, tags...)
				reply, err := c.Calls.RecordCall(ctx, req)
				if err != nil && len(calls) > 1 {
					return fmt.Errorf("call %d of %d (the earlier ones are recorded): %w", i+1, len(calls), err)
				} else if err != nil {
					return err
				}
				if len(calls) == 1 {
					return c.Out.Show(reply, func() string { return render.RecordedCall(reply) })
				}
				if err := c.Out.Item(func() ([]byte, error) { return render.Marshal(reply) }, func() string { return render.RecordedCallLine(reply) }); err != nil {
					return err
				}
			}
			return nil
		},
	})
}

// readCalls reads a sequence of JSON values, each a call or an array of calls.
func readCalls(p *cli.Program, file string) ([]*pb.RecordCallRequest, error) {
	raw, err := p.ReadTextAtMost(file, maxCallFileBytes)
	if err != nil {
		return nil, err
	}
	var calls []*pb.RecordCallRequest
	for values := json.NewDecoder(bytes.NewReader(raw)); ; {
		var value json.RawMessage
		if err := values.Decode(&value); errors.Is(err, io.EOF) && len(calls) > 0 {
			return calls, nil
		} else if errors.Is(err, io.EOF) {
			return nil, cli.Usagef("%s has no call", file)
		} else if err != nil {
			return nil, cli.Usagef("%s: call %d: %w", file, len(calls)+1, err)
		}
		var objects []json.RawMessage
		if value[0] != '[' || json.Unmarshal(value, &objects) != nil {
			objects = []json.RawMessage{value}
		}
		for _, object := range objects {
			req := &pb.RecordCallRequest{}
			if err := protojson.Unmarshal(textfile.QuoteLargeIntegers(object), req); err != nil {
				return nil, cli.Usagef("%s: call %d: %w", file, len(calls)+1, err)
			}
			if req.OrderJson == "" {
				req.OrderJson = settingsOf(object)
			}
			calls = append(calls, req)
		}
	}
}

// settingsOf returns the JSON of a call's tools and settings if they have a schema, whose order decoding loses.
func settingsOf(call json.RawMessage) string {
	var settings struct {
		Tools, Parameters json.RawMessage
		Input             map[string]json.RawMessage
	}
	_ = json.Unmarshal(call, &settings) // an input that is no object has no settings
	for _, name := range []string{"messages", "contents", "input"} {
		delete(settings.Input, name)
	}
	text, _ := json.Marshal(settings) // it was decoded
	if !bytes.Contains(text, []byte(`"properties"`)) {
		return ""
	}
	return string(text)
}
