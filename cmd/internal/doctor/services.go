package doctor

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

const (
	day = 24 * time.Hour
	// A certificate should be renewed when it has less than renewBefore left, and less than a third of its lifetime.
	renewBefore = 30 * day
	// absentArchive is an id that no archive has. Looking it up tests the vault's address and credentials.
	absentArchive = "doctor-probe"
)

// readCertificates returns the certificates of a PEM file, at least one. Validation has bounded its size.
func readCertificates(path string) (all []*x509.Certificate, err error) {
	text, err := os.ReadFile(path) // #nosec G304 -- the operator's setting
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		all = append(all, c)
	}
	if all == nil {
		return nil, fmt.Errorf("%s holds no certificate", path)
	}
	return all, nil
}

func (d *doctor) certificates(context.Context) (all []Finding) {
	c, peer := d.Config, d.Config.Peers.CertificateFiles()
	for _, file := range []struct{ flag, path string }{
		{"--tls-cert", c.TLS.CertFile}, {"--tls-ca", c.TLS.ClientCAFile}, {"--peer-cert", peer.Certificate}, {"--peer-ca", peer.Authorities},
	} {
		if file.path == "" {
			continue
		}
		certificates, err := readCertificates(file.path)
		if err != nil {
			all = append(all, found(Fail, "%s: %v", file.flag, err).fix("replace the file"))
			continue
		}
		first := slices.MinFunc(certificates, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		left := first.NotAfter.Sub(d.Now())
		f := found(OK, "%s: %q expires at %s", file.flag, first.Subject.CommonName, first.NotAfter.UTC().Format(time.RFC3339))
		if left < min(renewBefore, first.NotAfter.Sub(first.NotBefore)/3) {
			f.Status, f.Fix = Warn, "renew it in "+file.path+"; the node reloads the file"
		}
		all = append(all, f)
		if file.flag == "--tls-cert" {
			all = append(all, checkNames(certificates[0], c.GRPCHost, c.Peers.PeerAddr))
		}
	}
	if all == nil {
		return one(found(Skipped, "none is configured"))
	}
	return all
}

// checkNames compares the API certificate with the host that the node advertises to clients. A mismatch is only a
// warning if clients may use another name: the certificate has a DNS name, or the node listens on every address.
func checkNames(leaf *x509.Certificate, listenHost, peerAddr string) Finding {
	names := slices.Clone(leaf.DNSNames)
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}
	host, everywhere := listenHost, listenHost == "" || config.IsUnspecified(listenHost)
	if everywhere {
		var err error
		if host, _, err = net.SplitHostPort(peerAddr); err != nil {
			return found(Skipped, "--tls-cert is for %q; the settings do not say which host clients use", names)
		}
	}
	if leaf.VerifyHostname(host) == nil {
		return found(OK, "--tls-cert names %s", host)
	}
	f := found(Fail, "--tls-cert is for %q, not for this node's %s", names, host).
		fix("clients that connect to %s reject it; create one with: memory-graph tls server %[1]s", host)
	if everywhere || slices.ContainsFunc(leaf.DNSNames, func(name string) bool { return !config.IsLoopbackHost(name) }) {
		f.Status = Warn
	}
	return f
}

func (d *doctor) vault(ctx context.Context) []Finding {
	v, _, err := d.Config.Archive.OpenVault("", nil)
	if err == nil && v == nil {
		return one(found(Skipped, "none is configured, so idle sessions stay in the graph"))
	}
	if err == nil {
		defer v.Close()
		_, err = v.Stat(ctx, absentArchive)
	}
	if err != nil && !errors.Is(err, vault.ErrNotFound) {
		return one(found(Fail, "%v", err).fix("check that the vault is up, and --vault-url and its credentials"))
	}
	return one(found(OK, "it answers, and accepts the credentials for reading"))
}

func (d *doctor) backups(ctx context.Context) []Finding {
	c := d.Config.Backups
	if c.To == "" {
		return one(found(Warn, "no backups are scheduled").fix("set --backup-to, unless you run memory-graph backup follow"))
	}
	repository, err := depot.Open(c.To, config.S3Access())
	var all []depot.Backup
	if err == nil {
		defer repository.Close()
		all, err = repository.List(ctx)
	}
	if err != nil {
		return one(found(Fail, "%v", err).fix("check --backup-to and its credentials"))
	}
	return one(checkBackupAge(all, d.node.status.GetLineage(), c.Interval, d.Now()))
}

// checkBackupAge checks the age of the newest verified backup of a lineage, or of any if lineage is empty.
func checkBackupAge(all []depot.Backup, lineage string, interval time.Duration, now time.Time) Finding {
	const look = `search the leader's log for "scheduled backup failed", and check that memory-graph cluster jobs shows backups running`
	all = slices.DeleteFunc(all, func(b depot.Backup) bool { return b.Verdict != depot.Good || lineage != "" && b.Lineage != lineage })
	if len(all) == 0 {
		return found(Warn, "there is no verified backup of this cluster yet").fix("the leader takes one soon after its start; otherwise %s", look)
	}
	newest := slices.MaxFunc(all, func(a, b depot.Backup) int { return a.Taken.Compare(b.Taken) })
	age := now.Sub(newest.Taken).Round(time.Second)
	f := found(OK, "the newest verified backup is %v old and has %s; the interval is %v", age, render.Bytes(uint64(max(newest.Bytes, 0))), interval)
	if age/2 > interval {
		f.Status, f.Fix = Fail, look
	}
	return f
}

// A job keeps failing once it has failed persistentTries times in a row, or for persistentAfter.
const (
	persistentTries = 3
	persistentAfter = 15 * time.Minute
)

func (d *doctor) jobs(context.Context) (all []Finding) {
	for _, j := range d.node.jobs.GetJobs() {
		if j.GetFailure() == "" {
			continue
		}
		f := found(Warn, "%s on %s: %s", j.GetName(), j.GetNodeId(), j.GetDetail()).
			fix("correct the cause; the log of %s may have more detail", j.GetNodeId())
		since := j.GetFailingSince()
		if j.GetTries() >= persistentTries || since != nil && d.Now().Sub(since.AsTime()) >= persistentAfter {
			f.Status = Fail
		}
		all = append(all, f)
	}
	switch {
	case all != nil:
		return all
	case d.node.jobsErr != nil:
		return one(found(Warn, "cannot list the jobs: %v", d.node.jobsErr).fix("see memory-graph cluster health"))
	case d.node.status.GetLeader() == "":
		return one(found(Skipped, "this check needs a running node, a leader and an operator's key"))
	}
	return one(found(OK, "no background job is failing"))
}
