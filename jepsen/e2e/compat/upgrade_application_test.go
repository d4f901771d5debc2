package compat

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// turnInterval paces the application.
const turnInterval = 50 * time.Millisecond

// An application records and recalls in its own tenant, through the Go client with all addresses and default settings. It
// repeats no call itself.
type application struct {
	client *client.Client
	key    string
	turns  int
}

func newApplication(t *testing.T, operator program, addresses []string) *application {
	operator.retry(t, "tenant", "create", "application")
	key := field(operator.read(t, "key create --tenant application --role admin -o json")[0], "key").(string)
	c, err := client.Dial(addresses...)
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return &application{client: c, key: key}
}

// start runs at least one turn, and more until stop is called. An error fails the test.
func (a *application) start(t *testing.T) (stop func()) {
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+a.key)
	running, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		var slowest time.Duration
		for range time.Tick(turnInterval) {
			began := time.Now()
			if err := a.turn(ctx); err != nil {
				t.Errorf("application, turn %d: %v", a.turns, err)
				return
			}
			slowest = max(slowest, time.Since(began))
			if running.Err() != nil {
				t.Logf("application: %d turns so far; the slowest of this pass took %v", a.turns, slowest)
				return
			}
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// turn records a call, which Recall and usage must then show.
func (a *application) turn(ctx context.Context) error {
	a.turns++
	word := fmt.Sprint("parcel", a.turns)
	user := map[string]string{"user_id": "ada"}
	_, err := a.client.Calls().RecordCall(ctx, &pb.RecordCallRequest{
		SessionKey: word, SessionMetadata: user, Model: "m",
		Input: structpb.NewStringValue("I ordered " + word + "."), Output: structpb.NewStringValue("Noted."),
	})
	if err != nil {
		return err
	}
	recalled, err := graphgrpc.NewMemoryServiceClient(a.client).Recall(ctx, &pb.RecallRequest{Q: word, Metadata: user})
	if err != nil {
		return err
	}
	if !strings.Contains(recalled.GetText(), word) {
		return fmt.Errorf("recalled %q, want %s", recalled.GetText(), word)
	}
	usage, err := graphgrpc.NewUsageServiceClient(a.client).Usage(ctx, &pb.UsageRequest{})
	if err != nil {
		return err
	}
	if rows := usage.GetRows(); len(rows) != 1 || int(rows[0].GetCalls()) != a.turns {
		return fmt.Errorf("usage is %v, want %d calls", rows, a.turns)
	}
	return nil
}
