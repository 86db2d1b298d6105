package node

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/quantity"
)

// ServiceLog limits how much log output the node keeps of each service. The zero value of a field means its default.
type ServiceLog struct {
	Rate  int    // sustained limit, in lines per second
	Burst int    // maximum number of lines in one burst
	Size  string // total size of a service's log files, such as "1GiB"
}

func (l ServiceLog) parseLogLimits() (logs.Allowance, error) {
	a := logs.Allowance{Rate: l.Rate, Burst: l.Burst}
	if l.Size != "" {
		amount, err := quantity.Parse(l.Size)
		if a.Size = amount / quantity.Milli; err != nil || a.Size == 0 {
			return a, fmt.Errorf("%q is not a size such as 500MiB or 2GB (--service-log-size)", l.Size)
		}
	}
	return a, a.Check()
}

// sendLogLimitsToKeeper passes the log limits to the process supervisor. The agent must start on a full disk too, so it retries in the background.
func (n *Node) sendLogLimitsToKeeper(ctx context.Context) {
	a, err := n.cfg.ServiceLog.parseLogLimits()
	if err == nil {
		err = keeper.SetAllowance(n.cfg.Dir, a)
	}
	if err != nil {
		n.log.Warn("cannot change the size limit of service logs; the previous limit still applies", "err", err)
	}
	if feature.IsTransient(err) {
		ctx, stop := context.WithCancel(ctx)
		n.onClose(stop)
		go n.retryLogLimits(ctx, a)
	}
}

func (n *Node) retryLogLimits(ctx context.Context, a logs.Allowance) {
	for retry := (wait.Backoff{First: time.Second, Most: time.Minute}); retry.Wait(ctx) == nil; {
		if keeper.SetAllowance(n.cfg.Dir, a) != nil {
			continue
		}
		if k, err := keeper.Connect(ctx, n.cfg.Dir); err == nil { // the keeper reads the limits when a client connects
			n.logClose("second keeper client", k.Close())
		}
		return
	}
}
