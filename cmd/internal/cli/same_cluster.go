package cli

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// askTimeout is how long a server may take to name its cluster. It may itself wait two seconds for a member.
const askTimeout = 3 * time.Second

// CheckSameCluster fails if the addresses lead to different clusters, of which a command would use an arbitrary one.
// It skips servers that do not answer or have no cluster yet, and sends nothing if there is only one address.
func (p *Program) CheckSameCluster(ctx context.Context, addresses string) error {
	list, err := client.ParseAddresses(addresses)
	if err != nil {
		return err
	}
	distinct := map[string]bool{}
	var found []string
	for i, id := range p.clusterIDs(ctx, list) {
		if id != "" {
			distinct[id] = true
			found = append(found, fmt.Sprintf("%s is in cluster %s", list[i], render.Sanitize(id)))
		}
	}
	if len(distinct) < 2 {
		return nil
	}
	return fmt.Errorf("the addresses belong to different clusters: %s; give --address the nodes of one cluster. "+
		"If a backup was restored on several nodes, keep one and let the others join it with empty data directories (docs/operate/backup.md)",
		strings.Join(found, ", "))
}

// clusterIDs asks each of several servers concurrently, and returns their answers in order. It does not ask a single server.
func (p *Program) clusterIDs(ctx context.Context, addresses []string) []string {
	if len(addresses) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answers := make([]string, min(len(addresses), client.MaxNodes))
	var asking sync.WaitGroup
	for i := range answers {
		asking.Go(func() {
			conn, err := p.Dial(addresses[i], false)
			if err != nil {
				return // the command itself reports a server that it cannot use
			}
			defer conn.Close()
			answers[i] = clusterIDAt(ctx, conn)
		})
	}
	asking.Wait()
	return answers
}

// clusterIDAt returns the cluster id of a server, or "".
func clusterIDAt(ctx context.Context, conn grpc.ClientConnInterface) string {
	who, err := graphgrpc.NewKeyServiceClient(conn).WhoAmI(ctx, &pb.WhoAmIRequest{}) // every role may ask
	if err != nil {
		return ""
	}
	return who.GetClusterId()
}
