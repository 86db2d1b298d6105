package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// FilesKind says what a service's files on a node are, and so how they can be deleted.
type FilesKind string

// Kinds of files.
const (
	FilesOfContainer FilesKind = "layer" // what a container has written outside its volumes
	FilesLeftByMove  FilesKind = "moved" // the same, of a container that has moved to another node
	FilesOfData      FilesKind = "data"  // a volume or a database
	FilesOfHostPath  FilesKind = "path"

	FilesOfOldLog              FilesKind = "old-log"  // see reconcile.ServiceLog.IsAbandoned
	FilesOfOldCopy             FilesKind = "old-copy" // of data that has moved to another node
	FilesOfUndeployed          FilesKind = "undeployed"
	FilesOfUndeployedSnapshots FilesKind = "undeployed-snapshots"
	FilesOfOldSnapshots        FilesKind = "old-snapshots" // of a deployed service
	FilesOfStraySnapshots      FilesKind = "stray-snapshots"
)

// isLive reports whether a service or a person may be using such files.
func (k FilesKind) isLive() bool {
	return k == FilesOfContainer || k == FilesOfData || k == FilesOfHostPath
}

// ServiceFiles is the disk space that one kind of files of a service takes.
type ServiceFiles struct {
	System, Service string
	Kind            FilesKind
	Path            string // on the node; empty for logs and snapshots, which only gc may delete
	budget.Amount
}

// FullDisk is a node's report of what uses its full disk.
type FullDisk struct {
	budget.FileSystem
	Files []ServiceFiles
}

// Classified returns d with the kinds of data that no service uses told apart from FilesOfData.
func (d FullDisk) Classified(s *state.State, node string) FullDisk {
	d.Files = slices.Clone(d.Files)
	for i, f := range d.Files {
		instances := s.ServiceInstances(f.System, f.Service)
		mayNeed := func(r state.Instance) bool {
			why, _ := snapshots.Garbage(s, node, f.System, f.Service, r.Container)
			return why == "" || !s.Custody.Has(r.CustodyKey())
		}
		switch {
		case f.Kind != FilesOfData: // gc leaves the files of a host path
		case !slices.ContainsFunc(instances, func(r state.Instance) bool { return !r.Obsolete }):
			d.Files[i].Kind = FilesOfUndeployed
		case !slices.ContainsFunc(instances, mayNeed):
			d.Files[i].Kind = FilesOfOldCopy
		}
	}
	return d
}

// Largest returns the files that are worth naming: the largest, and all others that take a tenth of the disk. The largest alone may be a volume that
// has always been that large. Smaller files are named too if they are not live, and if deleting them is a way out.
func (d FullDisk) Largest() (named []ServiceFiles) {
	all := slices.Clone(d.Files)
	slices.SortStableFunc(all, func(a, b ServiceFiles) int { return cmp.Compare(d.lackingPart(b.Amount), d.lackingPart(a.Amount)) })
	wayOut := d.wayOut(all)
	for i, f := range all {
		if d.IsFilledBy(f.Amount) && (i == 0 || d.IsLargePart(f.Amount) || !f.Kind.isLive()) || slices.Contains(wayOut, f) {
			named = append(named, f)
		}
	}
	return named
}

// maxWayOut limits how many commands status suggests that free enough space only together.
const maxWayOut = 5

// wayOut returns the fewest files that are not live and together free the node's reserve, or nil. On a large disk, no single log is that large.
func (d FullDisk) wayOut(largestFirst []ServiceFiles) (some []ServiceFiles) {
	var freed budget.Amount
	for _, f := range largestFirst {
		if f.Kind.isLive() || len(some) == maxWayOut {
			continue
		}
		if some, freed = append(some, f), freed.Plus(f.Amount); d.IsFilledBy(freed) {
			return some
		}
	}
	return nil
}

// IsLargePart reports whether files take a tenth of the disk.
func (d FullDisk) IsLargePart(files budget.Amount) bool {
	return d.lackingPart(files) >= d.lackingPart(d.Size)/10
}

// lackingPart returns the bytes or the inodes, whichever the disk lacks.
func (d FullDisk) lackingPart(a budget.Amount) int64 {
	if d.LacksInodes() {
		return a.Inodes
	}
	return a.Bytes
}

// checkFullDisk names the services whose files fill a node's disk, and returns the hint for the node's own problem. Every user may read that problem,
// so it names no service.
func (e *problemChecker) checkFullDisk(n state.Node) (hint string) {
	d := e.seen.FullDisks[n.ID].Classified(e.s, n.ID)
	hint = "isonomia df " + n.Name
	for _, f := range d.Largest() {
		if _, examined := e.seen.Systems[f.System]; !examined {
			hint = "isonomia status --all"
			continue
		}
		amount := fmt.Sprintf("%s of the %s", formatDiskSize(f.Bytes), formatDiskSize(d.Size.Bytes))
		if d.LacksInodes() {
			amount = fmt.Sprintf("%d of the %d inodes", f.Inodes, d.Size.Inodes)
		}
		what, remedy, command := e.describeFiles(n.ID, f)
		e.addProblem(Problem{Code: ServiceFillsDisk, System: f.System, Service: f.Service, Node: n.Name, Subject: string(f.Kind), Hint: command, isLastResort: f.Kind.isLive(),
			Message: fmt.Sprintf("the disk of %s is full, and %s %s: %s", n.Name, what, amount, remedy)})
	}
	return hint
}

// describeFiles says what the files on a node are, how to free their space and what is lost by that.
func (e *problemChecker) describeFiles(node string, f ServiceFiles) (what, remedy, command string) {
	gc := func(flags string) string {
		if flags == "" && snapshots.HasUndeployedData(e.s, f.System, f.Service) { // with the service's name, gc would delete that data too
			return "isonomia gc"
		}
		return "isonomia gc " + flags + "--service " + f.Service
	}
	byHand := "delete what you do not need from " + PlainText(f.Path, maxAlertTextBytes)
	switch f.Kind {
	case FilesOfOldLog:
		return "the old log of " + f.Service + " takes", "nothing writes to it any more, so delete it if you no longer need to read it", gc("")
	case FilesOfOldCopy:
		return "an old copy of the data of " + f.Service + " takes", "the current data is on another node, so delete this copy; what only it has is saved first", gc("")
	case FilesLeftByMove:
		return "the files that " + f.Service + " left there when it moved take", "delete those files, which are in no snapshot", gc("")
	case FilesOfOldSnapshots:
		return "the older snapshots of " + f.Service + " take", "delete them on all nodes, after which you cannot restore them; the current data and the newest snapshot stay", gc("--keep 1 ")
	case FilesOfStraySnapshots:
		return "the stray snapshots of " + f.Service + " take", "delete them, which loses any writes that only they have; the current data stays", gc("--strays ")
	case FilesOfUndeployedSnapshots:
		return "the snapshots of " + f.Service + " take", "it is not deployed, so delete them, after which only a backup can bring its data back", gc("--keep 0 ")
	case FilesOfUndeployed:
		return "the files of " + f.Service + " take", "it is not deployed, so delete it with its snapshots, after which only a backup can bring it back, or " + byHand, gc("--keep 0 ")
	case FilesOfContainer:
		command = "isonomia deploy --force-recreate"
		if query.RunsComposeProject(e.s, f.System) {
			command = "isonomia up --force-recreate " + f.Service
		}
		return "the files that " + f.Service + " has written outside its volumes take", "recreate the container, which deletes those files", command
	}
	return "the files of " + f.Service + " take", "enlarge the disk, or " + byHand, e.shellCommand(node, f)
}

// shellCommand returns the command that opens a shell in which the files can be deleted. A program that exits when its writes fail leaves no
// container to enter, or only for moments, so a new container is suggested then.
func (e *problemChecker) shellCommand(node string, f ServiceFiles) string {
	users := e.containersThatWrite(node, f)
	for _, r := range users {
		if seen := e.seen.Instances[r.Key]; r.Phase == state.Active && seen.Running && seen.Trouble == "" {
			return "isonomia exec " + e.nameToEnter(r) + " sh"
		}
	}
	i := slices.IndexFunc(users, func(r state.Instance) bool { return plan.TakesOneOff(e.s, r) })
	switch {
	case i < 0:
		return "isonomia df"
	case query.RunsComposeProject(e.s, f.System): // its dependencies may not start on the full disk
		return "isonomia run --no-deps --entrypoint sh " + e.nameToEnter(users[i])
	}
	return "isonomia run --entrypoint sh " + e.nameToEnter(users[i])
}

func (e *problemChecker) containersThatWrite(node string, f ServiceFiles) (all []state.Instance) {
	mountsReadOnly := func(r state.Instance) bool {
		binds := slices.DeleteFunc(slices.Clone(r.Spec.Launch.Binds.List()), func(b state.Bind) bool { return b.Shared != f.Service })
		return len(binds) > 0 && !slices.ContainsFunc(binds, func(b state.Bind) bool { return !b.ReadOnly })
	}
	for _, owner := range e.s.ServiceInstances(f.System, f.Service) {
		for _, key := range append(e.s.UsersOf(owner.InstanceSpec), owner.Key) {
			if r := e.s.Instances.At(key); !owner.Obsolete && r.Node == node && r.Spec.Launch.Container.Enabled && !mountsReadOnly(r) {
				all = append(all, r)
			}
		}
	}
	return all
}

// nameToEnter names the node too if the service also runs on others, which have other files.
func (e *problemChecker) nameToEnter(r state.Instance) string {
	if slices.ContainsFunc(e.s.ServiceInstances(r.System, r.Service), func(other state.Instance) bool { return other.Node != r.Node }) {
		return r.Service + "@" + e.s.NodeName(r.Node)
	}
	return r.Service
}
