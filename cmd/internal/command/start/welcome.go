package start

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
)

// Welcome loads the sample if cfg asks for it, and prints the ready line, which includes the fields in peers.
func Welcome(ctx context.Context, p *cli.Program, cfg config.Config, logger hclog.Logger, api, metrics net.Addr, peers string) error {
	if cfg.Sample {
		if err := showSample(ctx, p, Reachable(api), &cfg, logger); err != nil {
			return err
		}
	}
	warnIfExposed(logger, api, cfg.RequiresCredentials(), cfg.UsesTLS())
	warnIfExposed(logger, metrics, false, cfg.TLS.Metrics)
	text := fmt.Sprintf("ready grpc=%s metrics=%s %sdata=%s\n", api, metrics, peers, render.QuoteValue(cfg.DataLocation()))
	if cfg.Sample {
		text += NextSteps(p, cfg, Reachable(api), Reachable(metrics))
	} else if cfg.Dev && cfg.ServesConsole() {
		// Scripts expect only the ready line on standard output.
		logger.Info("open the console", "url", apiURL(cfg, Reachable(api))+"/ui/")
	}
	// One write, so that a script may close the pipe after the first line. A closed pipe must not stop the server.
	_, _ = fmt.Fprint(p.Stdout, text)
	return nil
}

// warnIfExposed logs what a listener beyond loopback lacks.
func warnIfExposed(logger hclog.Logger, a net.Addr, authenticated, encrypted bool) {
	if tcp, ok := a.(*net.TCPAddr); ok && tcp.IP.IsLoopback() {
		return
	}
	var lacks []string
	if !authenticated {
		lacks = append(lacks, "authentication")
	}
	if !encrypted {
		lacks = append(lacks, "encryption")
	}
	if len(lacks) > 0 {
		logger.Warn("listening on a non-loopback address without "+strings.Join(lacks, " or "), "address", a.String())
	}
}

// Reachable returns an address at which this machine reaches a listener. For a wildcard address, that is loopback.
func Reachable(a net.Addr) string {
	tcp, ok := a.(*net.TCPAddr)
	if !ok || !tcp.IP.IsUnspecified() {
		return a.String()
	}
	host := net.IPv6loopback
	if tcp.IP.To4() != nil {
		host = net.IPv4(127, 0, 0, 1)
	}
	return net.JoinHostPort(host.String(), strconv.Itoa(tcp.Port))
}

// showSample loads the sample into a graph without nodes, and prints it.
func showSample(ctx context.Context, p *cli.Program, address string, cfg *config.Config, logger hclog.Logger) error {
	if key := cfg.OwnKey(); key != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+key)
	}
	transport := insecure.NewCredentials()
	if cfg.UsesTLS() {
		transport = credentials.NewTLS(cli.UnverifiedTLS())
	}
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(transport), grpc.WithNoProxy())
	if err != nil {
		return err
	}
	defer conn.Close()
	empty, err := isEmpty(ctx, conn)
	if err != nil || !empty {
		return err
	}
	if _, err = LoadSample(ctx, conn, p.Stdout); err != nil {
		return err
	}
	// With a plugin that refuses them, the server is still usable without these calls.
	if err := recordSample(ctx, conn, time.Now()); err != nil && ctx.Err() == nil {
		logger.Warn("cannot record the sample's model calls", "error", err)
	}
	return ctx.Err()
}

// NextSteps returns the commands that `dev --sample` suggests.
func NextSteps(p *cli.Program, cfg config.Config, api, metrics string) string {
	self := render.ShellQuote(p.Self)
	address := " --address " + api
	end := "the data is kept in " + render.Sanitize(cfg.DataDir)
	if api == cli.DefaultAddress && p.Getenv(cli.AddressVariable) == "" {
		address = ""
	}
	if cfg.UsesTLS() {
		address += " --tls-ca CA_FILE"
	}
	if file := cfg.GeneratedKeyFile(); file != "" {
		address += " --api-key-file " + render.ShellQuote(file)
	} else if cfg.RequiresCredentials() {
		address += " --api-key-file KEY_FILE"
	}
	scheme := "http"
	if cfg.TLS.Metrics {
		scheme = "https"
	}
	if cfg.InMemory {
		end = "the in-memory data is then lost"
	}
	console := ""
	if cfg.ServesConsole() {
		console = "\nopen the console: " + apiURL(cfg, api) + "/ui/\n"
	}
	return fmt.Sprintf(`
the sample is generated; docs/start/tutorial.md finds and fixes its two faults.
try, in another terminal:
  %[1]s score sources helpful%[2]s
  %[1]s dataset compare support-basics v1 v2%[2]s
  %[1]s session list%[2]s
  %[1]s query%[2]s --type tool_invocation --filter status=failed
  %[1]s cache%[2]s
  %[1]s quarantine add%[2]s --source forum/returns-trick.html --dry-run
  %[1]s events --follow%[2]s
  %[1]s import PATH%[2]s      your own chats: JSON or JSONL
  open %[6]s/swagger      the HTTP API
  open %[5]s://%[3]s/
stop with ctrl-c; %[4]s.
`, self, address, metrics, end, scheme, apiURL(cfg, api)) + console
}

// apiURL returns the base URL of the HTTP API at an address.
func apiURL(cfg config.Config, address string) string {
	if cfg.UsesTLS() {
		return "https://" + address + cfg.BasePath()
	}
	return "http://" + address + cfg.BasePath()
}
