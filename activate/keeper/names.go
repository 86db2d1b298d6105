package keeper

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/net/hosts"
)

// The keeper gives each program the hosts file of its system, and keeps that file up to date. See activate/net/hosts/DESIGN.md.

func (k *keeper) needsHostsFile(spec Spec) bool {
	return k.views && spec.Names != "" && spec.User != nil
}

// withHostsFile extends a program's mount setup with the hosts file of service names. If that fails, the program runs anyway: it may need none.
func (k *keeper) withHostsFile(in *instance, view func() (leave func(), err error)) func() (leave func(), err error) {
	if !k.needsHostsFile(in.spec) {
		return view
	}
	complain := func(err error) {
		if err != nil {
			in.out.say("cannot update %s, so the names of other services may not resolve: %v", hosts.Path, err)
		}
	}
	give, err := k.prepareHostsFile(in.spec)
	complain(err)
	return func() (func(), error) {
		leave, err := view()
		if err == nil {
			in.spec.Namespace = confine.CurrentNamespace()
			complain(give())
		}
		return leave, err
	}
}

// prepareHostsFile returns a function that installs a program's hosts file, and that must be called inside the program's mount namespace.
func (k *keeper) prepareHostsFile(spec Spec) (give func() error, err error) {
	if spec.Root == nil {
		links, err := k.hosts.Links(spec.Names)
		return func() error { return mountSymlinks(spec, links) }, err
	}
	text := k.hostsFileText(spec.specForHostsFile())
	give = func() error { return confine.Edit(hosts.Path, func(string) string { return text }) }
	return give, os.WriteFile(lastHostsFilePath(spec), []byte(text), 0o600)
}

// lastHostsFilePath is the path of a copy of the hosts file that an image last got. Any difference from it is the program's own edit.
func lastHostsFilePath(spec Spec) string { return filepath.Join(spec.Root.Work, "hosts") }

func mountSymlinks(spec Spec, links map[string]string) (err error) {
	for at, link := range links {
		err = errors.Join(err, confine.MountLink(link, at, confine.User{UID: spec.User.UID, GID: spec.User.GID}))
	}
	return err
}

// keepHostsFilesUpdated updates the hosts files of running services whenever the names change, until ctx ends.
func (k *keeper) keepHostsFilesUpdated(ctx context.Context) {
	if !k.views {
		return
	}
	wasOK := true
	k.hosts.Follow(ctx, func(machineChanged bool) bool {
		ok := true
		for _, s := range k.list("") {
			in, err := k.find(s.ID) // find waits for a launch in progress, which may have read the old names
			if err != nil || s.State == Exited || !k.needsHostsFile(in.spec) {
				continue
			}
			if err := k.updateHostsFile(in, machineChanged); err != nil {
				if ok = false; wasOK {
					k.log.Warn("cannot update the names of services in an instance's hosts file", "id", s.ID, "error", err)
				}
			}
		}
		wasOK = ok
		return ok
	})
}

func (k *keeper) updateHostsFile(in *instance, machineChanged bool) error {
	spec := in.spec
	if spec.Root == nil {
		links, err := k.hosts.Links(spec.Names)
		if machineChanged {
			err = errors.Join(err, spec.Namespace.Run(in.listPIDs(), func() error { return mountSymlinks(spec, links) }))
		}
		return err
	}
	base, _ := os.ReadFile(lastHostsFilePath(spec)) // if the copy is missing, the merge only adds lines
	next := k.hostsFileText(spec.specForHostsFile())
	if next == string(base) {
		return nil
	}
	merge := func(edited string) string { return hosts.Merge(string(base), edited, next) }
	if err := spec.Namespace.Run(in.listPIDs(), func() error { return confine.Edit(hosts.Path, merge) }); err != nil {
		return err
	}
	return os.WriteFile(lastHostsFilePath(spec), []byte(next), 0o600)
}

// listPIDs returns the main process, and the others if a control group lists them.
func (in *instance) listPIDs() []int {
	if in.group != nil && in.group.HoldsFamily() {
		return in.group.PIDs()
	}
	return []int{in.main()}
}
