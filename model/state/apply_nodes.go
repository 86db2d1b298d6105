package state

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/subtle"
	"fmt"
	"maps"
	"slices"
	"time"
)

// CheckAdmit returns the answer for a machine that is refused or is already a member; otherwise a Result without a
// value. Members call it before they propose, so that unauthorized requests leave nothing in the log.
func CheckAdmit(s *State, c Admit) Result {
	if r, barred := s.Removed.Get(c.Node.ID); barred {
		return refuse(ErrRemoved, "node %s was removed from this cluster and its key is barred", r.Name)
	}
	if n, member := s.Nodes.Get(c.Node.ID); member {
		return Result{Value: n.Name} // a retry after a lost reply or a lost certificate: the token is not used again
	}
	if r := checkToken(s, c); r.Code != OK {
		return r
	}
	if n, taken := s.NodeByName(c.Node.Name); taken {
		return refuse(ErrConflict, "the name %q belongs to another node (%.8s)", n.Name, n.ID)
	}
	if s.Version >= secondRelease && c.Node.StateMax < s.Version {
		return refuse(ErrInvalid, "this cluster needs a newer release of isonomia than the one that asks to join")
	}
	if s.Nodes.Len() >= MaxNodes {
		return refuse(ErrLimit, "the cluster has %d nodes, the most there may be", MaxNodes)
	}
	return Result{}
}

func (t *tx) admit(c Admit) Result {
	if r := CheckAdmit(t.s, c); r.Code != OK || r.Value != "" {
		return r
	}
	n := c.Node
	tok := t.s.Tokens.At(c.Token)
	n.Server = tok.Role != RoleWorker && (n.Server || len(tok.Key) == 0 || t.s.Cluster.Rootless)
	n.Admitted, n.Epoch, n.Down, n.Left = c.Now, 1, false, false
	n.Systems = nil
	if tok.Role == RoleWorker && t.s.Version >= sixthRelease {
		n.Systems = tok.Systems
	}
	tok.UsesLeft--
	t.s.Tokens = t.s.Tokens.Set(tok.ID, tok)
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	return Result{Value: n.Name}
}

// upgrade raises the version of State if every member understands the new one.
func (t *tx) upgrade(c Upgrade) Result {
	if c.Version <= t.s.Version {
		return Result{}
	}
	for _, n := range t.s.nodesBelow(c.Version) {
		if !slices.Contains(c.Without, n.ID) || !t.s.MayUpgradeWithout(n, c.Version) {
			return refuse(ErrGate, "node %s runs an older release", n.Name)
		}
	}
	if !t.s.confinesSQL() && c.Version >= thirdRelease {
		t.s.Cluster.ServerSQL = keysOfPossibleDatabases(t.s)
	}
	if t.s.Version < seventhRelease && c.Version >= seventhRelease {
		restoreSuccessOfReplacedIntents(t.s)
		recordSettledGenerations(t.s)
		markSwitchovers(t.s)
	}
	if t.s.Version < eighthRelease && c.Version >= eighthRelease {
		fillDataRecords(t.s)
		recordPurposes(t.s, "")
	}
	t.s.Version = c.Version
	backfillSnapshotVolumes(t.s, "")
	return Result{}
}

// Text returns the message that the token's holder signs. It binds the token to this one machine.
func (c Admit) Text() []byte {
	return fmt.Appendf(nil, "isonomia admit %x %x %x %x %t", c.Token, c.Node.Key, c.Node.SealKey, c.Node.Name, c.Node.Server)
}

func checkToken(s *State, c Admit) Result {
	tok, r := goodToken(s, c.Token, c.Secret, c.Text(), c.Proof, c.Now)
	if r.Code == OK && IsPersonRole(tok.Role) {
		return refuse(ErrInvalid, "the token is for a person: isonomia login")
	}
	return r
}

// goodToken returns a valid token if the request has its secret, or a signature of text made with it; otherwise the refusal.
func goodToken(s *State, id string, secret, text, proof []byte, now time.Time) (tok Token, refused Result) {
	tok, ok := s.Tokens.Get(id)
	switch {
	case !ok:
		refused = refuse(ErrRevoked, "the token was revoked, or never existed")
	case len(tok.Key) > 0 && !(len(tok.Key) == ed25519.PublicKeySize && ed25519.Verify(tok.Key, text, proof)):
		refused = refuse(ErrSecret, "the request is not signed with the token")
	case len(tok.Key) == 0 && subtle.ConstantTimeCompare(tok.Hash, secret) != 1:
		refused = refuse(ErrSecret, "the token's secret is wrong")
	case now.After(tok.Expires):
		refused = refuse(ErrExpired, "the token expired at %s", tok.Expires.UTC().Format(time.RFC3339))
	case tok.UsesLeft <= 0:
		refused = refuse(ErrUsed, "the token was used up")
	}
	return tok, refused
}

func (t *tx) createToken(c CreateToken) Result {
	if have, ok := t.s.Tokens.Get(c.Token.ID); ok {
		if bytes.Equal(have.Hash, c.Token.Hash) && bytes.Equal(have.Key, c.Token.Key) {
			return Result{} // the same proposal again
		}
		return refuse(ErrConflict, "a token %s exists", c.Token.ID)
	}
	for id, old := range t.s.Tokens.All() {
		if c.Token.Created.Sub(old.Expires) > tokenKept {
			t.s.Tokens = t.s.Tokens.Delete(id)
		}
	}
	if t.s.Tokens.Len() >= MaxTokens {
		return refuse(ErrLimit, "there are %d tokens: revoke some", MaxTokens)
	}
	t.s.Tokens = t.s.Tokens.Set(c.Token.ID, c.Token)
	return Result{}
}

func (t *tx) revokeToken(c RevokeToken) Result {
	if !t.s.Tokens.Has(c.ID) {
		return refuse(ErrUnknown, "there is no token %q", c.ID)
	}
	t.s.Tokens = t.s.Tokens.Delete(c.ID)
	return Result{}
}

func (t *tx) updateNode(c UpdateNode) Result {
	n, ok := t.s.Nodes.Get(c.ID)
	if !ok {
		return refuse(ErrUnknown, "node %s is not a member", c.ID)
	}
	n.Attributes, n.Host, n.Version, n.StateMax = maps.Clone(c.Attributes), c.Host, c.Version, c.StateMax
	n.Sick, n.Taken = cut(c.Sick, MaxSick), c.Taken[:min(len(c.Taken), MaxTaken)]
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	return Result{}
}

// drainNode only records the request. The leader then composes as if the node were down.
func (t *tx) drainNode(c DrainNode) Result {
	n, ok := t.s.Nodes.Get(c.ID)
	if !ok {
		return refuse(ErrUnknown, "node %s is not a member", c.ID)
	}
	n.Draining = c.On
	if t.s.Version >= eighthRelease {
		n.DrainFailure = c.Failure
	}
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	return Result{}
}

func (t *tx) markDown(c MarkDown) Result {
	n, ok := t.s.Nodes.Get(c.ID)
	switch {
	case !ok:
		return refuse(ErrUnknown, "node %s is not a member", c.ID)
	case n.Down || n.Epoch != c.Epoch:
		return refuse(ErrEpoch, "node %s is in epoch %d", n.Name, n.Epoch)
	}
	n.Down, n.Epoch, n.Away, n.BackBy = true, n.Epoch+1, 0, time.Time{}
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	t.lose(n.ID, "node "+n.Name+" is down: "+c.Why)
	return Result{}
}

// lose marks every instance of a node as lost. A failed one stays failed.
func (t *tx) lose(node, why string) {
	systems := map[string]bool{}
	for _, r := range nodeInstances(t.s, node) {
		systems[r.System] = true
		if r.Job && !r.Obsolete {
			t.loseJob(r, why)
		} else if r.Phase != Failed {
			r.ServedIn = lastServedGeneration(t.s, r)
			if r.Phase == Sleeping || r.Rests() && t.s.Version >= eighthRelease { // nothing of it runs
				r.Claim, r.Epoch = 0, 0
			}
			r.Phase, r.Reason, r.Called = Lost, why, false
			t.setInstance(r)
		}
	}
	for system := range systems {
		openGeneration(t.s, system)
	}
}

// downIn returns a member that is down and in the given epoch, or else the refusal.
func downIn(s *State, id string, epoch uint64) (n Node, refused Result) {
	n, ok := s.Nodes.Get(id)
	switch {
	case !ok:
		refused = refuse(ErrUnknown, "node %s is not a member", id)
	case !n.Down || n.Epoch != epoch:
		refused = refuse(ErrEpoch, "node %s is in epoch %d", n.Name, n.Epoch)
	}
	return n, refused
}

// markUp plans the node's instances again. If the process of one is still running, the start step adopts it. Obsolete
// instances were kept because they may be running: they serve until they are replaced, or the node stops them at once.
func (t *tx) markUp(c MarkUp) Result {
	n, refused := downIn(t.s, c.ID, c.Epoch)
	switch {
	case refused.Code != OK:
		return refused
	case n.Removed:
		return refuse(ErrRemoved, "node %s was removed", n.Name)
	}
	n.Down, n.Left, n.Fenced, n.Off = false, false, false, false
	n.Saved = nil
	expireLeasesUpToDuration(t.s, n.ID, 0)
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	for _, r := range nodeInstances(t.s, n.ID) {
		switch {
		case t.keepReplacedInstanceAfterOutage(r):
		case r.Phase == Lost && r.Obsolete:
			r.Phase, r.Reason, r.Claim, r.Epoch = Stopping, "node "+n.Name+" is back", t.index, n.Epoch
			t.setInstance(r)
		case r.Phase == Lost:
			mayRun := r.MayRun || r.Claim != 0
			r = planned(t.s, r, "node "+n.Name+" is back")
			r.MayRun = mayRun
			t.setInstance(r)
		}
	}
	return Result{}
}

// fence drops the instances that were kept only because they might have been running.
func (t *tx) fence(c Fence) Result {
	n, refused := downIn(t.s, c.ID, c.Epoch)
	if refused.Code != OK {
		return refused
	}
	if n.Removed && !AwaitsExpiry(t.s, n.ID) {
		t.dropNode(n, t.s.Removed.At(n.ID).At)
		return Result{}
	}
	n.Fenced = true
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	t.sweep(nodeInstances(t.s, n.ID))
	return Result{}
}

// takeOver lets the state of a fenced node continue on another node, from a snapshot. The state gets a new timeline,
// because the fenced node may have newer data on the old timeline.
func (t *tx) takeOver(c TakeOver) Result {
	key := CustodyKey(c.System, c.Service, c.Container)
	n, ok := t.s.Nodes.Get(c.Node)
	held := t.s.Custody.At(key)
	snap, kept := t.s.Snapshots.Get(SnapshotKey(c.System, c.Service, c.Container, c.Snapshot))
	lost := t.s.IsLost(key) && held.LostWith == c.Node
	unmountable := IsUnmountable(t.s, held.Carrier)
	unreachable, hasOldCopy := c.Node, c.Node
	if unmountable { // the node is up, so its own snapshots will do. Only the other copy may still be readable
		unreachable = ""
		hasOldCopy = cmp.Or(UntriedCopy(t.s, held.Carrier), c.Node)
	}
	switch {
	case !lost && (!ok || !n.Fenced && !unmountable || n.Epoch != c.Epoch):
		return refuse(ErrEpoch, "node %s is not fenced", t.s.NodeName(c.Node))
	case !lost && held.Node != c.Node && (held.Node != "" || held.From != c.Node):
		return refuse(ErrStale, "the state of %s is not on %s any more", c.Service, n.Name)
	case held.Node != "" && held.Server() != "":
		return refuse(ErrInvalid, "the data of %s follow their server", c.Service)
	case !kept || !HeldByOther(t.s, t.s.WithBackup(snap), unreachable):
		return refuse(ErrUnknown, "no node that is up has snapshot %d of %s", c.Snapshot, c.Service)
	case !c.Forced && !unmountable && BindingTerm(t.s, LeaseKey(c.System, c.Service), c.Node) > 0:
		return refuse(ErrGate, "%s on %s may still be running", c.Service, n.Name)
	}
	t.revokeLeases(c.Node, t.s.LeaseGroup(LeaseKey(c.System, c.Service))...)
	snap = t.recordRemoteAsSnapshotHolder(snap)
	if !lost {
		t.recordDataLoss(key, hasOldCopy, snap, c.At)
	}
	line := TakenOver(t.index, snap)
	if snap.ID == held.Wanted {
		line = held.Next
	}
	if t.s.Version >= thirdRelease && snap.ID != held.Wanted { // the failure of a wanted one is its deployment's
		a := newTakeOverAttempt(held, c.Node, snap, c.At)
		a.Manual, a.Final = c.Manual || c.Forced, c.Exact
		t.beginTakeOverAttempt(a, snap, c.At)
	} else {
		setCustody(t.s, key, Custody{Snapshot: snap.ID, Epoch: t.index, Timeline: line}, c.At)
	}
	t.sweep(t.s.ServiceInstances(c.System, c.Service))
	return Result{Value: line}
}

// leave marks a node as having left on purpose. It counts as down and fenced, since nothing runs there.
func (t *tx) leave(c Leave) Result {
	n, ok := t.s.Nodes.Get(c.ID)
	switch {
	case !ok:
		return refuse(ErrUnknown, "node %s is not a member", c.ID)
	case n.Left:
		return Result{} // a duplicate
	case n.Down || n.Epoch != c.Epoch:
		return refuse(ErrEpoch, "node %s was marked down since", n.Name)
	}
	if why := MayLeave(t.s, c.ID); why != "" {
		return refuse(ErrGate, "node %s cannot leave yet: %s", n.Name, why)
	}
	n.Left, n.Down, n.Fenced, n.Draining, n.Epoch = true, true, true, false, n.Epoch+1
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	t.sweep(nodeInstances(t.s, n.ID))
	return Result{}
}

// rejoin leaves the node down: it is marked up when it is heard.
func (t *tx) rejoin(c Rejoin) Result {
	n, ok := t.s.Nodes.Get(c.ID)
	if !ok {
		return refuse(ErrUnknown, "node %s is not a member", c.ID)
	}
	n.Left = false
	t.s.Nodes = t.s.Nodes.Set(n.ID, n)
	return Result{}
}

func nodeInstances(s *State, id string) []Instance {
	var instances []Instance
	for _, r := range s.Instances.Prefix(id + "/") {
		instances = append(instances, r)
	}
	return instances
}
