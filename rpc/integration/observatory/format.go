package observatory

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// Format is the protocol of a receiver.
type Format string

// The formats: OpenTelemetry logs as protobuf over HTTP, and this project's JSON.
const (
	OTLP    Format = "otlp"
	Webhook Format = "webhook"
)

// ParseFormat reads the name of a format.
func ParseFormat(name string) (Format, error) {
	switch f := Format(name); f {
	case OTLP, Webhook:
		return f, nil
	}
	return "", fmt.Errorf("unknown observatory format %q: use %s or %s", name, OTLP, Webhook)
}

// logsPath is the path at which collectors receive logs.
const logsPath = "/v1/logs"

// path returns what to append to the URL: the path for logs if the URL has none, or its trailing slash, which the
// client drops.
func (f Format) path(target string) string {
	u, err := url.Parse(target)
	if err == nil && f == OTLP && strings.Trim(u.Path, "/") == "" {
		return logsPath
	}
	if strings.HasSuffix(target, "/") {
		return "/"
	}
	return ""
}

// signatureHeader has the signature in the form of GitHub's webhooks, which many receivers can check already.
const signatureHeader = "X-Hub-Signature-256"

// hook is the form of a webhook: {"events":[…]}.
type hook struct {
	json func(*pb.Event) ([]byte, error)
	key  outbound.Key
}

func (h *hook) write(_ string, events []Event) ([]byte, error) {
	var b bytes.Buffer
	b.WriteString(`{"events":[`)
	for i, e := range events {
		text, err := h.json(e.Event)
		if err != nil {
			return nil, err
		}
		if i > 0 {
			b.WriteByte(',')
		}
		b.Write(text)
	}
	b.WriteString("]}")
	return b.Bytes(), nil
}

func (h *hook) head(body []byte) http.Header {
	head := http.Header{"Content-Type": {"application/json"}}
	if !h.key.IsZero() {
		head.Set(signatureHeader, "sha256="+hex.EncodeToString(h.key.Sign(body)))
	}
	return head
}

// read treats every successful response as accepting all events.
func (*hook) read([]byte) (refused int, why string, err error) { return 0, "", nil }
