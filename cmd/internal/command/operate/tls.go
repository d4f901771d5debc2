package operate

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/certgen"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
)

const (
	defaultCertValidity = 365 * 24 * time.Hour
	defaultCAValidity   = 10 * defaultCertValidity
)

// certOptions are the flags that the tls commands share.
type certOptions struct {
	dir, output string
	validFor    time.Duration
	force       bool
}

func (o *certOptions) addFlags(cmd *cobra.Command, validFor time.Duration) {
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "./tls", "directory of the CA and its certificates")
	f.DurationVar(&o.validFor, "valid-for", validFor, "validity period, such as 90d")
	f.StringVarP(&o.output, "output", "o", string(render.FormatTable), "table, json or yaml")
	_ = cmd.MarkFlagDirname("dir")
}

func (o *certOptions) addLeafFlags(cmd *cobra.Command) {
	o.addFlags(cmd, defaultCertValidity)
	cmd.Flags().BoolVar(&o.force, "force", false, "replace an existing certificate and its key, to renew it")
}

func newTLSCommand(p *cli.Program) *cobra.Command {
	var o certOptions
	var hosts []string
	cmd := &cobra.Command{
		Use: "tls", Short: "Create a CA and TLS certificates for servers and clients", Args: cobra.NoArgs,
		Long: `tls creates what is needed to try TLS: a CA (ca.pem, ca.key) unless the directory has one, a server certificate
(server.pem, server.key), and a client certificate with the role operator (client.pem, client.key). Its
subcommands create one certificate each. Anyone who has ca.key can issue certificates: keep it off the servers.`,
		Example: `  memory-graph tls
  memory-graph dev --tls-cert tls/server.pem --tls-key tls/server.key
  memory-graph session list --tls-ca tls/ca.pem`,
		RunE: func(*cobra.Command, []string) error {
			server, serverErr := certgen.Server("server", hosts)
			client, clientErr := certgen.Client("client", "default", "operator")
			return createCertificates(p, o, errors.Join(serverErr, clientErr), func() ([]certgen.Files, error) {
				return issueWithNewCA(o, server, client)
			})
		},
	}
	o.addLeafFlags(cmd)
	cmd.Flags().StringSliceVar(&hosts, "host", []string{"localhost", "127.0.0.1", "::1"},
		"host names and IP addresses of the server certificate")
	cmd.AddCommand(newTLSCACommand(p), newTLSServerCommand(p), newTLSClientCommand(p))
	return cmd
}

func newTLSCACommand(p *cli.Program) *cobra.Command {
	var o certOptions
	cmd := &cobra.Command{
		Use: "ca", Short: "Create a CA", Args: cobra.NoArgs, Example: "  memory-graph tls ca --dir tls",
		RunE: func(*cobra.Command, []string) error {
			return createCertificates(p, o, nil, func() ([]certgen.Files, error) {
				files, err := certgen.CreateCA(o.dir, o.validFor)
				return []certgen.Files{files}, err
			})
		},
	}
	o.addFlags(cmd, defaultCAValidity)
	return cmd
}

func newTLSServerCommand(p *cli.Program) *cobra.Command {
	var o certOptions
	var name string
	cmd := &cobra.Command{
		Use: "server HOST...", Short: "Create a server certificate for host names and IP addresses", Args: cobra.MinimumNArgs(1),
		Example: `  memory-graph tls server graph.example.com 10.0.0.1 --name n1
  memory-graph tls server memory-graph '*.memory-graph-peers' localhost --force`,
		RunE: func(_ *cobra.Command, args []string) error {
			request, err := certgen.Server(name, strings.Split(strings.Join(args, ","), ","))
			return createCertificates(p, o, err, func() ([]certgen.Files, error) { return issue(o, request) })
		},
	}
	o.addLeafFlags(cmd)
	cmd.Flags().StringVar(&name, "name", "server", "base name of the two files")
	return cmd
}

func newTLSClientCommand(p *cli.Program) *cobra.Command {
	var o certOptions
	var tenant, role string
	cmd := &cobra.Command{
		Use: "client NAME", Short: "Create a client certificate", Args: cobra.ExactArgs(1),
		Long: `client creates NAME.pem and NAME.key. The certificate's subject is CN=NAME, O=TENANT, OU=ROLE. A server that has
the CA in --tls-ca accepts it as a credential with that name, tenant and role.`,
		Example: "  memory-graph tls client billing-app --tenant acme --role writer",
		RunE: func(_ *cobra.Command, args []string) error {
			request, err := certgen.Client(args[0], tenant, role)
			return createCertificates(p, o, err, func() ([]certgen.Files, error) { return issue(o, request) })
		},
	}
	o.addLeafFlags(cmd)
	cmd.Flags().StringVar(&tenant, "tenant", "default", "tenant of the credential")
	cmd.Flags().StringVar(&role, "role", "", "role of the credential: "+strings.Join(certgen.Roles(), ", "))
	_ = cmd.MarkFlagRequired("role")
	setting.SetChoices(cmd, "role", certgen.Roles()...)
	return cmd
}

// createCertificates reports invalid, or the problems of the shared flags, as a usage error. Otherwise it calls create
// and prints the files.
func createCertificates(p *cli.Program, o certOptions, invalid error, create func() ([]certgen.Files, error)) error {
	format, err := cli.ParseOutput(o.output)
	problems := []error{invalid, err}
	if o.dir == "" {
		problems = append(problems, errors.New("--dir is empty"))
	}
	if o.validFor < time.Second {
		problems = append(problems, fmt.Errorf("--valid-for is %v, must be at least 1s", o.validFor))
	}
	if err := errors.Join(problems...); err != nil {
		return cli.UsageError{Err: err}
	}
	p.Started = true
	created, err := create()
	if err != nil {
		return err
	}
	out := &render.Printer{W: p.Stdout, Format: format, Width: cmp.Or(p.TerminalWidth(), render.DefaultWidth)}
	return out.ShowValue(map[string]any{"certificates": created}, func() string {
		var blocks []string
		for _, f := range created {
			blocks = append(blocks, render.Fields("certificate", f.Cert, "key", f.Key, "subject", f.Subject,
				"hosts", strings.Join(f.Hosts, ", "), "expires", f.Expires.Format(time.RFC3339)))
		}
		return strings.Join(blocks, "\n")
	})
}

// issueWithNewCA is like issue, but first creates a CA if the directory has none.
func issueWithNewCA(o certOptions, requests ...certgen.Request) ([]certgen.Files, error) {
	for _, r := range requests {
		if err := r.CheckAbsent(o.dir); err != nil && !o.force {
			return nil, err
		}
	}
	var created []certgen.Files
	switch ca, err := certgen.CreateCA(o.dir, max(defaultCAValidity, o.validFor)); {
	case err == nil:
		created = append(created, ca)
	case !errors.Is(err, fs.ErrExist):
		return nil, err
	}
	issued, err := issue(o, requests...)
	return append(created, issued...), err
}

// issue has the directory's CA sign the certificates.
func issue(o certOptions, requests ...certgen.Request) (issued []certgen.Files, err error) {
	ca, err := certgen.OpenCA(o.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w; name the CA's directory with --dir, or create a CA with: memory-graph tls ca", err)
	} else if err != nil {
		return nil, err
	}
	for _, r := range requests {
		files, err := ca.Issue(r, o.validFor, o.force)
		if err != nil {
			return nil, err
		}
		issued = append(issued, files)
	}
	return issued, nil
}
