package state

import "fmt"

// Apply returns the State after the commands of one log entry, and one result for each. It is total and deterministic: no clock,
// no randomness, no I/O. A command that does not fit the State is refused with a code and changes nothing.
// The given State stays as it was.
func Apply(s *State, index uint64, cmds []Command) (*State, []Result) {
	next := *s
	next.answers = nil
	next.thaw()
	t := &tx{s: &next, index: index}
	results := make([]Result, len(cmds))
	for i, c := range cmds {
		if from, first := c.(From); first && i == 0 {
			t.from = from.Node
		} else {
			results[i] = t.apply(c)
			t.syncReplicationWithDataOwners()
			t.updateDataLossRecords()
			activateWantedIngresses(t.s)
		}
		results[i].Index = index
	}
	next.Index = index
	next.freeze()
	return &next, results
}

// tx is the State that Apply is building. Its tables are replaced, never changed in place. Its methods are the commands, and
// helpers that need the entry's index. The gates and the other helpers (put, add, set, drop) are plain functions of a State.
type tx struct {
	s     *State
	index uint64
	from  string // the node that proposed the entry; "" = the leader
}

// thaw switches the tables that one entry may change a thousand times to in-place changes, until freeze.
func (s *State) thaw() {
	s.Instances, s.Specs, s.Reservations, s.Numbers = thawed(s.Instances), thawed(s.Specs), thawed(s.Reservations), thawed(s.Numbers)
	s.ByService, s.Dependents, s.Unsettled, s.Listening = thawed(s.ByService), thawed(s.Dependents), thawed(s.Unsettled), thawed(s.Listening)
}

func (s *State) freeze() {
	s.Instances, s.Specs, s.Reservations, s.Numbers = frozen(s.Instances), frozen(s.Specs), frozen(s.Reservations), frozen(s.Numbers)
	s.ByService, s.Dependents, s.Unsettled, s.Listening = frozen(s.ByService), frozen(s.Dependents), frozen(s.Unsettled), frozen(s.Listening)
}

func (t *tx) apply(c Command) Result {
	if _, first := c.(Init); !first && t.s.Cluster.ID == "" {
		return refuse(ErrInvalid, "the cluster is not initialised")
	}
	if t.from != "" {
		if why := MayPropose(t.s, t.from, c); why != "" {
			return refuse(ErrDenied, "%s", why)
		}
	}
	switch c := c.(type) {
	case Init:
		return t.init(c)
	case Admit:
		return t.admit(c)
	case CreateToken:
		return t.createToken(c)
	case RevokeToken:
		return t.revokeToken(c)
	case UpdateNode:
		return t.updateNode(c)
	case MarkDown:
		return t.markDown(c)
	case MarkUp:
		return t.markUp(c)
	case RemoveNode:
		return t.removeNode(c)
	case SealCA:
		return t.sealCA(c)
	case Begin:
		return t.begin(c)
	case Part:
		return t.part(c)
	case Commit:
		return t.commit(c)
	case Claims:
		return t.claims(c)
	case Reports:
		return t.reports(c)
	case Finish:
		return t.finish(c)
	case Retry:
		return t.retry(c)
	case Abort:
		return t.abort(c)
	case RecordBuild:
		return t.recordBuild(c)
	case TakeSnapshot:
		return t.takeSnapshot(c)
	case HoldSnapshots:
		return t.holdSnapshots(c)
	case Fence:
		return t.fence(c)
	case TakeOver:
		return t.takeOver(c)
	case Leave:
		return t.leave(c)
	case Rejoin:
		return t.rejoin(c)
	case DrainNode:
		return t.drainNode(c)
	case GiveUpState:
		return t.giveUpState(c)
	case Upgrade:
		return t.upgrade(c)
	case DropSnapshots:
		return t.dropSnapshots(c)
	case GoAway:
		return t.goAway(c)
	case ComeBack:
		return t.comeBack(c)
	case SwitchOff:
		return t.switchOff(c)
	case ReplaceKeys:
		return t.replaceKeys(c)
	case Enrol:
		return t.enrol(c)
	case RevokePerson:
		return t.revokePerson(c)
	case CreateAPIToken:
		return t.createAPIToken(c)
	case RevokeAPIToken:
		return t.revokeAPIToken(c)
	case DiscardData:
		return t.discardData(c)
	case ReportDiscarded:
		return t.reportDiscarded(c)
	case ReportMount:
		return t.reportMount(c)
	case ReleaseMount:
		return t.releaseMount(c)
	case BeginOneOff:
		return t.beginOneOff(c)
	case EndOneOff:
		return t.endOneOff(c)
	case SetPreview:
		return t.setPreview(c)
	case ErasePreview:
		return t.erasePreview(c)
	case BeginTask:
		return t.beginTask(c)
	case EndTask:
		return t.endTask(c)
	case RecordRequest:
		return t.recordRequest(c)
	case SetProject:
		return t.setComposeProjectFiles(c)
	case SetMaintenance:
		return t.setMaintenancePage(c)
	case SetSecret:
		return t.setSecret(c)
	case RemoveSecret:
		return t.removeSecret(c)
	case SealSecrets:
		return t.sealSecrets(c)
	case SetRecovery:
		return t.setRecovery(c)
	case RecordVerification:
		return t.recordSnapshotVerification(c)
	case RecordDrills:
		return t.recordRestoreDrillResults(c)
	case FallBack:
		return t.abandonFailoverAttempt(c)
	case PinSnapshot:
		return t.pinSnapshot(c)
	case ConfigureAlerts:
		return t.configureAlerts(c)
	case RecordAlerts:
		return t.recordAlerts(c)
	case SetIssuers:
		return t.setCertificateIssuers(c)
	case RecordCertificate:
		return t.recordCertificate(c)
	case Configure:
		return t.applyClusterSettings(c)
	case SetLeasePolicies:
		return t.setLeasePolicies(c)
	case HoldLeases:
		return t.acquireOrReleaseLeases(c)
	case ExpireLeases:
		return t.expireLeases(c)
	case SetRemote:
		return t.setBackupRemote(c)
	case RemoveRemote:
		return t.removeBackupRemote(c)
	case ClaimRemote:
		return t.claimBackupRemoteForLeader(c)
	case RequestTask:
		return t.requestRemoteTask(c)
	case RecordTask:
		return t.recordRemoteTask(c)
	case KeepStateKey:
		return t.keepStateKey(c)
	case SetReplicas:
		return t.setReplicas(c)
	case MarkReplica:
		return t.setReplicaStatus(c)
	case ReportReplica:
		return t.applyReplicaReport(c)
	case Promote:
		return t.promoteReplica(c)
	case ReportPrimary:
		return t.applyPrimaryHealthReport(c)
	case Depose:
		return t.deposePrimary(c)
	case Acquit:
		return t.clearSuspectedPrimaryNodes(c)
	case StopCopy:
		return t.recordMirrorCleanStop(c)
	case StartCopy:
		return t.consumeMirrorCleanStop(c)
	case ReportComparison:
		return t.reportMirrorComparison(c)
	case ReportCopySaved:
		return t.reportMirrorCopySaved(c)
	case EvictSnapshot:
		return t.evictSnapshot(c)
	case WriteOffSnapshots:
		return t.dropSnapshotsLostByRemote(c)
	case Nominate:
		return t.nominateReplicaForPromotion(c)
	case ReportEntrance:
		return t.recordNodeIngressStatus(c)
	case RecordArrival:
		return t.recordHostDNSResolution(c)
	case SetAddress:
		return t.setPublicAddress(c)
	case RecordDNS:
		return t.recordDNS(c)
	case SettleLoss:
		return t.resolveDataLossRecord(c)
	case DismissLoss:
		return t.dismissDataLossWarning(c)
	case StartEmpty:
		return t.restartServiceWithoutData(c)
	}
	return refuse(ErrInvalid, "unknown command %T", c)
}

func refuse(code Code, format string, args ...any) Result {
	return Result{Code: code, Message: fmt.Sprintf(format, args...)}
}

func (t *tx) init(c Init) Result {
	if t.s.Cluster.ID != "" {
		return refuse(ErrInitialised, "the cluster is initialised already")
	}
	t.s.Version, t.s.Cluster = 1, c.Cluster
	t.s.Nodes = t.s.Nodes.Set(c.Node.ID, c.Node)
	return Result{}
}

func (t *tx) recordBuild(c RecordBuild) Result {
	if have, ok := t.s.Builds.Get(c.Build.Input); ok && !c.Replace {
		return Result{Value: have.Output}
	}
	if t.s.Builds.Len() >= MaxBuilds {
		dropOldestBuild(t.s)
	}
	t.s.Builds = t.s.Builds.Set(c.Build.Input, c.Build)
	return Result{Value: c.Build.Output}
}

func dropOldestBuild(s *State) {
	oldest := BuildRecord{}
	for _, b := range s.Builds.All() {
		if oldest.Input == "" || b.At.Before(oldest.At) {
			oldest = b
		}
	}
	s.Builds = s.Builds.Delete(oldest.Input)
}

func (t *tx) sealCA(c SealCA) Result {
	for id := range c.Sealed {
		if !t.s.IsMember(id) {
			return refuse(ErrUnknown, "node %s is not a member", id)
		}
	}
	t.s.Cluster.Sealed = c.Sealed
	return Result{}
}
