package operate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

// addHealthURL gives the health command its HTTP form. The container image has no curl, and registry-server and
// vault-server have no gRPC port.
func addHealthURL(p *cli.Program, cmd *cobra.Command) {
	var target string
	cmd.Flags().StringVar(&target, "url", "", "check this HTTP URL instead of a node's API, such as /health of registry-server "+
		"or vault-server; only status 200 passes")
	checkAPI := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		flags := cmd.Flags()
		if !flags.Changed("url") {
			return checkAPI(cmd, args)
		}
		timeout, err := flags.GetDuration("timeout")
		if err != nil {
			return err
		}
		hasOtherFlag := flags.NFlag() == 2 && !flags.Changed("timeout")
		if flags.NFlag() > 2 || hasOtherFlag {
			return cli.Usagef("--url takes no other flag than --timeout")
		}
		u, err := url.Parse(target)
		isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
		if !isHTTP || u.Host == "" {
			return cli.Usagef("--url %q: want http://HOST:PORT/PATH or https://HOST:PORT/PATH", target)
		}
		p.Started = true
		return checkURL(cmd.Context(), p, &http.Client{
			Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}, // no proxy
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}, target)
	}
}

func checkURL(ctx context.Context, p *cli.Program, client *http.Client, target string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }() // the status is the result
	if code := response.StatusCode; code != http.StatusOK {
		return fmt.Errorf("%s answered %d %s", request.URL.Redacted(), code, http.StatusText(code))
	}
	_, err = fmt.Fprintln(p.Stdout, "healthy")
	return err
}
