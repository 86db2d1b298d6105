package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestExecOffersRunForAServiceThatIsNotRunning(t *testing.T) {
	t.Parallel()
	c := modeltest.NewCluster(t, 1)
	c.Run(modeltest.Service("queue", ""))
	queue := c.Instance("queue")
	queue.Phase = state.Failed
	c.S.Instances = c.S.Instances.Set(queue.Key, queue)
	_, err := instanceToEnter(c.S, queue.Node, api.ExecRequest{Service: "queue"})
	if e, ok := errors.AsType[*api.Error](err); !ok || !strings.Contains(e.Message, "is not running") || !strings.Contains(e.Hint, "isonomia run queue") {
		t.Errorf("exec answers %#v", err)
	}
}
