package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Judge turns the test results into a report, with the findings in a fixed order: machine, disk, node, peers, cluster.
func Judge(o Observed) Report {
	j := &checker{Observed: o}
	r := Report{Version: o.Version, Platform: o.Platform, Time: o.Time}
	if n := o.Node; n != nil {
		if n.Machine != nil {
			r.Kernel = n.Machine.Kernel
			j.checkMachine(*n.Machine)
			j.checkDisk(*n.Disk)
		}
		j.checkNode(*n)
	} else {
		j.checkLogin(*o.Login)
	}
	for _, p := range o.Peers {
		if !p.Self {
			r.Peers = append(r.Peers, p)
			j.checkPeer(p)
		}
	}
	j.checkCluster(o.Cluster)
	for _, f := range j.findings {
		r.Findings = append(r.Findings, *f)
		switch f.Status {
		case Failure:
			r.Failures++
		case Warning:
			r.Warnings++
		}
	}
	return r
}

type checker struct {
	Observed
	findings []*Finding
}

func (j *checker) addFindingf(code Code, status Status, format string, args ...any) *Finding {
	f := &Finding{Code: code, Status: status, Message: fmt.Sprintf(format, args...)}
	j.findings = append(j.findings, f)
	return f
}

func (f *Finding) setEffectAndRemedy(effect, remedy string) { f.Effect, f.Remedy = effect, remedy }

const agentWontStartMessage = "The agent will not start."

func (j *checker) checkNode(n Node) {
	switch {
	case n.ConfigErr != nil && n.File != "":
		j.addFindingf(CodeConfig, Failure, "%v", n.ConfigErr).setEffectAndRemedy(agentWontStartMessage, "${EDITOR:-vi} "+shellword.Quote(n.File))
	case n.ConfigErr != nil:
		j.addFindingf(CodeConfig, Failure, "%v", n.ConfigErr).setEffectAndRemedy(agentWontStartMessage, "isonomia agent --help")
	case n.File != "":
		j.addFindingf(CodeConfig, OK, "%s is valid", n.File)
	}
	if n.Owner != "" {
		j.addFindingf(CodeUser, Warning, "the node in %s belongs to another user, %s", n.Dir, n.Owner).
			setEffectAndRemedy("The node's kernel features, disk, port and keeper process were not checked.", "sudo -u "+shellword.Quote(n.Owner)+" isonomia doctor --data "+shellword.Quote(n.Dir))
	}
	switch {
	case n.IdentityErr != nil:
		j.addFindingf(CodeIdentity, Failure, "%v", n.IdentityErr).setEffectAndRemedy(agentWontStartMessage, "ls -l "+shellword.Quote(n.Dir)+`  # see "A data directory is damaged" in docs/guides/RUNBOOK.md`)
	case n.Member:
		j.addFindingf(CodeIdentity, OK, "the node's key and its cluster.json file are valid")
	}
	j.checkAgentPort(n)
	j.checkNodePortsAreClosed(n)
	j.checkAgent(n)
	switch k := n.Keeper; {
	case k.Err != nil:
		j.addFindingf(CodeKeeper, Failure, "the keeper does not answer (the keeper process supervises this node's services): %v", k.Err).setEffectAndRemedy(cannotManageServicesMessage, "sudo tail "+shellword.Quote(n.Dir+"/keeper.log"))
	case k.Runs:
		j.addFindingf(CodeKeeper, OK, "the keeper process answers (pid %d)", k.PID)
	case j.Cluster.Err == nil && n.Owner == "":
		j.addFindingf(CodeKeeper, Failure, "the agent has no keeper process to supervise this node's services").setEffectAndRemedy(cannotManageServicesMessage, "sudo tail "+shellword.Quote(n.Dir+"/keeper.log"))
	}
}

const cannotManageServicesMessage = "No service can be started or stopped on this node."

func (j *checker) checkNodePortsAreClosed(n Node) {
	switch {
	case n.CloseNodePorts == nil && n.ActiveFirewall != "", n.CloseNodePorts != nil && *n.CloseNodePorts:
		j.addFindingf(CodeNodePorts, OK, "the ports of this machine's own programs are closed to containers")
	case n.ActiveFirewall != "":
		remedy := "isonomia agent --help  # restart the agent without --close-node-ports=false"
		if n.File != "" {
			remedy = "${EDITOR:-vi} " + shellword.Quote(n.File) + "  # remove close_node_ports = false, and restart the agent"
		}
		j.addFindingf(CodeNodePorts, Note, "the firewall (%s) does not apply to containers, because close_node_ports is false", n.ActiveFirewall).
			setEffectAndRemedy("Containers can connect to this machine's own servers, also at ports that the firewall blocks.", remedy)
	}
}

func (j *checker) checkAgentPort(n Node) {
	_, port, _ := net.SplitHostPort(n.Bind)
	self := slices.IndexFunc(j.Peers, func(p Peer) bool { return p.Self })
	switch {
	case self >= 0 && j.Peers[self].PresentedID == j.Peers[self].ID:
		j.addFindingf(CodePort, OK, "the agent answers at %s", j.Peers[self].Address)
	case self >= 0:
		j.addFindingf(CodePort, Warning, "the agent does not answer this machine at %s, the address that the agent advertises to other nodes", j.Peers[self].Address).
			setEffectAndRemedy("Other nodes cannot connect to this node, unless the advertised address belongs to a NAT router that forwards the port.", "ip -brief address  # compare with --advertise, and check the firewall")
	case !n.PortTried:
	case errors.Is(n.PortErr, syscall.EADDRINUSE):
		j.addFindingf(CodePort, Failure, "another program uses UDP %s", n.Bind).setEffectAndRemedy(agentWontStartMessage, "sudo ss -ulpn sport = "+shellword.Quote(":"+port)+"  # stop that program, or choose another --bind")
	case n.PortErr != nil:
		j.addFindingf(CodePort, Failure, "%v", n.PortErr).setEffectAndRemedy(agentWontStartMessage, "ip -brief address  # give --bind one of the listed addresses, and a port above 1023")
	default:
		j.addFindingf(CodePort, OK, "UDP %s is free", n.Bind)
	}
}

func (j *checker) checkAgent(n Node) {
	const unmanaged = "This node does not take part in the cluster, and Isonomia does not repair the services on this node."
	command := "isonomia agent --data " + shellword.Quote(n.Dir)
	if n.File != "" {
		command += " --config " + shellword.Quote(n.File)
	}
	start, restart := command+"  # add the flags that you normally start the agent with", "pgrep -af "+shellword.Quote("isonomia agent")+"  # stop the listed agent process, and start the agent again"
	if n.Unit {
		start, restart = "sudo systemctl start isonomia", "sudo systemctl restart isonomia"
	}
	switch v, err := j.Cluster.Version, j.Cluster.Err; {
	case err == nil && v.Version != j.Version:
		j.addFindingf(CodeAgent, Warning, "the agent of %s runs version %s, but this isonomia command is version %s", v.Node, v.Version, j.Version).
			setEffectAndRemedy("An upgrade takes effect when the agent restarts.", restart)
	case err == nil:
		j.addFindingf(CodeAgent, OK, "the agent of %s answers, version %s", v.Node, v.Version)
	case n.Owner != "" && !n.Agent.Runs:
		j.addFindingf(CodeAgent, Note, "the agent was not checked: %v", err)
	case n.Agent.Runs && !n.Member && n.Owner == "":
		j.addFindingf(CodeAgent, Failure, "the agent runs, but has not joined a cluster").setEffectAndRemedy(unmanaged, "isonomia token list  # if the network checks pass, run this on a cluster member to check the join token")
	case n.Agent.Runs:
		j.addFindingf(CodeAgent, Failure, "the agent runs, but does not answer").setEffectAndRemedy(unmanaged, restart)
	case n.Left:
		j.addFindingf(CodeAgent, Warning, "this node has left its cluster").setEffectAndRemedy(unmanaged, command+" --rejoin")
	case n.Member:
		j.addFindingf(CodeAgent, Warning, "the agent does not run").setEffectAndRemedy(unmanaged, start)
	case len(j.Peers) == 0:
		j.addFindingf(CodeAgent, Note, "there is no node in %s; use --peer HOST to check the network connection to a cluster", n.Dir)
	default:
		j.addFindingf(CodeAgent, Note, "there is no node in %s", n.Dir)
	}
}

func (j *checker) checkLogin(l Login) {
	const effect = "Commands on this computer cannot reach the cluster."
	switch err := cmp.Or(l.Err, j.Cluster.Err); {
	case err == nil:
		j.addFindingf(CodeLogin, OK, "%s is logged in as %s; %s answers, version %s", l.Name, l.Role, j.Cluster.Version.Node, j.Cluster.Version.Version)
	case l.Err == nil && !slices.ContainsFunc(j.Peers, func(p Peer) bool { return p.PresentedID != "" }):
		j.addFindingf(CodeLogin, Failure, "no manager can be reached at the addresses that this login has stored").setEffectAndRemedy(effect, "isonomia members  # run this on a node, to see whether the managers' addresses have changed")
	default:
		j.addFindingf(CodeLogin, Failure, "%v", err).setEffectAndRemedy(effect, "isonomia people invite "+shellword.Quote(cmp.Or(l.Name, "NAME"))+"  # ask an admin to run this, and then log in again")
	}
}

func (j *checker) checkCluster(c Cluster) {
	switch {
	case c.Err != nil:
	case c.QueryErr != nil:
		j.addFindingf(CodeCluster, Warning, "cannot get the list of the cluster's problems from the node: %v", c.QueryErr).setEffectAndRemedy("The cluster's problems were not checked.", "isonomia status --stale")
	case len(c.Overview.Problems) == 0:
		j.addFindingf(CodeCluster, OK, "the cluster has no problems")
	}
	statuses := map[string]Status{api.SeverityCritical: Failure, api.SeverityInfo: Note}
	for _, p := range c.Overview.Problems {
		if p.System != "" {
			p.Message = p.System + ": " + p.Message
		}
		f := j.addFindingf(CodeCluster, cmp.Or(statuses[p.Severity], Warning), "%s", p.Message)
		f.Problem, f.Remedy = p.Code, cmp.Or(p.Hint, "isonomia status --all")
		if f.Remedy == "isonomia doctor" {
			f.Remedy = "isonomia doctor  # on " + shellword.Quote(p.Node) + " too, if that machine is on"
		}
	}
}

func stripPathFromError(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

func formatDuration(d time.Duration) string {
	if d >= time.Second {
		return d.Round(100 * time.Millisecond).String()
	}
	return fmt.Sprintf("%.1f ms", d.Seconds()*1000)
}
