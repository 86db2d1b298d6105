package model

import (
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/suggest"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Aliases for the types that release 1ccab31 exported from this package.
//
// Deprecated: Use the types that they refer to.
type (
	AntiAffinity  = config.AntiAffinity
	Build         = config.Build
	Constraint    = config.Constraint
	DepScope      = config.DepScope
	Diagnostic    = config.Diagnostic
	Diagnostics   = config.Diagnostics
	Distribution  = config.Distribution
	Health        = config.Health
	IDRanges      = config.IDRanges
	Known         = config.Known
	Model         = config.Model
	NodeDecl      = config.NodeDecl
	Port          = config.Port
	Range         = config.Range
	Scope         = config.Scope
	Service       = config.Service
	Severity      = config.Severity
	IDRange       = ids.Range
	Action        = plan.Action
	Change        = plan.Change
	Compose       = plan.Compose
	Draft         = plan.Draft
	Manifest      = plan.Manifest
	NodeInfo      = plan.NodeInfo
	NodeReason    = plan.NodeReason
	Placement     = plan.Placement
	Plan          = plan.Plan
	Provenance    = plan.Provenance
	Value         = plan.Value
	Failure       = reconcile.Failure
	Flap          = reconcile.Flap
	Memory        = reconcile.Memory
	Own           = reconcile.Own
	Process       = reconcile.Process
	Step          = reconcile.Step
	StepKind      = reconcile.StepKind
	View          = reconcile.View
	Abort         = state.Abort
	Admit         = state.Admit
	Begin         = state.Begin
	BuildRecord   = state.BuildRecord
	Claim         = state.Claim
	Claims        = state.Claims
	Cluster       = state.Cluster
	Code          = state.Code
	Command       = state.Command
	Commit        = state.Commit
	CreateToken   = state.CreateToken
	Custody       = state.Custody
	DrainNode     = state.DrainNode
	DropSnapshots = state.DropSnapshots
	Fault         = state.Fault
	Fence         = state.Fence
	Finish        = state.Finish
	Generation    = state.Generation
	GiveUpState   = state.GiveUpState
	HealthSpec    = state.HealthSpec
	HeldSnapshot  = state.HeldSnapshot
	HoldSnapshots = state.HoldSnapshots
	Init          = state.Init
	Row           = state.Instance
	RowSpec       = state.InstanceSpec
	Intent        = state.Intent
	Leave         = state.Leave
	MarkDown      = state.MarkDown
	MarkUp        = state.MarkUp
	Node          = state.Node
	Order         = state.Order
	Outcome       = state.Outcome
	Part          = state.Part
	Pending       = state.Pending
	Phase         = state.Phase
	PortAssign    = state.PortAssign
	Proposal      = state.Proposal
	RecordBuild   = state.RecordBuild
	Rejoin        = state.Rejoin
	RemoveNode    = state.RemoveNode
	Removed       = state.Removed
	Report        = state.Report
	Reports       = state.Reports
	Reservation   = state.Reservation
	Result        = state.Result
	ResultError   = state.ResultError
	Retry         = state.Retry
	Return        = state.Return
	RevokeToken   = state.RevokeToken
	Run           = state.Run
	SealCA        = state.SealCA
	Snapshot      = state.Snapshot
	Source        = state.Source
	Spec          = state.Spec
	State         = state.State
	StatePolicy   = state.StatePolicy
	System        = state.System
	Table[V any]  = state.Table[V]
	TakeOver      = state.TakeOver
	TakeSnapshot  = state.TakeSnapshot
	Token         = state.Token
	UpdateNode    = state.UpdateNode
	Verdict       = state.Verdict
)

// Aliases for the constants that release 1ccab31 exported from this package.
//
// Deprecated: Use the constants that they refer to.
const (
	InventorySuffix = config.InventorySuffix
	MaxServices     = config.MaxServices
	MaxSourceBytes  = config.MaxSourceBytes
	NameHint        = config.NameHint
	OpAtLeast       = config.OpAtLeast
	OpAtMost        = config.OpAtMost
	OpContains      = config.OpContains
	OpEqual         = config.OpEqual
	OpIn            = config.OpIn
	OpLess          = config.OpLess
	OpMore          = config.OpMore
	OpNotEqual      = config.OpNotEqual
	OpNotSet        = config.OpNotSet
	OpSet           = config.OpSet
	SeverityError   = config.SeverityError
	SeverityWarning = config.SeverityWarning
	StickyAll       = config.StickyAll
	StickyNone      = config.StickyNone
	StickyStateful  = config.StickyStateful
	ActMove         = plan.ActMove
	ActRestart      = plan.ActRestart
	ActRetry        = plan.ActRetry
	ActStart        = plan.ActStart
	ActStop         = plan.ActStop
	DefaultTakeOver = plan.DefaultTakeOver
	FromGenerator   = plan.FromGenerator
	FromModel       = plan.FromModel
	FromNode        = plan.FromNode
	PartBytes       = plan.PartBytes
	DownAfter       = reconcile.DownAfter
	FenceAfter      = reconcile.FenceAfter
	FetchAttempts   = reconcile.FetchAttempts
	FlapMemory      = reconcile.FlapMemory
	LeaseEvery      = reconcile.LeaseEvery
	LeaseKill       = reconcile.LeaseKill
	LeaseTTL        = reconcile.LeaseTTL
	LeaseTerm       = reconcile.LeaseTerm
	SickPatience    = reconcile.SickPatience
	StartAttempts   = reconcile.StartAttempts
	SteadyAfter     = reconcile.SteadyAfter
	StepFetch       = reconcile.StepFetch
	StepGiveUp      = reconcile.StepGiveUp
	StepKill        = reconcile.StepKill
	StepPrepare     = reconcile.StepPrepare
	StepRepair      = reconcile.StepRepair
	StepRestore     = reconcile.StepRestore
	StepSave        = reconcile.StepSave
	StepStart       = reconcile.StepStart
	StepStop        = reconcile.StepStop
	UpBelow         = reconcile.UpBelow
	Aborted         = state.Aborted
	Active          = state.Active
	AttrArch        = state.AttrArch
	AttrCores       = state.AttrCores
	AttrDisk        = state.AttrDisk
	AttrDiskFree    = state.AttrDiskFree
	AttrMemory      = state.AttrMemory
	AttrModules     = state.AttrModules
	AttrOS          = state.AttrOS
	AttrZone        = state.AttrZone
	DataAttribute   = state.DataAttribute
	DefaultKeep     = state.DefaultKeep
	ErrConflict     = state.ErrConflict
	ErrEpoch        = state.ErrEpoch
	ErrExpired      = state.ErrExpired
	ErrGate         = state.ErrGate
	ErrInitialised  = state.ErrInitialised
	ErrInvalid      = state.ErrInvalid
	ErrLimit        = state.ErrLimit
	ErrPhase        = state.ErrPhase
	ErrRemoved      = state.ErrRemoved
	ErrRevoked      = state.ErrRevoked
	ErrSecret       = state.ErrSecret
	ErrStale        = state.ErrStale
	ErrUnknown      = state.ErrUnknown
	ErrUsed         = state.ErrUsed
	Failed          = state.Failed
	KindAdapt       = state.KindAdapt
	KindAuto        = state.KindAuto
	KindDeploy      = state.KindDeploy
	KindRollback    = state.KindRollback
	KindUndeploy    = state.KindUndeploy
	Lost            = state.Lost
	MaxBuilds       = state.MaxBuilds
	MaxGenerations  = state.MaxGenerations
	MaxIntents      = state.MaxIntents
	MaxNameLength   = state.MaxNameLength
	MaxNodes        = state.MaxNodes
	MaxOutput       = state.MaxOutput
	MaxPending      = state.MaxPending
	MaxProposals    = state.MaxProposals
	MaxSick         = state.MaxSick
	MaxSnapshots    = state.MaxSnapshots
	MaxStrays       = state.MaxStrays
	MaxTokens       = state.MaxTokens
	MovesAtOnce     = state.MovesAtOnce
	MovesPerNode    = state.MovesPerNode
	OK              = state.OK
	Planned         = state.Planned
	PortFixed       = state.PortFixed
	PortPrivate     = state.PortPrivate
	PortShared      = state.PortShared
	Prepared        = state.Prepared
	Restored        = state.Restored
	Restoring       = state.Restoring
	RolledBack      = state.RolledBack
	Running         = state.Running
	Saved           = state.Saved
	Saving          = state.Saving
	Settled         = state.Settled
	Starting        = state.Starting
	StateVersion    = state.StateVersion
	Stopped         = state.Stopped
	Stopping        = state.Stopping
	Stuck           = state.Stuck
	Superseded      = state.Superseded
	TypeProcess     = types.Process
)

// Aliases for the functions and variables that release 1ccab31 exported from this package.
//
// Deprecated: Use the names that they refer to.
var (
	DefaultIDs      = config.DefaultIDs
	EvalString      = config.EvalString
	EvalStringMap   = config.EvalStringMap
	EvalStrings     = config.EvalStrings
	Parse           = config.Parse
	Suggestion      = config.Suggestion
	Adaptation      = plan.Adaptation
	ChooseReturns   = plan.ChooseReturns
	ComposeRollback = plan.ComposeRollback
	Diff            = plan.Diff
	Garbage         = plan.Garbage
	GoesOnFrom      = plan.GoesOnFrom
	Infrastructure  = plan.Infrastructure
	ReturnTo        = plan.ReturnTo
	TakeOverOf      = plan.TakeOverOf
	WantedHolders   = plan.WantedHolders
	WithNodes       = plan.WithNodes
	WithTakeOvers   = plan.WithTakeOvers
	ParseAmount     = quantity.Parse
	Backoff         = reconcile.Backoff
	CanLease        = reconcile.CanLease
	Decide          = reconcile.Decide
	NeedsLease      = reconcile.NeedsLease
	Next            = reconcile.Next
	Offline         = reconcile.Offline
	PackageStep     = reconcile.PackageStep
	AfterActive     = state.AfterActive
	AfterSaved      = state.AfterSaved
	CanRestore      = state.CanRestore
	CanSave         = state.CanSave
	CanSettle       = state.CanSettle
	CanStart        = state.CanStart
	CanStop         = state.CanStop
	CustodyKey      = state.CustodyKey
	Expired         = state.Expired
	FactNames       = state.FactNames
	HeldByOther     = state.HeldByOther
	RowKey          = state.InstanceKey
	KnownServices   = state.KnownServices
	MayLeave        = state.MayLeave
	MoveWaits       = state.MoveWaits
	MustMove        = state.MustMove
	MustSave        = state.MustSave
	NumberKey       = state.NumberKey
	Returned        = state.Returned
	Saver           = state.Saver
	ServiceKey      = state.ServiceKey
	SnapshotKey     = state.SnapshotKey
	SplitCustodyKey = state.SplitCustodyKey
	SystemKey       = state.SystemKey
	TakenOver       = state.TakenOver
	ValidSystem     = state.ValidSystem
	WasTakenOver    = state.WasTakenOver
	WayOut          = suggest.WayOut
	Modules         = types.Names
	StatePath       = types.StatePath
)

// ModuleSettings returns the settings of a type.
//
// Deprecated: Use types.Type.SettingNames.
func ModuleSettings(typ string) []string { return types.Of(typ).SettingNames() }

// CopiesLive reports whether the data of a service type can be copied while the service runs.
//
// Deprecated: Use types.Type.Live.
func CopiesLive(typ string) bool { return types.Of(typ).Live }

// LocalOutput reports whether an output is valid on one node only.
//
// Deprecated: Use types.Output.Local.
func LocalOutput(typ, name string) bool {
	o, _ := types.Of(typ).Output(name)
	return o.Local
}

// StateInDirectory reports whether a service type keeps all its data in its state directory.
//
// Deprecated: Use types.Type.StateDir.
func StateInDirectory(typ string) bool { return types.Of(typ).StateDir }
