package providers

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// This is compiled and never run. A test in rpc/client compares its second paragraph with the README and the Go guide.
func Example() {
	ctx := context.Background()

	graph, err := client.Dial("localhost:50051")
	if err != nil {
		log.Fatal(err)
	}
	defer graph.Close() // sends the calls that are still queued
	llm := openai.NewClient(option.WithHTTPClient(&http.Client{Transport: graph.Transport(nil)}))
	ctx = client.WithSession(ctx, client.Session{Key: "ticket-42", User: "ada"}) // pass it to llm's calls

	fmt.Println(llm.Chat.Completions.New(ctx, openai.ChatCompletionNewParams{
		Model:    "gpt-4o",
		Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("Is it raining?")},
	}))
}

// This is compiled and never run. The Go guide shows its second paragraph.
func Example_timeout() {
	graph, err := client.Dial("localhost:50051")
	if err != nil {
		log.Fatal(err)
	}
	defer graph.Close()

	base := http.DefaultTransport.(*http.Transport).Clone()
	base.ResponseHeaderTimeout = 10 * time.Minute // it does not limit the length of a stream
	llm := openai.NewClient(option.WithHTTPClient(&http.Client{Transport: graph.Transport(base)}))

	fmt.Println(llm.Models.List(context.Background()))
}
