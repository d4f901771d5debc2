package config

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
)

// ObservatoryKeyVariable is the environment variable that holds the observatory's API key.
const ObservatoryKeyVariable = "OBSERVATORY_API_KEY"

// Observatory holds the settings of the event export: the collector or webhook to which the leader sends events.
type Observatory struct {
	url, format, keyFile string
	// keyFromEnv is the value of OBSERVATORY_API_KEY.
	keyFromEnv string
	// serviceName and header come from OTEL_* variables.
	serviceName string
	header      http.Header
}

func (c *Observatory) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.url, "observatory-url", "",
		"OpenTelemetry collector or webhook that receives every event, such as http://localhost:4318; "+
			"empty disables the export (OBSERVATORY_URL)")
	f.StringVar(&c.format, "observatory-format", string(observatory.OTLP),
		"format of exported events: otlp or webhook (OBSERVATORY_FORMAT)")
	f.StringVar(&c.keyFile, "observatory-api-key-file", "",
		"file with the collector's API key or the webhook's signing key "+
			"(or set the key in "+ObservatoryKeyVariable+")")
	_ = cmd.MarkFlagFilename("observatory-api-key-file")
	setting.SetChoices(cmd, "observatory-format", string(observatory.OTLP), string(observatory.Webhook))
}

// resolve reads the OTEL_* variables that apply to the observatory. OTEL_EXPORTER_OTLP_HEADERS does not: it holds the
// credentials for OTEL_EXPORTER_OTLP_ENDPOINT, which may be another host.
func (c *Observatory) resolve(env *otelEnv) {
	if c.url != "" && c.format == string(observatory.OTLP) {
		c.serviceName = env.serviceName()
		c.header = env.headers("OTEL_EXPORTER_OTLP_LOGS_HEADERS")
	}
}

// NewSender adds the settings to the given configuration and returns a sender, or nil if no observatory is configured.
// It sends no request.
func (c *Observatory) NewSender(cfg observatory.Config) (*observatory.Sender, error) {
	format, err := observatory.ParseFormat(c.format)
	if err != nil {
		return nil, fmt.Errorf("--observatory-format: %w", err)
	}
	cfg.Host.Key, err = readAPIKey("observatory", "observatory-api-key-file", c.keyFile, c.keyFromEnv)
	if err != nil {
		return nil, err
	}
	if c.url == "" {
		if !cfg.Host.Key.IsZero() {
			return nil, errors.New("an observatory API key is set without an observatory: set --observatory-url")
		}
		return nil, nil
	}
	cfg.Host.URL = c.url
	cfg.Format = format
	cfg.JSON = render.EventJSON
	cfg.ServiceName = c.serviceName
	cfg.Header = c.header
	sender, err := observatory.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("--observatory-url: %w", err)
	}
	return sender, nil
}

func (c *Observatory) validate() error {
	_, err := c.NewSender(observatory.Config{})
	return err
}
