package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// AddOptions configure Add, which turns machines into nodes of a cluster over ssh.
type AddOptions struct {
	Options
	Role    string   // the role of the joining nodes: manager or worker
	Systems []string // the systems to which the joining workers are dedicated
	Ignore  []string // the codes of doctor checks whose failure is ignored
	Person  string   // the admin's user name, if a new cluster is created
	KeyFile string   // where to store a new cluster's recovery key; by default in Dir

	// CloseNodePorts sets close_node_ports on new nodes. If it is nil, each node follows its firewall.
	CloseNodePorts *bool

	Permissions []rights.Permission // what all machines are to allow services

	Packages []string // packages of the Linux distribution to install on all machines
	Runtime  bool     // install a container runtime on machines that have none
	// Offer asks the user whether to install a container runtime on these new nodes. It may be nil.
	Offer func(nodes []string) (bool, error)
}

const (
	nodeAliveTimeout       = time.Minute
	unfinishedStepsMessage = "some steps are not finished; run the same command again to continue"
	udpHint                = "allow UDP to the node's port in firewalls and security groups, or choose another address with --advertise HOST=ADDRESS"
)

type addNodesCommand struct {
	commandRun
	opts    AddOptions
	cluster clusterInfo
	founder *machine // the first node of a new cluster, until the cluster's creation is complete
}

// Add turns the targets into nodes of the client's cluster, or of a new cluster. It checks all machines before it changes any.
func Add(ctx context.Context, o AddOptions) (Report, error) {
	a := &addNodesCommand{Options: o.Options, opts: o}
	err := a.planSetupSteps(ctx)
	if err == nil {
		err = a.choosePackages()
	}
	if err == nil {
		err = a.checkMachines(ctx)
	}
	if err == nil {
		err = a.setUpAllMachines(ctx)
	}
	a.report.Cluster = a.cluster.id
	return a.closeAndBuildReport(ctx, err)
}

func (a *addNodesCommand) planSetupSteps(ctx context.Context) (err error) {
	if a.known, err = readKnownMachines(a.Dir); err != nil {
		return err
	}
	closed := false
	if a.Client != nil {
		if err := a.loadClusterInfo(ctx); err != nil && a.Login != nil && slices.Contains(a.known.Closed, a.Login.Person().Cluster) {
			closed, a.cluster.id = true, a.Login.Person().Cluster
		} else if err != nil {
			e := Explain(err)
			e.Message = fmt.Sprintf("cannot add nodes through %s: %s", a.Client.Socket(), e.Message)
			e.Hint = strings.TrimSpace(e.Hint + " To create a new cluster, give a new name with --context.")
			return e
		}
	}
	if len(a.opts.Packages) > 0 || a.opts.Runtime || a.opts.Permissions != nil {
		a.Targets = resolveNodeNames(a.Targets, a.cluster.members, a.known.Nodes)
	}
	if err := a.connectAndInspectMachines(ctx, true); err != nil {
		return err
	}
	for _, m := range a.machines {
		begunHere := m.survey.machine == a.known.Founder && m.facts.Cluster != ""
		wasLast := slices.Contains(a.known.Closed, m.facts.Cluster) && !m.facts.Left
		if (begunHere || wasLast) && a.founder == nil {
			a.founder, a.cluster.id = m, cmp.Or(a.cluster.id, m.facts.Cluster)
		}
	}
	if closed && a.founder == nil {
		return Failf("to create a new cluster, give a new name with --context", "the last node of your cluster was uninstalled, and none of these machines has the cluster's data")
	}
	if a.cluster.id == "" {
		a.founder = a.machines[0]
	}
	for i, m := range a.machines {
		m.steps, m.err = stepsToAddMachine(m, a.machines[:i], a.cluster)
		if m.granted = a.opts.Permissions; m.err == nil && m.granted != nil && !m.facts.Allows {
			m.err = installerTooOldError(m.facts)
		}
		if m.err == nil {
			a.decideCloseNodePorts(m)
		}
	}
	return cmp.Or(a.combinedError(unchangedOutcome), a.checkRecoveryKeyFileWritable())
}

func (a *addNodesCommand) decideCloseNodePorts(m *machine) {
	var note string
	m.steps, note = withCloseNodePortsStep(m.steps, m.facts, a.opts.CloseNodePorts)
	if note != "" {
		a.printProgressf(m, "%s", note)
	}
}

func (a *addNodesCommand) loadClusterInfo(ctx context.Context) error {
	c, err := fetchClusterInfo(ctx, a.Client)
	if err == nil {
		a.cluster = c
	}
	return err
}

// fetchClusterInfo returns the cluster's ID and members. It fails if the user is not an admin.
func fetchClusterInfo(ctx context.Context, client *api.Client) (clusterInfo, error) {
	e, err := client.Entrance(ctx)
	if err != nil {
		return clusterInfo{}, err
	}
	if e.Name != "" && e.Role != state.RoleAdmin {
		return clusterInfo{}, &api.Error{Code: api.CodeDenied, Message: "this command needs an admin, and you are a " + e.Role}
	}
	members, err := client.Members(ctx)
	return clusterInfo{e.Cluster, members.Members}, err
}

func (a *addNodesCommand) managerAddresses() (addresses []string) {
	for _, n := range a.cluster.members {
		if isAlive(n) && n.Role != state.RoleWorker {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}

// checkMachines runs doctor on the new machines, and tests UDP connectivity between them, and from this computer to them.
func (a *addNodesCommand) checkMachines(ctx context.Context) error {
	fresh := slices.DeleteFunc(slices.Clone(a.machines), func(m *machine) bool { return m.facts.Cluster != "" })
	err := a.forEachMachine(fresh, unchangedOutcome, func(m *machine) error {
		a.printProgressf(m, "checking %s at %s", m.facts.Name, m.facts.Address)
		reply, err := m.callInstaller(Request{Op: OpDoctor, Peers: a.managerAddresses()})
		if includesContainerRuntime(m.packages) { // drop the finding that no container runtime exists; checkContainerRuntime checks again after installing one
			reply.Findings = slices.DeleteFunc(reply.Findings, isContainerFinding)
		}
		if err = cmp.Or(err, a.reportDoctorFindings(m, reply.Findings)); err == nil && !m.facts.Runs {
			_, err = m.callInstaller(Request{Op: OpEcho})
		}
		return err
	})
	if err != nil {
		return err
	}
	var echoes []string
	for _, m := range fresh {
		if !m.facts.Runs {
			echoes = append(echoes, m.facts.Address)
		}
	}
	fromHere := sync.OnceValue(func() []string { return Ping(ctx, echoes) })
	go fromHere()
	return a.forEachMachine(a.machines, unchangedOutcome, func(m *machine) error {
		reply, err := m.callInstaller(Request{Op: OpPing, Peers: slices.DeleteFunc(slices.Clone(echoes), func(e string) bool { return e == m.facts.Address })})
		var findings []doctor.Finding
		silence := func(status doctor.Status, text string) {
			findings = append(findings, doctor.Finding{Code: doctor.CodePeerUDP, Status: status, Message: text, Remedy: udpHint})
		}
		if len(reply.Silent) > 0 {
			silence(doctor.Failure, "this node gets no answer over UDP from "+strings.Join(reply.Silent, ", "))
		}
		outside := sync.OnceValue(func() string { return m.externalAddress(ctx) }) // cache the external address, because finding it runs ssh
		answersOutside := func() bool { return outside() != m.facts.Address && answersPing(ctx, outside()) }
		switch text := "this computer gets no answer over UDP from " + m.facts.Address; {
		case !slices.Contains(fromHere(), m.facts.Address):
		case m == a.founder && answersOutside():
			silence(doctor.Warning, text+", so this computer logs in at "+outside())
		case m == a.founder:
			silence(doctor.Failure, text+", and could not log in")
		case a.opts.Role == state.RoleWorker:
		case answersOutside():
			silence(doctor.Warning, text+", so commands from this computer use "+outside())
		default:
			silence(doctor.Warning, text+", so commands from this computer must go through other managers")
		}
		return cmp.Or(err, a.reportDoctorFindings(m, findings))
	})
}

func (a *addNodesCommand) reportDoctorFindings(m *machine, findings []doctor.Finding) error {
	warnings, err := classifyDoctorFindings(findings, a.opts.Ignore)
	for _, text := range warnings {
		a.addMachineWarning(m, text)
	}
	return err
}

func (a *addNodesCommand) setUpAllMachines(ctx context.Context) error {
	if a.DryRun {
		for _, m := range a.machines {
			a.printProgressf(m, "planned: %s", describeSteps(m.allSteps()))
		}
		return nil
	}
	if err := a.forEachMachine(a.machines, unfinishedStepsMessage, a.installPackages); err != nil {
		return err
	}
	if m := a.founder; m != nil {
		if m.err = a.createCluster(ctx, m); m.err != nil {
			return a.combinedError(unfinishedStepsMessage)
		}
	}
	defer a.addNewManagersToLogin(ctx)
	// Start existing members before new ones join, because a join needs their quorum.
	for _, joining := range []bool{false, true} {
		group := slices.DeleteFunc(slices.Clone(a.machines), func(m *machine) bool { return slices.Contains(m.steps, StepJoin) != joining })
		err := a.forEachMachine(group, unfinishedStepsMessage, func(m *machine) error {
			if m != a.founder {
				if err := a.setUpMachine(ctx, m); err != nil {
					return err
				}
			}
			if err := a.waitUntilNodeIsAlive(ctx, m); err != nil || m.granted == nil {
				return err
			}
			a.printProgressf(m, "%s", StepAllow)
			return a.changePermissions(m, m.granted, false)
		})
		if err = cmp.Or(err, a.saveKnownMachines()); err != nil {
			return err
		}
	}
	return nil
}

// addNewManagersToLogin adds the new managers to the user's login, because the only manager that it knows may be down at the next command.
func (a *addNodesCommand) addNewManagersToLogin(ctx context.Context) {
	if a.Login == nil || ctx.Err() != nil {
		return
	}
	outside := map[string]string{}
	for _, m := range a.machines {
		if address := m.externalAddress(ctx); m.done && address != m.facts.Address {
			outside[m.facts.NodeID] = address
		}
	}
	if err := a.Login.Refresh(ctx, outside); err != nil {
		a.addMachineWarning(a.machines[0], "your login could not be updated, and will learn of the new managers with your next command: "+err.Error())
	}
}

func (a *addNodesCommand) setUpMachine(ctx context.Context, m *machine) (err error) {
	if m.steps == nil && len(m.allSteps()) > 0 {
		return nil
	}
	if a.printProgressf(m, "%s", describeSteps(m.steps)); m.steps == nil {
		return nil
	}
	req := Request{Op: OpSetUp, Steps: m.steps}
	var token api.TokenCreated
	if slices.Contains(m.steps, StepJoin) {
		if token, err = a.Client.CreateTokenFor(ctx, api.TokenRequest{Role: a.opts.Role, TTL: installerRequestTimeout}, a.opts.Systems); err != nil {
			return err
		}
		req.Token, req.Peers = token.Token, a.managerAddresses()
	}
	reply, err := m.callInstaller(req)
	if reply.Error != nil && token.ID != "" { // revoke the token only after an error reply; without any reply, the machine may still be joining
		_ = a.Client.RevokeToken(ctx, token.ID) // ignore errors, because the token expires soon anyway
	}
	return err
}

func (a *addNodesCommand) waitUntilNodeIsAlive(ctx context.Context, m *machine) error {
	m.done = wait.Retry(ctx, nodeAliveTimeout, pollInterval, func() bool {
		all, _ := a.Client.Members(ctx) // ignore errors; the hint below tells the user how to find the cause
		return slices.ContainsFunc(all.Members, func(n api.Member) bool { return n.ID == m.facts.NodeID && isAlive(n) })
	})
	if !m.done {
		return Failf("run isonomia members on this computer, and isonomia doctor on that machine", "the agent runs, but the cluster does not see node %s as alive", m.facts.Name)
	}
	a.printProgressf(m, "node %s is up, version %s", m.facts.Name, m.facts.Running.Version)
	return nil
}
