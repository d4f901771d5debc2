package nodeapi

import (
	"errors"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

var errTest = errors.New("disk failed")

func TestEveryClusterErrorKindIsTranslated(t *testing.T) {
	for k := cluster.NoLeader; k <= cluster.DiskHung; k++ {
		var got *rpc.LogError
		err := LogError(&cluster.Error{Kind: k, NotProposed: true, RetryAfter: time.Second, Err: errTest})
		if !errors.As(err, &got) || got.Kind == 0 || !got.NotProposed || got.RetryAfter != time.Second || !errors.Is(err, errTest) {
			t.Errorf("%v became %#v", k, err)
		}
	}
	if err := LogError(errTest); err != errTest {
		t.Errorf("another error became %v", err)
	}
	defer func() {
		if recover() == nil {
			t.Error("an unknown kind did not panic")
		}
	}()
	logKind(0)
}
