package config

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// These environment variables hold secrets, so no flag takes their values.
const (
	alertURLVariable    = "ALERT_URL"
	alertSecretVariable = "ALERT_SECRET"
)

// Alerts holds the settings of the job that reports regressions.
type Alerts struct {
	settings                  rpc.AlertConfig
	urlFile, urlFromEnv       string
	secretFile, secretFromEnv string
}

func (c *Alerts) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.urlFile, "alert-url-file", "", "file with the URL of a webhook, such as Slack's, that receives alerts on regressions "+
		"and stopped recording (or set the URL in "+alertURLVariable+")")
	f.BoolVar(&c.settings.Enabled, "alerts", false, "check for alerts without a webhook too, for the gauge and the list (ALERTS)")
	f.DurationVar(&c.settings.Interval, "alert-interval", time.Hour, "time between two checks of a tenant (ALERT_INTERVAL)")
	f.DurationVar(&c.settings.Timeout, "alert-timeout", 15*time.Second, "time limit of one request to the webhook (ALERT_TIMEOUT)")
	f.StringVar(&c.secretFile, "alert-secret-file", "", "file with a secret of Standard Webhooks, whsec_..., that signs each alert "+
		"(or set the secret in "+alertSecretVariable+")")
	f.StringVar(&c.settings.ConsoleURL, "alert-console-url", "", "address at which users reach this server, such as "+
		"https://graph.example.com, for the link in an alert (ALERT_CONSOLE_URL)")
	_ = cmd.MarkFlagFilename("alert-url-file")    // the flag exists
	_ = cmd.MarkFlagFilename("alert-secret-file") // the flag exists
}

// Settings returns the settings with the URL and the secret.
func (c *Alerts) Settings() (rpc.AlertConfig, error) {
	url, urlErr := readKey("alert-url-file", c.urlFile, c.urlFromEnv)
	secret, secretErr := readKey("alert-secret-file", c.secretFile, c.secretFromEnv)
	settings := c.settings
	settings.URL = strings.TrimSpace(url)
	settings.Secret = strings.TrimSpace(secret)
	if urlErr == nil && c.urlFile != "" && settings.URL == "" {
		urlErr = errors.New("--alert-url-file: the file is empty")
	}
	if secretErr == nil && c.secretFile != "" && settings.Secret == "" {
		secretErr = errors.New("--alert-secret-file: the file is empty")
	}
	return settings, errors.Join(urlErr, secretErr, settings.Validate())
}

func (c *Alerts) validate() error {
	_, err := c.Settings()
	return err
}
