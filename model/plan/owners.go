package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file has the one rule for what belongs to others: to newly use a thing that another system uses, a person must be allowed
// to deploy that system. A system keeps what it already has.

// NewUse is something that a plan's system starts to use, with the systems whose data or traffic that gives access to.
type NewUse struct {
	Use
	Systems []string // sorted
	// ReachesAll is the reason why the use can give access to any system; "" if it cannot.
	ReachesAll string
}

// NewUses returns what the plan's system would use and has not used so far. model is the plan's model.
func (p *Plan) NewUses(s *state.State, model *config.Model, excluded []string) (all []NewUse) {
	all = p.newNetworks(s)
	for _, taken := range p.takenFormerPorts(s) {
		if taken.System != p.System {
			all = append(all, NewUse{Use: Use{Kind: UsePort, Name: fmt.Sprintf("%d on %s", taken.Number, s.NodeName(taken.Node))}, Systems: []string{taken.System}})
		}
	}
	wanted := Compose{State: s, System: p.System, Model: model, Excluded: excluded, Adapt: true}.composer().uses()
	for _, r := range p.Added {
		wanted = append(wanted, usesOfInstance(r)...)
	}
	wanted = distinctUses(wanted)
	added := withoutPresentUses(s, p.System, slices.Clone(wanted))
	if len(added) == 0 {
		return all
	}
	others := usesBySystem(s)
	own := slices.Concat(wanted, others[p.System])
	delete(others, p.System)
	for _, use := range added {
		all = append(all, NewUse{Use: use, Systems: ownersOf(use, others), ReachesAll: reachesAll(s, use, own)})
	}
	return all
}

// newNetworks is the part of NewUses for networks. An undeployed system counts as a member of the networks to which it will return.
func (p *Plan) newNetworks(s *state.State) (all []NewUse) {
	joinings := slices.DeleteFunc(p.Joinings(s), func(j Joining) bool { return j.Owner == p.System })
	if len(joinings) == 0 {
		return nil
	}
	undeployed := usesOfUndeployed(s)
	for _, j := range joinings {
		use := Use{Kind: UseNetwork, Name: j.Network}
		if len(withoutPresentUses(s, p.System, []Use{use})) == 0 {
			continue
		}
		systems := slices.Concat(j.Systems, ownersOf(use, undeployed))
		if j.Owner != "" {
			systems = append(systems, j.Owner)
		}
		all = append(all, NewUse{Use: use, Systems: slices.Compact(slices.Sorted(slices.Values(systems)))})
	}
	return all
}

// Warning says with which systems a use is shared; "" if there are none, or if the plan has a warning of its own for that kind.
func (u NewUse) Warning() string {
	toldByPlan := u.Kind == UseNetwork || u.Kind == UsePort || u.Kind == UseHost && !strings.HasPrefix(u.Name, "*.")
	if len(u.Systems) == 0 || toldByPlan {
		return ""
	}
	if u.Kind == UseHost {
		return fmt.Sprintf("%s covers host names of %s, and its certificate is valid for those names too", u, shortList(u.Systems))
	}
	return fmt.Sprintf("%s is shared with %s: whoever may deploy one of these systems can reach what the others keep there", u, shortList(u.Systems))
}

func usesOfInstance(r state.InstanceSpec) []Use {
	uses := usesOfSpec(r.Spec, r.Server() != "")
	usual := config.DefaultIDs("uids").Shared[0]
	if r.Spec.UID != 0 && (r.Spec.UID < usual.Min || r.Spec.UID > usual.Max) {
		uses = append(uses, Use{Kind: UseUserID, Name: fmt.Sprintf("outside of %d-%d", usual.Min, usual.Max)})
	}
	return uses
}

func distinctUses(uses []Use) []Use {
	seen := map[Use]bool{}
	uses = slices.DeleteFunc(uses, func(u Use) bool {
		isRepeated := seen[u]
		seen[u] = true
		return isRepeated
	})
	slices.SortStableFunc(uses, func(a, b Use) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name)) })
	return uses
}

// withoutPresentUses removes what a system already has: the uses of its instances and ingresses, and its usesOfModels.
func withoutPresentUses(s *state.State, system string, wanted []Use) []Use {
	remove := func(present []Use) {
		present = distinctUses(present)
		wanted = slices.DeleteFunc(wanted, func(u Use) bool { return slices.ContainsFunc(present, func(has Use) bool { return has.includes(u) }) })
	}
	present := usesOfIngresses(s.Systems.At(system).AllIngresses())
	for r := range s.SystemRefs(system) {
		present = append(present, usesOfInstance(r.InstanceSpec)...)
	}
	if remove(present); len(wanted) > 0 { // reading the models takes longer
		remove(usesOfModels(s, system))
	}
	return wanted
}

// usesOfModels returns the uses of the models that a system has deployed since its last successful deployment, including that one.
// So a system keeps its uses while it is undeployed.
func usesOfModels(s *state.State, system string) (uses []Use) {
	for number := s.Systems.At(system).Intent; ; number-- {
		in, isKept := s.Intent(system, number)
		if !isKept {
			return uses
		}
		if m, diags := StoredModel(config.ParseKnown, s, in); !diags.HasErrors() {
			c := composeParsed(s, in, m).composer()
			uses = slices.Concat(uses, c.uses(), c.sharedNetworks())
		}
		if in.Outcome == state.Settled && in.Kind != state.KindUndeploy {
			return uses
		}
	}
}

// usesOfUndeployed returns, by system, what the undeployed systems would use again.
func usesOfUndeployed(s *state.State) map[string][]Use {
	uses := map[string][]Use{}
	for name, sys := range s.Systems.Refs("") {
		if in, isKept := s.Intent(name, sys.Intent); isKept && in.Kind == state.KindUndeploy {
			uses[name] = usesOfModels(s, name)
		}
	}
	return uses
}

// usesBySystem returns the uses of all systems. The instances of earlier generations count too, because their
// files and databases are still on the nodes.
func usesBySystem(s *state.State) map[string][]Use {
	uses := usesOfUndeployed(s)
	for _, r := range s.Instances.Refs("") {
		uses[r.System] = append(uses[r.System], usesOfInstance(r.InstanceSpec)...)
	}
	for _, r := range s.Specs.Refs("") {
		uses[r.System] = append(uses[r.System], usesOfInstance(*r)...)
	}
	for name, sys := range s.Systems.Refs("") {
		uses[name] = append(uses[name], usesOfIngresses(sys.AllIngresses())...)
	}
	for host, certificate := range s.Certificates.Refs("") { // a certificate outlasts an undeployment
		uses[certificate.System] = append(uses[certificate.System], Use{Kind: UseHost, Name: host})
	}
	delete(uses, "")
	return uses
}

func ownersOf(use Use, others map[string][]Use) (systems []string) {
	for _, system := range state.SortedKeys(others) {
		if slices.ContainsFunc(others[system], use.overlaps) {
			systems = append(systems, system)
		}
	}
	return systems
}

// publicPaths have facts of the machine and its programs, which belong to no system that reads them.
var publicPaths = []string{"/etc/localtime", "/etc/timezone", "/etc/os-release", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/etc/machine-id",
	"/etc/passwd", "/etc/group", "/etc/ssl/certs", "/usr/share", "/usr/lib", "/usr/bin", "/lib/modules", "/sys"}

// overlaps reports whether u gives access to what another system has through theirs.
func (u Use) overlaps(theirs Use) bool {
	if u.Kind != theirs.Kind {
		return false
	}
	switch u.Kind {
	case UsePath:
		// A monitoring system that reads the whole machine does not own it.
		isObserver := theirs.Name == "/" || isWithin(theirs.Name, publicPaths...) && (theirs.ReadOnly || u.ReadOnly)
		return !isObserver && (isWithin(u.Name, theirs.Name) || isWithin(theirs.Name, u.Name))
	case UseDevice:
		return isWithin(u.Name, theirs.Name) || isWithin(theirs.Name, u.Name)
	case UseHost:
		return u.Name == theirs.Name || state.Wildcard(u.Name) == theirs.Name || state.Wildcard(theirs.Name) == u.Name
	case UseAccount:
		return u.Name == theirs.Name && u.Name != rootAccount
	case UseServer, UseUpstream, UseNetwork:
		return u.Name == theirs.Name
	default: // a forward_auth server is meant to be shared, and reachesAll covers the other kinds
		return false
	}
}

// harmlessCapability is the only one that gives a process no power over other processes, their files or their traffic.
const harmlessCapability = "NET_BIND_SERVICE"

// reachesAll returns why a use can give access to any system; "" if it cannot. own are the other uses of the same system.
func reachesAll(s *state.State, u Use, own []Use) string {
	leadsThrough := func(o Use) bool {
		return o.Kind == UsePath && !o.ReadOnly && o.Name != u.Name && isWithin(u.Name, o.Name)
	}
	switch {
	case u.Kind == UseAccount && u.Name == rootAccount:
		return "has full control of a node"
	case u.Kind == UseCapability && u.Name != harmlessCapability:
		return "applies to the whole node, because the service is not a container"
	case u.Kind == UseMode && u.Name == modeHostNetwork:
		return "reaches the node's own servers, and can take the ports of any system"
	case u.Kind == UseMode && u.Name == modePrivileged:
		return "gives all devices that a node allows, and exposes more of the kernel that all systems share"
	case u.Kind == UseMode:
		return "exposes more of the kernel that all systems share"
	case u.Kind == UseDevice && rights.IsDiskOrMemory(u.Name):
		return "gives access to a disk or to memory, which may have the data of any system"
	case u.Kind == UseUserID:
		return "may belong to an account of a node, or to a user inside a container"
	case u.Kind == UseSocket:
		return "is not the socket of the node's own server, and can lead to the database of any system"
	case u.Kind == UseSetting:
		return "depends on a secret or on another service, and can name what belongs to any system"
	case (u.Kind == UseUpstream || u.Kind == UseLogin) && isOnNode(s, u.Name):
		return "is on a node, where the ingress can reach the closed ports of all systems"
	case u.Kind == UsePath && exposesAllSystems(s, u.Name):
		return "contains or is part of a directory with the processes or the data of all systems"
	case u.Kind == UsePath && needsAllowRoot(s, u):
		return "is part of the operating system, and only --allow-root permits its use"
	case u.IsLink && slices.ContainsFunc(own, leadsThrough):
		return "lies in a directory in which the system can put symbolic links to other places"
	}
	return ""
}

// systemDirs have the programs, settings and sockets of a machine. Whoever can change or read them can become its root.
var systemDirs = []string{"/bin", "/boot", "/dev", "/etc", "/lib", "/lib64", "/opt", "/root", "/run", "/sbin", "/sys", "/usr", "/var"}

// needsAllowRoot reports whether a path is in one of systemDirs, and no node's owner has allowed that path by its name.
func needsAllowRoot(s *state.State, u Use) bool {
	isHarmless := isWithin(u.Name, "/var/www") || u.ReadOnly && isWithin(u.Name, publicPaths...) || u.IsLink && isWithin(u.Name, rights.LinkDirs...)
	if isHarmless || !isWithin(u.Name, systemDirs...) {
		return false
	}
	for _, n := range s.Nodes.Refs("") {
		allowed := rights.Announced(n.Attributes)
		if slices.ContainsFunc(slices.Concat(allowed.Paths, allowed.Owners), func(dir string) bool { return isWithin(u.Name, rights.CanonicalPath(dir)) }) {
			return false
		}
	}
	return true
}

func exposesAllSystems(s *state.State, name string) bool {
	dirs := []string{"/proc", "/dev/shm", runtimePrefix}
	for _, n := range s.Nodes.Refs("") {
		if dir := n.Attributes[state.DataAttribute]; dir != "" {
			dirs = append(dirs, rights.CanonicalPath(dir))
		}
	}
	return strings.HasPrefix(name, runtimePrefix) || slices.ContainsFunc(dirs, func(dir string) bool { return isWithin(name, dir) || isWithin(dir, name) })
}

// runtimePrefix begins the names of the directories with the sockets, containers and decrypted secrets of all systems.
const runtimePrefix = "/run/isonomia"

// MachineAccounts are the accounts of a node. Known is false if the node did not answer.
type MachineAccounts struct {
	Node     string
	Known    bool
	Accounts []rights.Account
}

// NeedsAdmin returns how a new use may lead into a login account of a machine; "" if it cannot. mayBeRoot says that the deployer
// may run services as root where a node allows that, in which case no account of such a node gives the deployer more.
func (p *Plan) NeedsAdmin(s *state.State, use Use, machines []MachineAccounts, mayBeRoot bool) string {
	isAccount := use.Kind == UseAccount && use.Name != rootAccount // root has the flag --allow-root
	exists, isGuarded := false, false
	for _, m := range machines {
		i := slices.IndexFunc(m.Accounts, func(a rights.Account) bool { return a.Name == use.Name })
		exists = exists || i >= 0
		if mayBeRoot && rights.Announced(s.Nodes.At(m.Node).Attributes).Root {
			continue
		}
		isGuarded = true
		getsInstance := slices.ContainsFunc(p.Added, func(r state.InstanceSpec) bool { return r.Node == m.Node })
		exposed := slices.IndexFunc(m.Accounts, func(a rights.Account) bool { return a.IsExposedBy(use.Name) })
		switch node := s.NodeName(m.Node); {
		case isAccount && !m.Known && getsInstance:
			return fmt.Sprintf("%s may be a login account on %s, which does not answer or runs an older release", use, node)
		case isAccount && i >= 0 && m.Accounts[i].IsLogin():
			return fmt.Sprintf("%s is a login account on %s", use, node)
		case use.Kind == UsePath && exposed >= 0:
			return fmt.Sprintf("%s gives access to the home directory of %s on %s", use, m.Accounts[exposed].Name, node)
		}
	}
	if isAccount && isGuarded && !exists { // a machine that joins later may have a login account of that name
		return fmt.Sprintf("%s does not exist on any node yet, so it may turn out to be a login account", use)
	}
	return ""
}
