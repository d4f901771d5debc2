package nodeapi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// maxDebugBytes bounds the files of one member, so that they fit into a reply.
const maxDebugBytes = 3 << 20

type diagnostics struct {
	settings string
	metrics  prometheus.Gatherer
}

// SetDiagnostics sets what ClusterService.Debug reports besides status and profiles. settings must be redacted.
func (a *Admin) SetDiagnostics(settings string, metrics prometheus.Gatherer) {
	a.local.diagnostics.Store(&diagnostics{settings, metrics})
}

// Debug runs on the named member.
func (a *forwardingAdmin) Debug(ctx context.Context, req *pb.ClusterDebugRequest) (*pb.ClusterDebugResponse, error) {
	if a.isLocal(req.GetNodeId()) {
		return a.localAdmin.Debug(ctx, req)
	}
	return callMember(a, req.GetNodeId(), func(c graphgrpc.ClusterServiceClient) (*pb.ClusterDebugResponse, error) {
		return c.Debug(ctx, req)
	})
}

// Debug returns the diagnostics of this node. The profiles hold call stacks and counts, but no arguments or memory contents.
func (a *localAdmin) Debug(ctx context.Context, req *pb.ClusterDebugRequest) (*pb.ClusterDebugResponse, error) {
	reply := &pb.ClusterDebugResponse{NodeId: a.node.Identity().NodeID}
	d := a.diagnostics.Load()
	if d == nil {
		return nil, memberStateError(reply.NodeId, errors.New("the node is still starting"))
	}
	left := maxDebugBytes
	add := func(name string, write func(io.Writer) error) {
		file := debugFile(name, left, write)
		left -= len(file.Content)
		reply.Files = append(reply.Files, file)
	}
	status := protojson.MarshalOptions{Multiline: true, UseProtoNames: true, EmitDefaultValues: true}.Format(a.node.OwnPeerStatus())
	reply.Files = []*pb.ClusterDebugFile{
		{Name: "status.json", Content: []byte(status)}, {Name: "settings.yaml", Content: []byte(d.settings)},
	}
	add("goroutines.txt", func(w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) })
	add("heap.pprof", func(w io.Writer) error { return pprof.Lookup("heap").WriteTo(w, 0) })
	add("metrics.txt", func(w io.Writer) error { return writeMetrics(w, d.metrics) })
	if seconds := req.GetCpuProfileSeconds(); seconds > 0 {
		add("cpu.pprof", func(w io.Writer) error { return writeCPUProfile(ctx, w, time.Duration(seconds)*time.Second) })
	}
	return reply, ctx.Err()
}

func debugFile(name string, maxBytes int, write func(io.Writer) error) *pb.ClusterDebugFile {
	file := &pb.ClusterDebugFile{Name: name}
	var content bytes.Buffer
	if err := write(&content); err != nil {
		file.Problem = err.Error()
	}
	if content.Len() > maxBytes {
		file.Problem = fmt.Sprintf("has %d bytes, and only %d fit into the reply", content.Len(), maxBytes)
		return file
	}
	file.Content = content.Bytes()
	return file
}

func writeCPUProfile(ctx context.Context, w io.Writer, length time.Duration) error {
	if err := pprof.StartCPUProfile(w); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	select {
	case <-time.After(length):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ownLabels are the metric labels whose values never come from a client.
var ownLabels = strings.Fields(`asked change check code error_type event hook index kind member method name node_state
	operation peer_id plugin reason result role rpc rpcType status version`)

// writeMetrics writes the metrics in Prometheus' text format. It omits the usage gauges, which describe the recorded calls,
// and replaces the values of all labels but ownLabels with numbers, so that the series stay distinct.
func writeMetrics(w io.Writer, from prometheus.Gatherer) error {
	families, incomplete := from.Gather()
	numbers := map[string]int{}
	for _, family := range families {
		if strings.HasPrefix(family.GetName(), "memory_graph_usage_") {
			continue
		}
		family = proto.CloneOf(family) // its labels belong to the collectors
		for _, metric := range family.Metric {
			for _, label := range metric.Label {
				if slices.Contains(ownLabels, label.GetName()) {
					continue
				}
				if numbers[label.GetValue()] == 0 {
					numbers[label.GetValue()] = len(numbers) + 1
				}
				label.Value = new(fmt.Sprint("redacted-", numbers[label.GetValue()]))
			}
		}
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	if incomplete != nil {
		return errors.New("some metrics could not be read") // the cause may quote labels
	}
	return nil
}
