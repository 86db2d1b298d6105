package randomops

import (
	"fmt"
	"slices"
)

// FileSystem is the type of the nodes' disks.
type FileSystem string

// File systems.
const (
	Ext4 FileSystem = "ext4"
	XFS  FileSystem = "xfs"
)

// Junk is the name of the directory in which a container fills the disk. It goes on trying until that directory is deleted, or the container stops.
const Junk = "junk"

// Fill says how a container fills the disk of its node.
type Fill struct {
	Service Service
	Data    Data // empty for the container's own files
	Inodes  bool // it runs out of inodes, and not of bytes
}

// Dir returns the path of the junk in the container.
func (f Fill) Dir() string {
	if f.Data == "" {
		return "/" + Junk
	}
	return fmt.Sprintf("/mnt/%s/%s", f.Data, Junk)
}

// Script returns the shell script that fills the disk. It allocates most bytes without writing them, and then takes all that becomes free.
func (f Fill) Script() string {
	take := `for size in 64M 8M 1M; do while [ -e on ] && busybox fallocate -l $size $n; do n=$((n+1)); done; done; cat /dev/zero >> log`
	if f.Inodes {
		take = `while [ -e on ] && true > $n; do n=$((n+1)); done`
	}
	return fmt.Sprintf(`busybox mkdir %s && cd %[1]s && touch on log || exit; n=0; exec 2> /dev/null; while [ -e on ]; do %s; sleep 0.05; done`, f.Dir(), take)
}

// CleanUp returns the shell script that deletes the junk.
func (f Fill) CleanUp() string {
	return fmt.Sprintf(`busybox rm -f %s/on; until busybox rm -rf %[1]s; do sleep 0.1; done`, f.Dir())
}

// MustSucceed reports whether a command must work as the first on the full disk, because it frees space or stops the filling.
func (f Fill) MustSucceed(c Command) bool {
	return slices.Contains([]Verb{Down, DownVolumes, Stop, GC}, c.Verb) || c.Recreate && f.Data == ""
}

// fillDisk adds a step in which a container fills its disk, and the owner tries up to two commands before looking at status. The whole project runs.
func (o *owner) fillDisk() {
	f := &Fill{Service: pick(o, Services...), Inodes: o.oneIn(2)}
	if o.oneIn(3) {
		holdsJunk := func(d DataSet) bool {
			return d.Service == f.Service && d.target == "" && d.within == "" && d.Name != Disk
		}
		f.Data = pick(o, slices.DeleteFunc(o.site.dataSets(), func(d DataSet) bool { return !holdsJunk(d) })...).Name
	}
	verbs := []Verb{Up, Down, DownVolumes, Restart, Stop, Snapshot, Backup, Restore, RestoreFromBackup, Reboot}
	if o.site.Nodes > 1 {
		verbs = append(verbs, Drain)
	}
	var commands []Command
	switch first := o.IntN(8); first {
	case 0:
	case 1, 2:
		commands = append(commands, Command{Verb: Up, File: o.file, Recreate: true})
	case 3:
		commands = append(commands, o.command(pick(o, GC, Rollback)))
	default:
		commands = append(commands, o.command(pick(o, verbs...)))
	}
	if o.oneIn(2) {
		commands = append(commands, o.command(pick(o, verbs...)))
	}
	o.add(commands...)
	o.steps[len(o.steps)-1].Fill = f
	o.add(Command{Verb: Up, File: o.site.wholeProject(o.nextVersion())})
}
