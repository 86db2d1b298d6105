package provision

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/doctor"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// AddOptions are the arguments of Add.
type AddOptions struct {
	Options
	Role    string   // of the nodes that join
	Systems []string // to which workers that join are dedicated
	Ignore  []string // codes of checks that may fail
	Person  string   // name for the login to a new cluster
	KeyFile string   // for its recovery key; "": in Dir

	// CloseNodePorts is the setting for new nodes; nil = on for those with an active firewall.
	CloseNodePorts *bool

	Packages []string // of the distribution, for all machines
	Runtime  bool     // install one for containers where there is none
	// Offer asks whether these new nodes are to get that runtime. It may be nil.
	Offer func(nodes []string) (bool, error)
}

const (
	aliveWithin = time.Minute
	incomplete  = "some steps are not finished; run the same command again to continue"
	udpHint     = "allow UDP to the node's port in firewalls and security groups, or choose another address with --advertise HOST=ADDRESS"
)

type adding struct {
	run
	opts    AddOptions
	cluster cluster
	founder *machine // the first node of a cluster whose creation is not complete
}

// Add makes the targets nodes of the client's cluster, or of a new one. It checks all before it changes any.
func Add(ctx context.Context, o AddOptions) (Report, error) {
	a := &adding{run: run{Options: o.Options}, opts: o}
	err := a.plan(ctx)
	if err == nil {
		err = a.choosePackages()
	}
	if err == nil {
		err = a.check(ctx)
	}
	if err == nil {
		err = a.apply(ctx)
	}
	a.report.Cluster = a.cluster.id
	return a.finish(ctx, err)
}

func (a *adding) plan(ctx context.Context) (err error) {
	if a.notes, err = readNotes(a.Dir); err != nil {
		return err
	}
	closed := false
	if a.Client != nil {
		if err := a.askCluster(ctx); err != nil && a.Login != nil && slices.Contains(a.notes.Closed, a.Login.Person().Cluster) {
			closed, a.cluster.id = true, a.Login.Person().Cluster
		} else if err != nil {
			e := Explain(err)
			e.Message = fmt.Sprintf("cannot add nodes through %s: %s", a.Client.Socket(), e.Message)
			e.Hint = strings.TrimSpace(e.Hint + " To create a new cluster, give a new name with --context.")
			return e
		}
	}
	if len(a.opts.Packages) > 0 || a.opts.Runtime {
		a.Targets = knownWays(a.Targets, a.cluster.members, a.notes.Nodes)
	}
	if err := a.inspect(ctx, true); err != nil {
		return err
	}
	for _, m := range a.machines {
		begunHere := m.survey.machine == a.notes.Founder && m.facts.Cluster != ""
		wasLast := slices.Contains(a.notes.Closed, m.facts.Cluster) && !m.facts.Left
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
		m.steps, m.err = addSteps(m, a.machines[:i], a.cluster)
		if m.err == nil {
			a.choosePorts(m)
		}
	}
	return cmp.Or(a.failure(unchanged), a.checkKeyFile())
}

func (a *adding) choosePorts(m *machine) {
	var note string
	m.steps, note = withClosedPorts(m.steps, m.facts, a.opts.CloseNodePorts)
	if note != "" {
		a.sayf(m, "%s", note)
	}
}

func (a *adding) askCluster(ctx context.Context) error {
	c, err := clusterOf(ctx, a.Client)
	if err == nil {
		a.cluster = c
	}
	return err
}

// clusterOf refuses a person who is no admin.
func clusterOf(ctx context.Context, client *api.Client) (cluster, error) {
	e, err := client.Entrance(ctx)
	if err != nil {
		return cluster{}, err
	}
	if e.Name != "" && e.Role != state.RoleAdmin {
		return cluster{}, &api.Error{Code: api.CodeDenied, Message: "this command needs an admin, and you are a " + e.Role}
	}
	members, err := client.Members(ctx)
	return cluster{e.Cluster, members.Members}, err
}

// managers returns the addresses through which a machine can join.
func (a *adding) managers() (addresses []string) {
	for _, n := range a.cluster.members {
		if alive(n) && n.Role != state.RoleWorker {
			addresses = append(addresses, n.Address)
		}
	}
	return addresses
}

// check runs the doctor on the new machines, and tries UDP between them and from here.
func (a *adding) check(ctx context.Context) error {
	fresh := slices.DeleteFunc(slices.Clone(a.machines), func(m *machine) bool { return m.facts.Cluster != "" })
	err := a.each(fresh, unchanged, func(m *machine) error {
		a.sayf(m, "checking %s at %s", m.facts.Name, m.facts.Address)
		reply, err := m.call(Request{Op: OpDoctor, Peers: a.managers()})
		if namesRuntime(m.packages) { // see tryContainer
			reply.Findings = slices.DeleteFunc(reply.Findings, isAboutContainers)
		}
		if err = cmp.Or(err, a.judge(m, reply.Findings)); err == nil && !m.facts.Runs {
			_, err = m.call(Request{Op: OpEcho})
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
	return a.each(a.machines, unchanged, func(m *machine) error {
		reply, err := m.call(Request{Op: OpPing, Peers: slices.DeleteFunc(slices.Clone(echoes), func(e string) bool { return e == m.facts.Address })})
		var findings []doctor.Finding
		silence := func(status doctor.Status, text string) {
			findings = append(findings, doctor.Finding{Code: doctor.CodePeerUDP, Status: status, Message: text, Remedy: udpHint})
		}
		if len(reply.Silent) > 0 {
			silence(doctor.Failure, "this node gets no answer over UDP from "+strings.Join(reply.Silent, ", "))
		}
		outside := sync.OnceValue(func() string { return m.outside(ctx) }) // it runs ssh
		answersOutside := func() bool { return outside() != m.facts.Address && answers(ctx, outside()) }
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
		return cmp.Or(err, a.judge(m, findings))
	})
}

func (a *adding) judge(m *machine, findings []doctor.Finding) error {
	warnings, err := judge(findings, a.opts.Ignore)
	for _, text := range warnings {
		a.warn(m, text)
	}
	return err
}

func (a *adding) apply(ctx context.Context) error {
	if a.DryRun {
		for _, m := range a.machines {
			a.sayf(m, "planned: %s", describe(m.allSteps()))
		}
		return nil
	}
	if err := a.each(a.machines, incomplete, a.installPackages); err != nil {
		return err
	}
	if m := a.founder; m != nil {
		if m.err = a.found(ctx, m); m.err != nil {
			return a.failure(incomplete)
		}
	}
	defer a.learnManagers(ctx)
	// Members come first: a join needs their quorum.
	for _, joining := range []bool{false, true} {
		group := slices.DeleteFunc(slices.Clone(a.machines), func(m *machine) bool { return slices.Contains(m.steps, StepJoin) != joining })
		err := a.each(group, incomplete, func(m *machine) error {
			if m != a.founder {
				if err := a.setUp(ctx, m); err != nil {
					return err
				}
			}
			return a.awaitAlive(ctx, m)
		})
		if err = cmp.Or(err, a.remember()); err != nil {
			return err
		}
	}
	return nil
}

// learnManagers tells the login of the new machines, for the one that it knows may be off at the next command.
func (a *adding) learnManagers(ctx context.Context) {
	if a.Login == nil || ctx.Err() != nil {
		return
	}
	outside := map[string]string{}
	for _, m := range a.machines {
		if address := m.outside(ctx); m.done && address != m.facts.Address {
			outside[m.facts.NodeID] = address
		}
	}
	if err := a.Login.Refresh(ctx, outside); err != nil {
		a.warn(a.machines[0], "your login could not be updated, and will learn of the new managers with your next command: "+err.Error())
	}
}

func (a *adding) setUp(ctx context.Context, m *machine) (err error) {
	if m.steps == nil && m.packages != nil {
		return nil
	}
	if a.sayf(m, "%s", describe(m.steps)); m.steps == nil {
		return nil
	}
	req := Request{Op: OpSetUp, Steps: m.steps}
	var token api.TokenCreated
	if slices.Contains(m.steps, StepJoin) {
		if token, err = a.Client.CreateTokenFor(ctx, api.TokenRequest{Role: a.opts.Role, TTL: requestTimeout}, a.opts.Systems); err != nil {
			return err
		}
		req.Token, req.Peers = token.Token, a.managers()
	}
	reply, err := m.call(req)
	if reply.Error != nil && token.ID != "" { // without a reply, the machine may still be joining
		_ = a.Client.RevokeToken(ctx, token.ID) // it expires soon anyway
	}
	return err
}

func (a *adding) awaitAlive(ctx context.Context, m *machine) error {
	m.done = wait.Retry(ctx, aliveWithin, pollEvery, func() bool {
		all, _ := a.Client.Members(ctx) // the hint below leads to the error
		return slices.ContainsFunc(all.Members, func(n api.Member) bool { return n.ID == m.facts.NodeID && alive(n) })
	})
	if !m.done {
		return Failf("run isonomia members on this computer, and isonomia doctor on that machine", "the agent runs, but the cluster does not see node %s as alive", m.facts.Name)
	}
	a.sayf(m, "node %s is up, version %s", m.facts.Name, m.facts.Running.Version)
	return nil
}
