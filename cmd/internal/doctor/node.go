package doctor

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	dialTimeout    = 3 * time.Second
	maxScrapeBytes = 16 << 20
)

// runningNode is what the node of the data directory reports, if it is running.
type runningNode struct {
	// status and health are nil unless the node answered. err says why a process on the API port did not.
	status *pb.ClusterStatusResponse
	health *pb.ClusterHealthResponse
	err    error
	// jobs are those of the cluster or, without a leader, the failing ones of this node. jobsErr says why there are none.
	jobs    *pb.ClusterJobsResponse
	jobsErr error
	// vectors is the result of the embedding check.
	vectors Finding
	// asked and answered enclose the status call, by this machine's clock.
	asked, answered time.Time
	// metrics holds the node's process_* metrics.
	metrics map[string]float64
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// local returns the address at which this machine reaches a listener.
func local(listen string) string {
	if host, port, err := net.SplitHostPort(listen); err == nil && (host == "" || config.IsUnspecified(host)) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return listen
}

func connect(ctx context.Context, address string) error {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// findNode asks the process on the API port for its status, if the data directory has been used. It does not test the
// directory's lock: taking it could make a starting server fail.
func (d *doctor) findNode(ctx context.Context) (n runningNode) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	c := d.Config
	meta, err := identity.Load(identity.Folder(c.DataDir))
	address := local(hostPort(c.GRPCHost, c.GRPCPort))
	if err != nil || c.GRPCPort == 0 || connect(ctx, address) != nil {
		return n
	}
	transport := insecure.NewCredentials()
	if c.UsesTLS() {
		transport = credentials.NewTLS(d.pinnedTLS())
	}
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(transport), grpc.WithNoProxy())
	if err != nil {
		return runningNode{err: err}
	}
	defer conn.Close()
	if key := cmp.Or(d.APIKey, c.StaticKey()); key != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+key)
	}
	service := graphgrpc.NewClusterServiceClient(conn)
	if n.health, err = service.Health(ctx, &pb.ClusterHealthRequest{}); err != nil {
		return runningNode{err: err}
	}
	n.asked = d.Now()
	if n.status, err = service.Status(ctx, &pb.ClusterStatusRequest{}); err != nil {
		return runningNode{err: err}
	}
	n.answered = d.Now()
	if id := n.status.GetAnsweredBy(); id != meta.NodeID {
		return runningNode{err: fmt.Errorf("node %s answers there, and this is %s", id, meta.NodeID)}
	}
	n.metrics = d.scrape(ctx)
	n.jobs, n.jobsErr = service.Jobs(ctx, &pb.ClusterJobsRequest{LocalFailures: n.status.GetLeader() == ""})
	if n.status.GetLeader() != "" {
		n.vectors = checkVectors(ctx, conn)
	}
	return n
}

var errOtherCertificate = errors.New("its certificate is not that of --tls-cert")

// pinnedTLS accepts only the certificate in --tls-cert, whose CA and host names the node's settings do not give.
func (d *doctor) pinnedTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, // #nosec G402 -- VerifyConnection pins the certificate
		VerifyConnection: func(s tls.ConnectionState) error {
			own, err := readCertificates(d.Config.TLS.CertFile)
			if err == nil && !bytes.Equal(own[0].Raw, s.PeerCertificates[0].Raw) {
				return errOtherCertificate
			}
			return err
		},
	}
}

// scrape returns the process metrics of the node, or nil. Without them, the checks look at this process instead.
func (d *doctor) scrape(ctx context.Context) map[string]float64 {
	c, scheme := d.Config, "http"
	if c.TLS.Metrics {
		scheme = "https"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+local(hostPort(c.MetricsHost, c.MetricsPort))+"/metrics", nil)
	if err != nil || c.MetricsPort == 0 {
		return nil
	}
	reply, err := (&http.Transport{TLSClientConfig: d.pinnedTLS(), DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil
	}
	defer reply.Body.Close()
	metrics := map[string]float64{}
	for lines := bufio.NewScanner(io.LimitReader(reply.Body, maxScrapeBytes)); lines.Scan(); {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if value, err := strconv.ParseFloat(text, 64); err == nil && strings.HasPrefix(name, "process_") {
			metrics[name] = value
		}
	}
	return metrics
}
