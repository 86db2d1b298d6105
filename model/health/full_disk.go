package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/query"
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
)

// ServiceFiles is the disk space that one kind of files of a service takes.
type ServiceFiles struct {
	System, Service string
	Kind            FilesKind
	Path            string // on the node
	budget.Amount
}

// FullDisk is a node's report of what uses its full disk.
type FullDisk struct {
	budget.FileSystem
	Files []ServiceFiles
}

// Largest returns the files that are worth naming: the largest, and all others that take a tenth of the disk. The largest alone may be a volume that
// has always been that large.
func (d FullDisk) Largest() []ServiceFiles {
	all := slices.DeleteFunc(slices.Clone(d.Files), func(f ServiceFiles) bool { return !d.IsFilledBy(f.Amount) })
	slices.SortStableFunc(all, func(a, b ServiceFiles) int { return cmp.Compare(d.lackingPart(b.Amount), d.lackingPart(a.Amount)) })
	for i, f := range all {
		if i > 0 && !d.IsLargePart(f.Amount) {
			return all[:i]
		}
	}
	return all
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
	d := e.seen.FullDisks[n.ID]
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
		what, remedy, command := e.describeFiles(f)
		e.addProblem(Problem{Code: ServiceFillsDisk, System: f.System, Service: f.Service, Node: n.Name, Subject: string(f.Kind), Hint: command,
			Message: fmt.Sprintf("the disk of %s is full, and %s %s: %s", n.Name, what, amount, remedy)})
	}
	return hint
}

func (e *problemChecker) describeFiles(f ServiceFiles) (what, remedy, command string) {
	instances := slices.DeleteFunc(slices.Clone(e.s.ServiceInstances(f.System, f.Service)), func(r state.Instance) bool { return r.Obsolete })
	switch {
	case f.Kind == FilesLeftByMove:
		return "the files that " + f.Service + " left there when it moved take", "delete those files", "isonomia gc --service " + f.Service
	case f.Kind == FilesOfContainer:
		command = "isonomia deploy --force-recreate"
		if deployed, _ := query.LastModel(e.s, f.System); query.IsComposeProject(deployed.Source) {
			command = "isonomia up --force-recreate " + f.Service
		}
		return "the files that " + f.Service + " has written outside its volumes take", "recreate the container, which deletes those files", command
	case len(instances) == 0 && f.Kind != FilesOfHostPath: // gc leaves the files of a host path
		return "the files of " + f.Service + " take", "it is not deployed, so delete it with its snapshots, or delete what you do not need from " + PlainText(f.Path, maxAlertTextBytes), "isonomia gc --keep 0 --service " + f.Service
	}
	what, remedy = "the files of "+f.Service+" take", "enlarge the disk, or delete what you do not need from "+PlainText(f.Path, maxAlertTextBytes)
	for _, r := range instances {
		for _, key := range append(e.s.UsersOf(r.InstanceSpec), r.Key) {
			if user := e.s.Instances.At(key); user.Phase == state.Active && e.seen.Instances[key].Running && user.Spec.Launch.Container.Enabled {
				return what, remedy, "isonomia exec " + user.Service + " sh"
			}
		}
	}
	return what, remedy, "isonomia df"
}
