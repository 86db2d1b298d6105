package keeper

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/internal/net/hosts"
)

// The keeper gives each start the hosts file of its system, and keeps that up to date: see internal/net/hosts/DESIGN.md.

func (k *keeper) givesNames(spec Spec) bool { return k.views && spec.Names != "" && spec.User != nil }

// withNames adds the names to a start's view. A start that cannot get them runs without: it may need none.
func (k *keeper) withNames(in *instance, view func() (leave func(), err error)) func() (leave func(), err error) {
	if !k.givesNames(in.spec) {
		return view
	}
	complain := func(err error) {
		if err != nil {
			in.out.say("cannot update %s, so the names of other services may not resolve: %v", hosts.Path, err)
		}
	}
	give, err := k.firstNames(in.spec)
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

// firstNames returns what gives a start its names from inside its view.
func (k *keeper) firstNames(spec Spec) (give func() error, err error) {
	if spec.Root == nil {
		links, err := k.hosts.Links(spec.Names)
		return func() error { return mountLinks(spec, links) }, err
	}
	text := k.hostsOf(spec.forNames())
	give = func() error { return confine.Edit(hosts.Path, func(string) string { return text }) }
	return give, os.WriteFile(givenHosts(spec), []byte(text), 0o600)
}

// givenHosts is the path of the text that an image was given last. What differs from it is the program's work.
func givenHosts(spec Spec) string { return filepath.Join(spec.Root.Work, "hosts") }

func mountLinks(spec Spec, links map[string]string) (err error) {
	for at, link := range links {
		err = errors.Join(err, confine.MountLink(link, at, confine.User{UID: spec.User.UID, GID: spec.User.GID}))
	}
	return err
}

// followNames passes changes on to the running starts, until ctx ends.
func (k *keeper) followNames(ctx context.Context) {
	if !k.views {
		return
	}
	wasOK := true
	k.hosts.Follow(ctx, func(machineChanged bool) bool {
		ok := true
		for _, s := range k.list("") {
			in, err := k.find(s.ID) // waits for a launch, which may have read the old names
			if err != nil || s.State == Exited || !k.givesNames(in.spec) {
				continue
			}
			if err := k.updateNames(in, machineChanged); err != nil {
				if ok = false; wasOK {
					k.log.Warn("cannot update the names of services in an instance's hosts file", "id", s.ID, "error", err)
				}
			}
		}
		wasOK = ok
		return ok
	})
}

func (k *keeper) updateNames(in *instance, machineChanged bool) error {
	spec := in.spec
	if spec.Root == nil {
		links, err := k.hosts.Links(spec.Names)
		if machineChanged {
			err = errors.Join(err, spec.Namespace.Run(in.processes(), func() error { return mountLinks(spec, links) }))
		}
		return err
	}
	base, _ := os.ReadFile(givenHosts(spec)) // without it, lines are only added
	next := k.hostsOf(spec.forNames())
	if next == string(base) {
		return nil
	}
	merge := func(edited string) string { return hosts.Merge(string(base), edited, next) }
	if err := spec.Namespace.Run(in.processes(), func() error { return confine.Edit(hosts.Path, merge) }); err != nil {
		return err
	}
	return os.WriteFile(givenHosts(spec), []byte(next), 0o600)
}

// processes returns the main process, and the others if a control group lists them.
func (in *instance) processes() []int {
	if in.group != nil && in.group.HoldsFamily() {
		return in.group.PIDs()
	}
	return []int{in.main()}
}
