package cli

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// clusterIDTimeout is how long a server may take to report its cluster id. It may itself wait two seconds for a member.
const clusterIDTimeout = 3 * time.Second

// CheckSameCluster fails if the addresses lead to different clusters, of which a command would use an arbitrary one.
// It skips servers that do not answer or have no cluster yet, and sends nothing if there is only one address.
func (p *Program) CheckSameCluster(ctx context.Context, addresses string) error {
	list, err := client.ParseAddresses(addresses)
	if err != nil || len(list) < 2 {
		return err
	}
	list = list[:min(len(list), client.MaxNodes)]
	ctx, cancel := context.WithTimeout(ctx, clusterIDTimeout)
	defer cancel()
	ids := make([]string, len(list))
	var asking sync.WaitGroup
	for i, address := range list {
		asking.Go(func() { ids[i] = p.clusterIDAt(ctx, address) })
	}
	asking.Wait()

	distinct := map[string]bool{}
	var found []string
	for i, id := range ids {
		if id != "" {
			distinct[id] = true
			found = append(found, fmt.Sprintf("%s is in cluster %s", list[i], render.Sanitize(id)))
		}
	}
	if len(distinct) < 2 {
		return nil
	}
	return fmt.Errorf("the addresses belong to different clusters: %s; give --address the nodes of one cluster. "+
		"If a backup was restored on several nodes, keep one and let the others join it with empty data directories (docs/BACKUP.md)",
		strings.Join(found, ", "))
}

// clusterIDAt returns the cluster id of a server, or "". The command itself reports a server that it cannot use.
func (p *Program) clusterIDAt(ctx context.Context, address string) string {
	conn, err := p.Dial(address, false)
	if err != nil {
		return ""
	}
	defer conn.Close()
	who, err := graphgrpc.NewKeyServiceClient(conn).WhoAmI(ctx, &pb.WhoAmIRequest{}) // every role may ask
	if s, _, _ := Remote(err); s.Code() != codes.Unimplemented {
		return who.GetClusterId()
	}
	status, err := graphgrpc.NewClusterServiceClient(conn).Status(ctx, &pb.ClusterStatusRequest{})
	if err != nil {
		return ""
	}
	return status.GetClusterId()
}
