package node

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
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

// sendLogLimitsToKeeper passes the log limits to the process supervisor. A failure only warns, because the agent must start on a full disk too.
func (n *Node) sendLogLimitsToKeeper() {
	a, err := n.cfg.ServiceLog.parseLogLimits()
	if err == nil {
		err = keeper.SetAllowance(n.cfg.Dir, a)
	}
	if err != nil {
		n.log.Warn("cannot change the size limit of service logs; the previous limit still applies", "err", err)
	}
}
