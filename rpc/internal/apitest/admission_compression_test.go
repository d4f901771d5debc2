package apitest

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func compressedWith(t *testing.T, name, text string) string {
	var b bytes.Buffer
	w := must[io.WriteCloser](t)(encoding.GetCompressor(name).Compress(&b))
	_, err := io.WriteString(w, text)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

//test:norace
func TestDeflateAndZstdAreAcceptedWithinTheLimits(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	post := func(name, body string) webReply { return w.call("POST /v1/sessions", body, "Content-Encoding", name) }
	const body = `{"metadata": {"k": "packed"}}`
	for _, name := range []string{"deflate", "zstd"} {
		packed := compressedWith(t, name, body)
		post(name, packed).want(200, "packed")
		post(name, "").want(200)
		post(name, packed[:len(packed)-2]).want(400, "cannot read")
		post(name, "not compressed at all").want(400)
		large := strings.Repeat(" ", graph.MaxRequestBytes+1)
		post(name, compressedWith(t, name, strings.Repeat(large, 4))).want(413, "after decompression")

		for range runtime.GOMAXPROCS(0) + 1 { // each frees its slot
			must[*pb.Session](t)(w.CreateSession(w.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"k": "v"}}, grpc.UseCompressor(name)))
		}
		if _, err := w.AddPrompt(w.ctx(), &pb.AddPromptRequest{Content: large}, grpc.UseCompressor(name)); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("%s: got %v, want a refusal of the size", name, err)
		}
	}
	wrapped := compressedWith(t, "deflate", body)
	post("deflate", wrapped[2:len(wrapped)-4]).want(200, "packed")
	const gigabyteWindow = "\x28\xb5\x2f\xfd\x00\xa0\x01\x00\x00"
	post("zstd", gigabyteWindow).want(400, "window")
	post("zstd", compressedWith(t, "zstd", body)+gigabyteWindow).want(400)
}
