//go:build unix

package examples_test

import (
	"encoding/json"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	piiredactor "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/pii_redactor"
	secretguard "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/secret_guard"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// TestHostileTextsTakeLinearTime repeats the beginnings of findings, which tempt a scanner to read the same bytes again.
func TestHostileTextsTakeLinearTime(t *testing.T) {
	t.Run("pii_redactor", func(t *testing.T) {
		wantLinear(t, piiredactor.New(), []string{
			"1", "1 ", "1-", "a@", "a.", "@a.", "@", "%40", "+1", "DE89", "DE89 ", "phone 1234567", "é", "é@é.", "4111 ",
			"(212) ", "//a:", "://a@b.co", "://a/b@", "'", "[", `{"a":`, "０１２ ", "\u200e", "0171 3920045 no ", "ａ＠",
		})
	})
	t.Run("secret_guard", func(t *testing.T) {
		const pem = "-----BEGIN PRIVATE KEY-----"
		wantLinear(t, secretguard.New(), []string{
			"sk-", "SG.", "eyJ.", "eyJ", pem, "://a:", "password=", "ghs_.", "Bearer ", "AKIA", "a://", ".", "=", `"`, "[",
			`{"a":`, pem + strings.Repeat("Kq3vZ8mT1xWc7RbY5nHd2LpG9sJf4AeU6oVi0QyE", 3), "xoxe", "sk-ant-sk-", `\n`, "%3D",
			"PASSWORD=x1!", "Passwd=", "password=a1&", "password:'", "password=f(", "密码：", pem + strings.Repeat(".", 100),
		})
	})
}

// wantLinear compares one long text with the same number of bytes in 32 short texts. A linear scanner does the same
// work for both, a quadratic one 32 times as much for the long text.
func wantLinear(t *testing.T, p sdk.Plugin, units []string) {
	const pieces, pieceBytes, maxRatio, attempts = 32, 4000, 5, 3
	if err := p.Init(t.Context(), json.RawMessage(`{}`)); err != nil {
		t.Fatal(err)
	}
	for _, unit := range units {
		piece := strings.Repeat(unit, pieceBytes/len(unit))
		small, large := hostileFields(piece), hostileFields(strings.Repeat(piece, pieces))
		for i := range small {
			for attempt := 1; ; attempt++ { // a measurement may be disturbed; quadratic work fails every one
				short, long := hookCPUTime(t, p, small[i], pieces), hookCPUTime(t, p, large[i], 1)
				if long <= maxRatio*short+time.Millisecond {
					break
				}
				if attempt == attempts {
					t.Fatalf("%.40q: one long text took %v of CPU time, %d short ones %v", small[i].Value, long, pieces, short)
				}
			}
		}
	}
}

// hostileFields returns a text as it is, as the start of a mail address, and as values in JSON.
func hostileFields(text string) []sdk.Field {
	escaped := strings.ReplaceAll(text, `"`, `\"`)
	return []sdk.Field{
		{Name: "content", Value: text},
		{Name: "content", Value: text + "@"},
		{Name: "parameters", Value: `{"a":"` + escaped + `"}`},
		{Name: "parameters", Value: `{"phone":"` + escaped + `"}`},
	}
}

// hookCPUTime measures processor time, which counts rescans that allocate nothing and excludes other processes.
func hookCPUTime(t *testing.T, p sdk.Plugin, field sdk.Field, times int) time.Duration {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	began := cpuTime(t)
	for range times {
		call := &sdk.Call{Hook: sdk.BeforeCreateNode, Type: sdk.TypeToolInvocation, Fields: []sdk.Field{field}}
		if err := p.Hook(t.Context(), call); err != nil {
			t.Fatal(err)
		}
	}
	return cpuTime(t) - began
}

func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
