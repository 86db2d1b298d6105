package observe

import (
	"net/netip"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/monitor/alerts"
	"github.com/isonomia-mesh/isonomia/node/monitor/usage"
	"github.com/isonomia-mesh/isonomia/node/net/visitors"
	"github.com/isonomia-mesh/isonomia/node/rpc"
)

// RPC calls for facts that only a node itself knows. Any member may make them, because workers also show status and compute plans.
var (
	callObserved            = rpc.Call[rpc.None, map[string]agent.Observation]{Pattern: "GET /observed", From: rpc.Members, Idempotent: true}
	callUnanswered          = rpc.Call[uint64, map[string]string]{Pattern: "GET /unanswered", From: rpc.Members, Idempotent: true}
	CallOutage              = rpc.Call[rpc.None, alerts.Outage]{Pattern: "GET /outage", From: rpc.Members, Idempotent: true}
	callAddresses           = rpc.Call[rpc.None, []keeper.AddressStatus]{Pattern: "GET /addresses", From: rpc.Members, Idempotent: true, Timeout: cluster.ObservePatience}
	callUsage               = rpc.Call[struct{}, usage.Reading]{Pattern: "POST /usage", From: rpc.Members, Idempotent: true, Timeout: cluster.ObservePatience}
	callUsageHistory        = rpc.Call[usage.Query, api.UsageSeries]{Pattern: "POST /usage/history", From: rpc.Members, Idempotent: true, Timeout: cluster.ObservePatience}
	callUsageReport         = rpc.Call[usage.ReportQuery, usage.Report]{Pattern: "POST /usage/report", From: rpc.Members, Idempotent: true, Timeout: usageReportTimeout}
	callListener            = rpc.Call[struct{}, health.Listener]{Pattern: "POST /https", From: rpc.Members, Idempotent: true, Timeout: cluster.ObservePatience}
	callProxy               = rpc.Call[struct{}, health.Proxy]{Pattern: "POST /proxy", From: rpc.Members, Idempotent: true, Timeout: cluster.ObservePatience}
	callIngressReachability = rpc.Call[struct{}, serving.Visits]{Pattern: "POST /visits", From: rpc.Members, Idempotent: true, Timeout: cluster.ObservePatience}
	callTally               = rpc.Call[health.TallyQuery, health.Tallies]{Pattern: "POST /tally", From: rpc.Members, Idempotent: true, Timeout: cluster.ObservePatience}
	callPressure            = rpc.Call[struct{}, health.Pressure]{Pattern: "POST /pressure", From: rpc.Members, Idempotent: true}
	callMetrics             = rpc.Call[bool, []byte]{Pattern: "POST /metrics", From: rpc.Members, Idempotent: true}
)

// Calls that reveal a node's files, clients or memory. Only managers may make them.
var (
	callServiceMetrics   = rpc.Call[rpc.Text, []byte]{Pattern: "POST /service-metrics", From: rpc.Managers, Idempotent: true}
	CallMachineAddresses = rpc.Call[struct{}, []netip.Addr]{Pattern: "POST /machine-addresses", From: rpc.Managers, Idempotent: true, Timeout: cluster.ObservePatience}
	CallProbePorts       = rpc.Call[[]netip.AddrPort, []netip.AddrPort]{Pattern: "POST /knock", From: rpc.Managers, Idempotent: true, Timeout: visitors.KnockPatience}
	callDisk             = rpc.Call[struct{}, api.NodeDisk]{Pattern: "POST /disk", From: rpc.Managers, Idempotent: true, Timeout: diskUsageTimeout}
	callFullDisk         = rpc.Call[struct{}, health.FullDisk]{Pattern: "POST /full-disk", From: rpc.Managers, Idempotent: true, Timeout: cluster.ObservePatience}
)

// PeerHandlers returns the handlers of the calls that the Observer of another node makes.
func (n *Observer) PeerHandlers() []rpc.Handler {
	return []rpc.Handler{
		rpc.Serve(callObserved, rpc.Tell(n.Agent.Observed)),
		rpc.Serve(callUnanswered, n.handleUnanswered),
		rpc.Serve(callAddresses, n.ownAddresses),
		rpc.Serve(callUsage, n.localUsage),
		rpc.Serve(callUsageHistory, n.localUsageHistory),
		rpc.Serve(callUsageReport, n.localUsageReport),
		rpc.Serve(callListener, n.localHTTPSListenerStatus),
		rpc.Serve(callProxy, n.ownProxy),
		rpc.Serve(callIngressReachability, n.localIngressReachability),
		rpc.Serve(callTally, n.localRequestCounts),
		rpc.Serve(callPressure, n.localResourcePressure),
		rpc.Serve(callMetrics, n.handleMetrics),
		rpc.Serve(callServiceMetrics, n.scrapeLocalServiceMetrics),
		rpc.Serve(CallMachineAddresses, MachineAddresses),
		rpc.Serve(CallProbePorts, visitors.Knock),
		rpc.Serve(callDisk, n.localDiskUsage),
		rpc.Serve(callFullDisk, n.localFullDisk),
	}
}
