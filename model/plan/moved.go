package plan

import (
	"net/netip"
	"time"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/plan/transplant"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
)

// This file forwards the exported names whose code is in the internal packages. Their documentation is there.

// Plan has the changes from the deployed generation to a manifest. It is not an alias, because this package adds the methods that evaluate a model.
type Plan diff.Plan

// DrillScope has the services that a restore drill tests. It is not an alias, because its method AllowedOn needs this package's planner.
type DrillScope drills.DrillScope

const composeModelFileName = query.ComposeModelFile

// Database is an alias for the type of the internal package query.
type Database = query.Database

func ApplicationOf(s *state.State, system, service string) []string {
	return query.ApplicationOf(s, system, service)
}

func StoresOf(s *state.State, system, service string) (stores []state.Instance) {
	return query.StoresOf(s, system, service)
}

func OfOneMoment(s *state.State, first []state.Snapshot) []state.Snapshot {
	return query.OfOneMoment(s, first)
}

func Endangers(s *state.State, r, used state.InstanceSpec) bool { return query.Endangers(s, r, used) }

func Databases(s *state.State, system string, m *config.Model, packages map[string]string) (all []Database) {
	return query.Databases(s, system, m, packages)
}

func SortedValues[V any](m map[string]V) []V          { return query.SortedValues(m) }
func FormatOf(source state.Source) state.SourceFormat { return query.FormatOf(source) }
func IsComposeProject(source state.Source) bool       { return query.IsComposeProject(source) }

func LastModel(s *state.State, system string) (last state.Intent, found bool) {
	return query.LastModel(s, system)
}

func HasNothingToGoBackTo(s *state.State, system string) bool {
	return query.HasNothingToGoBackTo(s, system)
}

func OpensDataAsTheyAre(s *state.State, r state.InstanceSpec, volume state.Bind) bool {
	return query.OpensDataAsTheyAre(s, r, volume)
}

func WithVolumes(s *state.State, r state.InstanceSpec) (all []state.InstanceSpec) {
	return query.WithVolumes(s, r)
}

func SnapshotBeside(s *state.State, component string, snap state.Snapshot) (best state.Snapshot) {
	return query.SnapshotBeside(s, component, snap)
}

func StatesBehind(s *state.State, r state.InstanceSpec) (states []state.InstanceSpec) {
	return query.StatesBehind(s, r)
}

func IntentInstances(s *state.State, in state.Intent) (specs []state.InstanceSpec, complete bool) {
	return query.IntentInstances(s, in)
}

func IsSameTranslation(a, b state.Source) bool { return query.IsSameTranslation(a, b) }

// Aliases for the types of the internal package certs, which schedules TLS certificates.
type (
	CertificateNeed = certs.CertificateNeed
	CertificateStep = certs.CertificateStep
	CertificateCase = certs.CertificateCase
	Setback         = certs.Setback
)

// Aliases for the constants of the internal package certs, which schedules TLS certificates.
const (
	LetsEncrypt         = certs.LetsEncrypt
	LetsEncryptStaging  = certs.LetsEncryptStaging
	LocalDirectory      = certs.LocalDirectory
	CertificateWait     = certs.CertificateWait
	CertificateTidy     = certs.CertificateTidy
	CertificateDrop     = certs.CertificateDrop
	CertificateCleanUp  = certs.CertificateCleanUp
	CertificateCheckDNS = certs.CertificateCheckDNS
	CertificateObtain   = certs.CertificateObtain
	CertificateAsk      = certs.CertificateAsk
	DNSPatience         = certs.DNSPatience
	SetbackPassing      = certs.SetbackPassing
	SetbackRejected     = certs.SetbackRejected
	SetbackValidation   = certs.SetbackValidation
	SetbackInput        = certs.SetbackInput
)

func CertificateNeeds(s *state.State) map[string]CertificateNeed { return certs.CertificateNeeds(s) }
func LocalOrigin(ca state.LocalCA) string                        { return certs.LocalOrigin(ca) }

func ProviderInputs(s *state.State, system string, p state.DNSProvider) string {
	return certs.ProviderInputs(s, system, p)
}

func CAMayReach(directory string, address netip.Addr) bool {
	return certs.CAMayReach(directory, address)
}

func DNSHookFor(s *state.State, system, name string, env map[string]string) (state.DNSHook, error) {
	return certs.DNSHookFor(s, system, name, env)
}

func ClockWasAhead(past, now time.Time) bool { return certs.ClockWasAhead(past, now) }

func RootIsDue(notBefore, notAfter, now time.Time) bool {
	return certs.RootIsDue(notBefore, notAfter, now)
}

// Aliases for the types of the internal package inventory, which describes what nodes offer.
type (
	Equipment = inventory.Equipment
	Stranded  = inventory.Stranded
	Value     = inventory.Value
	NodeInfo  = inventory.NodeInfo
	Server    = inventory.Server
	LoadError = inventory.LoadError
)

// Aliases for the constants of the internal package inventory, which describes what nodes offer.
const (
	FromNode      = inventory.FromNode
	FromGenerator = inventory.FromGenerator
	AttrNoMirror  = inventory.AttrNoMirror
)

func EquipmentForFailover(m *config.Model, excluded []string) (all []Equipment) {
	return inventory.EquipmentForFailover(m, excluded)
}

func WithInstallHints(s *state.State, m *config.Model, diags config.Diagnostics) config.Diagnostics {
	return inventory.WithInstallHints(s, m, diags)
}

func StrandedServices(s *state.State, needs []Equipment) (all []Stranded) {
	return inventory.StrandedServices(s, needs)
}

func Infrastructure(s *state.State, m *config.Model) []NodeInfo {
	return inventory.Infrastructure(s, m)
}

func FormatServerVersions(versions map[string]string) string {
	return inventory.FormatServerVersions(versions)
}

func ServerOf(r state.InstanceSpec) Server { return inventory.ServerOf(r) }

func ArrivesFrom(s *state.State, component, node string) string {
	return inventory.ArrivesFrom(s, component, node)
}

func CheckLoads(s *state.State, instances []state.InstanceSpec, returns []state.Return) *LoadError {
	return inventory.CheckLoads(s, instances, returns)
}

// Aliases for the types of the internal package timelines, which tracks the histories of services' data.
type (
	Standing = timelines.Standing
	WayBack  = timelines.WayBack
)

// Aliases for the constants of the internal package timelines, which tracks the histories of services' data.
const (
	VolumeNew      = timelines.VolumeNew
	VolumeTried    = timelines.VolumeTried
	VolumeKept     = timelines.VolumeKept
	VolumeDeployed = timelines.VolumeDeployed
	ComingImport   = timelines.ComingImport
)

func AllowanceBeforeUpdate(s *state.State, store state.InstanceSpec) budget.Allowance {
	return timelines.AllowanceBeforeUpdate(s, store)
}

func EndangeredStores(s *state.State, r state.InstanceSpec) (stores []state.InstanceSpec) {
	return timelines.EndangeredStores(s, r)
}

func DescribeForecast(s *state.State, store state.InstanceSpec, f budget.Forecast) string {
	return timelines.DescribeForecast(s, store, f)
}

func DescribeSkippedSnapshot(s *state.State, store state.InstanceSpec, why string) string {
	return timelines.DescribeSkippedSnapshot(s, store, why)
}

func DescribeObstacle(obstacle budget.Obstacle, f budget.Forecast) string {
	return timelines.DescribeObstacle(obstacle, f)
}

func RemedyForObstacle(s *state.State, store state.InstanceSpec, obstacle budget.Obstacle) string {
	return timelines.RemedyForObstacle(s, store, obstacle)
}

func CannotLeave(s *state.State, carrier string) (services []string) {
	return timelines.CannotLeave(s, carrier)
}

func VolumeStandings(s *state.State, system string) map[string]Standing {
	return timelines.VolumeStandings(s, system)
}

func ImportedVolumes(s *state.State, system string) []string {
	return timelines.ImportedVolumes(s, system)
}

func ImportReturns(s *state.State, system string, m *config.Model, imports map[string]string) (returns []state.Return, err error) {
	return timelines.ImportReturns(s, system, m, imports)
}

func ChooseReturns(s *state.State, system string, target state.Intent) (returns []state.Return, lack []string) {
	return timelines.ChooseReturns(s, system, target)
}

func ReturnTo(s *state.State, snap state.Snapshot) state.Return { return timelines.ReturnTo(s, snap) }

func UndoReturns(s *state.State, instances []state.InstanceSpec) (returns []state.Return) {
	return timelines.UndoReturns(s, instances)
}

func WayBackOf(s *state.State, system string, intent uint64) (back WayBack, ok bool) {
	return timelines.WayBackOf(s, system, intent)
}

// Aliases for the types of the internal package snapshots, which schedules and retains snapshots and backups.
type (
	LostHistory  = snapshots.LostHistory
	StoredBackup = snapshots.StoredBackup
	KeepReason   = snapshots.KeepReason
	Collection   = snapshots.Collection
	CutPart      = snapshots.CutPart
	OldPackage   = snapshots.OldPackage
	Going        = snapshots.Going
)

// Aliases for the constants of the internal package snapshots, which schedules and retains snapshots and backups.
const (
	DefaultBackupKeep = snapshots.DefaultBackupKeep
	KeptRecent        = snapshots.KeptRecent
	KeptHourly        = snapshots.KeptHourly
	KeptDaily         = snapshots.KeptDaily
	KeptWeekly        = snapshots.KeptWeekly
	KeptMonthly       = snapshots.KeptMonthly
	BackupEvery       = snapshots.BackupEvery
	ArchiveEvery      = snapshots.ArchiveEvery
	AsAsked           = snapshots.AsAsked
	AfterLoss         = snapshots.AfterLoss
	WhySecondCopy     = snapshots.WhySecondCopy
	DefaultTakeOver   = snapshots.DefaultTakeOver
	DefaultPromotion  = snapshots.DefaultPromotion
)

func BackedUp(s *state.State, remote string) []string { return snapshots.BackedUp(s, remote) }

func BackupSnapshots(snaps []state.Snapshot) (chosen []state.Snapshot) {
	return snapshots.BackupSnapshots(snaps)
}

func CopyOf(snaps []state.Snapshot) (c state.OffsiteCopy) { return snapshots.CopyOf(snaps) }

func UsableCopy(s *state.State, remote, component string) (usable state.OffsiteCopy, bad uint64) {
	return snapshots.UsableCopy(s, remote, component)
}

func SameSnapshot(a, b state.OffsiteCopy) bool { return snapshots.SameSnapshot(a, b) }

func BackupPackages(s *state.State, previous []string) map[string]string {
	return snapshots.BackupPackages(s, previous)
}

func SetupDigest(s *state.State) string { return snapshots.SetupDigest(s) }
func Managers(c state.Cluster) string   { return snapshots.Managers(c) }
func KeyHolders(c state.Cluster) string { return snapshots.KeyHolders(c) }

func PassedOver(old *state.State, held []state.Snapshot, best state.Snapshot) (reasons []string) {
	return snapshots.PassedOver(old, held, best)
}

func OffsiteCopies(s *state.State, remote string) map[string]state.OffsiteCopy {
	return snapshots.OffsiteCopies(s, remote)
}

func NoCopy(s *state.State, component string) state.OffsiteCopy {
	return snapshots.NoCopy(s, component)
}

func BackedUpOn(s *state.State, snap state.Snapshot) string { return snapshots.BackedUpOn(s, snap) }

func PrunedBackups(all []StoredBackup, kept map[string]KeepReason, damaged bool) []StoredBackup {
	return snapshots.PrunedBackups(all, kept, damaged)
}

func ExpiringBackups(s *state.State, before, after state.Remote, all []StoredBackup) []StoredBackup {
	return snapshots.ExpiringBackups(s, before, after, all)
}

func LostWithBackups(all, dropped []StoredBackup) map[string]LostHistory {
	return snapshots.LostWithBackups(all, dropped)
}

func MayBeMinor(r state.Remote, snaps []state.Snapshot, saved, now time.Time) bool {
	return snapshots.MayBeMinor(r, snaps, saved, now)
}

func WithoutChains(s *state.State) *state.State { return snapshots.WithoutChains(s) }

func RetainBackups(s *state.State, r state.Remote, backups []StoredBackup) map[string]KeepReason {
	return snapshots.RetainBackups(s, r, backups)
}

func TaskWait(s *state.State, r state.Remote, task state.RemoteTask, now time.Time) (wait time.Duration, ok bool) {
	return snapshots.TaskWait(s, r, task, now)
}

func Chains(snaps []state.Snapshot) (heads []state.Snapshot) { return snapshots.Chains(snaps) }
func Superseded(s *state.State, snap state.Snapshot) bool    { return snapshots.Superseded(s, snap) }

func LastOfChain(s *state.State, snap state.Snapshot, such func(state.Snapshot) bool) state.Snapshot {
	return snapshots.LastOfChain(s, snap, such)
}

func ChainVerdict(s *state.State, snap state.Snapshot) state.Snapshot {
	return snapshots.ChainVerdict(s, snap)
}

func OpenChain(s *state.State, component, lineage string) (head state.Snapshot, ok bool) {
	return snapshots.OpenChain(s, component, lineage)
}

func GrowsOnRemote(s *state.State, chain state.Snapshot) bool {
	return snapshots.GrowsOnRemote(s, chain)
}

func ChainStranded(failingSince, now time.Time) bool {
	return snapshots.ChainStranded(failingSince, now)
}

func BaseBackupDue(s *state.State, head state.Snapshot, now time.Time) bool {
	return snapshots.BaseBackupDue(s, head, now)
}

func StartedSince(s *state.State, server state.Instance, since, now time.Time) bool {
	return snapshots.StartedSince(s, server, since, now)
}

func ArchivedWAL(s *state.State, component, lineage, node string) string {
	return snapshots.ArchivedWAL(s, component, lineage, node)
}

func ChainAt(snaps []state.Snapshot, at time.Time) (state.Snapshot, bool) {
	return snapshots.ChainAt(snaps, at)
}

func BridgedChain(snaps []state.Snapshot, later state.Archive) (state.Snapshot, bool) {
	return snapshots.BridgedChain(snaps, later)
}

func BridgeAt(snaps []state.Snapshot, at time.Time) (earlier, later state.Snapshot, ok bool) {
	return snapshots.BridgeAt(snaps, at)
}

func EarliestDrillTarget(s *state.State, subject state.InstanceSpec, chain state.Archive) (from time.Time, ok bool) {
	return snapshots.EarliestDrillTarget(s, subject, chain)
}

func DescribeCoverage(snaps []state.Snapshot) string     { return snapshots.DescribeCoverage(snaps) }
func BackedUpIn(s *state.State, component string) string { return snapshots.BackedUpIn(s, component) }

func ComesInCarrier(s *state.State, snaps []state.Snapshot, component string) bool {
	return snapshots.ComesInCarrier(s, snaps, component)
}

func WithContents(s *state.State, chain state.Snapshot) state.Snapshot {
	return snapshots.WithContents(s, chain)
}

func LacksDatabase(s *state.State, head state.Snapshot) bool { return snapshots.LacksDatabase(s, head) }

func ClosedChains(snaps, chosen []state.Snapshot, uploaded uint64) []state.Snapshot {
	return snapshots.ClosedChains(snaps, chosen, uploaded)
}

func HasLostWrites(s *state.State, snap state.Snapshot) bool { return snapshots.HasLostWrites(s, snap) }

func NeedsSecondHolder(s *state.State, component string) bool {
	return snapshots.NeedsSecondHolder(s, component)
}

func Hosts(s *state.State, node, component string) bool { return snapshots.Hosts(s, node, component) }

func Garbage(s *state.State, node, system, service, container string) (why string, last bool) {
	return snapshots.Garbage(s, node, system, service, container)
}

func LastUsed(s *state.State, component, node string) time.Time {
	return snapshots.LastUsed(s, component, node)
}

func LackWrites(s *state.State, node string) []string            { return snapshots.LackWrites(s, node) }
func IsArchiving(r state.Instance) bool                          { return snapshots.IsArchiving(r) }
func CutMates(s *state.State, r state.Instance) []state.Instance { return snapshots.CutMates(s, r) }

func AskedCut(s *state.State, r state.Instance, with []string, now time.Time) []CutPart {
	return snapshots.AskedCut(s, r, with, now)
}

func GroupCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	return snapshots.GroupCut(s, r, now)
}

func BackupCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	return snapshots.BackupCut(s, r, now)
}

func ScheduledCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	return snapshots.ScheduledCut(s, r, now)
}

func CutDelay(s *state.State, r state.Instance, now time.Time) time.Duration {
	return snapshots.CutDelay(s, r, now)
}

func AheadCut(s *state.State, r state.Instance, now time.Time) []CutPart {
	return snapshots.AheadCut(s, r, now)
}

func AdmitsCut(s *state.State, lead, node string, stores []state.Instance, parts []CutPart) bool {
	return snapshots.AdmitsCut(s, lead, node, stores, parts)
}

func NextMoment(s *state.State, system string, now time.Time) time.Time {
	return snapshots.NextMoment(s, system, now)
}

func Counterpart(source *state.State, system string, to state.InstanceSpec) state.DataSet {
	return snapshots.Counterpart(source, system, to)
}

func NameAmong(source *state.State, set state.DataSet, snaps []state.Snapshot, service string, generation uint64) string {
	return snapshots.NameAmong(source, set, snaps, service, generation)
}

func CompareInHistory(a, b state.Snapshot) int { return snapshots.CompareInHistory(a, b) }

func HoldingRemotes(s *state.State, component string) []state.Remote {
	return snapshots.HoldingRemotes(s, component)
}

func RemoteLabel(name string) string { return snapshots.RemoteLabel(name) }

func OutlivesItsFiles(s *state.State, node, component string) bool {
	return snapshots.OutlivesItsFiles(s, node, component)
}

func EvictableSnapshots(s *state.State, node string) []state.Snapshot {
	return snapshots.EvictableSnapshots(s, node)
}

func MayEvict(s *state.State, node string, snap state.Snapshot) bool {
	return snapshots.MayEvict(s, node, snap)
}

func OldPackages(s *state.State) (all []OldPackage) { return snapshots.OldPackages(s) }

func MissingFromCut(s *state.State, snap state.Snapshot) []string {
	return snapshots.MissingFromCut(s, snap)
}

func WholeCut(s *state.State, components []string, such func(state.Snapshot) bool) ([]state.Snapshot, bool) {
	return snapshots.WholeCut(s, components, such)
}

func InStepAmong(s *state.State, snaps []state.Snapshot, system string, going Going) map[string]state.Snapshot {
	return snapshots.InStepAmong(s, snaps, system, going)
}

// Aliases for the types of the internal package snapshots that describe what a backup has and lacks.
type (
	RestoreSource = snapshots.RestoreSource
	BackupGap     = snapshots.BackupGap
)

func CompleteSnapshot(s *state.State, component string) (state.Snapshot, bool) {
	return snapshots.CompleteSnapshot(s, component)
}

func UndeployedInBackup(s *state.State, remote string) []string {
	return snapshots.UndeployedInBackup(s, remote)
}

func AwaitFinalSnapshot(s *state.State, remote string) []string {
	return snapshots.AwaitFinalSnapshot(s, remote)
}

func BackupGaps(s *state.State, remote string, now time.Time) []BackupGap {
	return snapshots.BackupGaps(s, remote, now)
}

func CutsForBackup(s *state.State, remote string) map[string]bool {
	return snapshots.CutsForBackup(s, remote)
}

func OutOfStep(s *state.State, chosen map[string]state.Snapshot, snap state.Snapshot) (services []string) {
	return snapshots.OutOfStep(s, chosen, snap)
}

func UsableSnapshots(snaps []state.Snapshot, component string) (usable []state.Snapshot) {
	return snapshots.UsableSnapshots(snaps, component)
}

func Surplus(s *state.State, system string, policyOf func(service string) state.StatePolicy) []string {
	return snapshots.Surplus(s, system, policyOf)
}

func Retention(s *state.State, system, service string) state.StatePolicy {
	return snapshots.Retention(s, system, service)
}

func SnapshotInterval(s *state.State, system, service string) time.Duration {
	return snapshots.SnapshotInterval(s, system, service)
}

func AskedInterval(s *state.State, system, service string) time.Duration {
	return snapshots.AskedInterval(s, system, service)
}

func RestAfter(pause time.Duration) time.Duration { return snapshots.RestAfter(pause) }

func WhyScheduled(s *state.State, r state.Instance, now time.Time) string {
	return snapshots.WhyScheduled(s, r, now)
}

func SecondHolder(s *state.State, system, service string) string {
	return snapshots.SecondHolder(s, system, service)
}

func MayHoldSecondCopies(n state.Node) bool { return snapshots.MayHoldSecondCopies(n) }

func FreeForSecondCopies(s *state.State, node string) (free int64) {
	return snapshots.FreeForSecondCopies(s, node)
}

func NextSnapshot(s *state.State, r state.Instance) (due time.Time, scheduled bool) {
	return snapshots.NextSnapshot(s, r)
}

func SnapshotIsDue(due time.Time, every time.Duration, now time.Time) bool {
	return snapshots.SnapshotIsDue(due, every, now)
}

func GoesOnFrom(s *state.State, snap state.Snapshot, node string) string {
	return snapshots.GoesOnFrom(s, snap, node)
}

func SavesAtShutdown(s *state.State, r state.Instance) bool { return snapshots.SavesAtShutdown(s, r) }
func Verifiable(typ string) bool                            { return snapshots.Verifiable(typ) }

func LastJudged(s *state.State, component string) (state.Snapshot, bool) {
	return snapshots.LastJudged(s, component)
}

func DueVerification(s *state.State, r state.Instance, now time.Time) (state.Snapshot, bool) {
	return snapshots.DueVerification(s, r, now)
}

func SnapshotGroup(s *state.State, r state.Instance) []state.Instance {
	return snapshots.SnapshotGroup(s, r)
}

// Aliases for the types of the internal package drills, which plans test restores of backups.
type (
	ScheduledDrill = drills.ScheduledDrill
	DrillRoom      = drills.DrillRoom
	DrillFaultKind = drills.DrillFaultKind
	DrillFault     = drills.DrillFault
	DrillFindings  = drills.DrillFindings
	DrillOutcome   = drills.DrillOutcome
)

// Aliases for the constants of the internal package drills, which plans test restores of backups.
const (
	DrillDamaged     = drills.DrillDamaged
	DrillHindered    = drills.DrillHindered
	DrillNotStarted  = drills.DrillNotStarted
	DrillNotServing  = drills.DrillNotServing
	DrillNotVerified = drills.DrillNotVerified
)

func DrillSubject(s *state.State, system, service string) (state.InstanceSpec, bool) {
	return drills.DrillSubject(s, system, service)
}

func DrillMembers(s *state.State, subject state.InstanceSpec) (members []state.InstanceSpec, unconfined []string) {
	return drills.DrillMembers(s, subject)
}

func ScheduledDrills(s *state.State, r state.InstanceSpec, now time.Time) (all []ScheduledDrill) {
	return drills.ScheduledDrills(s, r, now)
}

func NextDrill(s *state.State, now time.Time) (next ScheduledDrill, ok bool) {
	return drills.NextDrill(s, now)
}

func AfterDrill(record state.Drills, d state.Drill, amounts state.Amounts) (state.Drills, state.Drill) {
	return drills.AfterDrill(record, d, amounts)
}

func ScopeOfDrill(then *state.State, subject state.InstanceSpec, services []string) DrillScope {
	return DrillScope(drills.ScopeOfDrill(then, subject, services))
}

func (d DrillScope) Own() []state.InstanceSpec           { return drills.DrillScope(d).Own() }
func (d DrillScope) IsOwn(service string) bool           { return drills.DrillScope(d).IsOwn(service) }
func (d DrillScope) Members() (all []state.InstanceSpec) { return drills.DrillScope(d).Members() }
func (d DrillScope) Verifier(store string) string        { return drills.DrillScope(d).Verifier(store) }

func (d DrillScope) Without(reasons map[string]string) DrillScope {
	return DrillScope(drills.DrillScope(d).Without(reasons))
}

func (d DrillScope) OnlyOwn(why string) DrillScope {
	return DrillScope(drills.DrillScope(d).OnlyOwn(why))
}

func (d DrillScope) Within(room DrillRoom) DrillScope {
	return DrillScope(drills.DrillScope(d).Within(room))
}

func (d DrillScope) Prerequisites(service string) (all []string) {
	return drills.DrillScope(d).Prerequisites(service)
}

func JudgeDrill(s *state.State, scope DrillScope, found DrillFindings) DrillOutcome {
	return drills.JudgeDrill(s, drills.DrillScope(scope), found)
}

func AmountsOf(snap state.Snapshot, facts map[string]string) state.Amounts {
	return drills.AmountsOf(snap, facts)
}

func Shrink(d state.Drills) string                  { return drills.Shrink(d) }
func AcceptShrink(d state.Drills) state.Drills      { return drills.AcceptShrink(d) }
func ExemptTables(d state.Drills) (tables []string) { return drills.ExemptTables(d) }

func Exempt(d state.Drills, table string, may bool) (state.Drills, error) {
	return drills.Exempt(d, table, may)
}

// Aliases for the types of the internal package access, which finds the outside resources that a system uses.
type (
	NewUse          = access.NewUse
	MachineAccounts = access.MachineAccounts
	Use             = access.Use
)

// Aliases for the constants of the internal package access, which finds the outside resources that a system uses.
const (
	UseNetwork = access.UseNetwork
	UsePath    = access.UsePath
	UseAccount = access.UseAccount
	UseHost    = access.UseHost
	UsePort    = access.UsePort
	UseSetting = access.UseSetting
)

func MapNodes(old, now *state.State, given map[string]string) (map[string]string, error) {
	return transplant.MapNodes(old, now, given)
}

// Aliases for the types of the internal package diff, which compares a manifest with the deployed system.
type (
	Manifest    = diff.Manifest
	FormerPort  = diff.FormerPort
	Joining     = diff.Joining
	PathFacts   = diff.PathFacts
	PathProblem = diff.PathProblem
	PathUse     = diff.PathUse
	Placement   = diff.Placement
	NodeReason  = diff.NodeReason
	Action      = diff.Action
	Change      = diff.Change
	Draft       = diff.Draft
)

// Aliases for the constants of the internal package diff, which compares a manifest with the deployed system.
const (
	AttrClosesNodePorts = diff.AttrClosesNodePorts
	ActStart            = diff.ActStart
	ActStop             = diff.ActStop
	ActRestart          = diff.ActRestart
	ActMove             = diff.ActMove
	ActRetry            = diff.ActRetry
	ActKeep             = diff.ActKeep
	ActChange           = diff.ActChange
	PartBytes           = diff.PartBytes
)

func OpenOn(s *state.State, r state.InstanceSpec, port string) (nodes []string) {
	return diff.OpenOn(s, r, port)
}

func FormerPorts(s *state.State, node string) (all []FormerPort) { return diff.FormerPorts(s, node) }

func FormerPortAt(s *state.State, node string, number int) (FormerPort, bool) {
	return diff.FormerPortAt(s, node, number)
}

func (p *Plan) Joinings(s *state.State) (all []Joining) { return (*diff.Plan)(p).Joinings(s) }

func (p *Plan) JudgePath(s *state.State, u PathUse, facts map[string]PathFacts, user string) PathProblem {
	return (*diff.Plan)(p).JudgePath(s, u, facts, user)
}

func (p *Plan) ExplainPauses(s *state.State, hasFiles map[string]bool) {
	(*diff.Plan)(p).ExplainPauses(s, hasFiles)
}

func (p Plan) Empty() bool                                { return diff.Plan(p).Empty() }
func Diff(s *state.State, system string, m Manifest) Plan { return Plan(diff.Diff(s, system, m)) }
func (p *Plan) StopsBecause(why func(Change) string)      { (*diff.Plan)(p).StopsBecause(why) }
func (p Plan) Commands(pr Draft) []state.Command          { return diff.Plan(p).Commands(pr) }
func WriteNoun(component string) string                   { return diff.WriteNoun(component) }

func SecretsToRestore(s *state.State, target state.Intent) diff.SecretsOfRollback {
	return diff.SecretsToRestore(s, target)
}

func DescribeWithdrawn(names []string) string { return diff.DescribeWithdrawn(names) }

func Strangers(s *state.State, system string, m Manifest) []string {
	return diff.Strangers(s, system, m)
}
