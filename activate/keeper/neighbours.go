package keeper

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate/confine"
	"github.com/isonomia-mesh/isonomia/activate/net/gateway"
	"github.com/isonomia-mesh/isonomia/activate/oci"
)

// A neighbour is a container that runs in the user and network namespaces of another container, the owner. It stops when the owner stops.

// joinedNetwork links a container that shares another's network (a neighbour) to that network's owner.
type joinedNetwork struct {
	owner   *instance
	gateway *gateway.Gateway
}

// joinNetworkOwnerNamespaces returns the user ids and namespaces for a container that shares the network of another container.
func (k *keeper) joinNetworkOwnerNamespaces(in *instance) (config oci.Config, spaces oci.Namespaces, err error) {
	owner := k.findNetworkOwner(in.spec)
	if owner == nil || !k.attachToNetworkOwner(in, owner) {
		return config, spaces, fmt.Errorf("the service uses the network of %s, which is not running on this node", in.spec.Launch.Container.NetworkOf)
	}
	in.spec.OwnerStart, in.spec.OwnerUID = owner.spec.ID, owner.spec.User.UID
	in.spec.Addresses = owner.spec.Addresses
	if in.spec.IDBase, err = k.ranges.Take(in.spec.OwnerUID, owner.spec.IDBase); err != nil {
		return config, spaces, err
	}
	config, shared := in.spec.containerConfig(), owner.spec.containerConfig()
	config.User = &confine.User{UID: config.UIDs.Main, GID: config.GIDs.Main}
	config.UIDs, config.GIDs = shared.UIDs, shared.GIDs
	network, err := in.joined.gateway.Namespace()
	if err != nil {
		return config, spaces, err
	}
	spaces, err = config.JoinNamespaces(network, confine.User{UID: in.spec.User.UID, GID: in.spec.User.GID}, k.children.namespaces)
	return config, spaces, err
}

// findNetworkOwner returns the running container whose network s asks to share, or nil. Two versions of that container never run at once.
func (k *keeper) findNetworkOwner(s Spec) *instance {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, in := range k.instances {
		o := in.spec
		if o.System == s.System && o.Service == s.Launch.Container.NetworkOf && o.Container != nil && !o.isOneOff() && in.isRunning() {
			return in
		}
	}
	return nil
}

// attachToNetworkOwner registers a container with the gateway whose network it shares, and reports whether that gateway still exists.
func (k *keeper) attachToNetworkOwner(in, owner *instance) bool {
	g := k.gateways.Of(owner.spec.ID)
	if g == nil {
		return false
	}
	in.joined = &joinedNetwork{owner, g}
	g.AddNeighbour(in.spec.Instance, func() bool { return owner.isRunning() && !isExiting(owner.pid) })
	k.addresses.AddContainer(in.spec.ID, g, in.spec.Own)
	return true
}

// reattachToNetworkOwner reconnects a container to the owner of its network after an in-place upgrade of the keeper.
func (k *keeper) reattachToNetworkOwner(in *instance) {
	if owner := (behind{k}).find(in.spec.OwnerStart); owner != nil {
		k.attachToNetworkOwner(in, owner)
	}
}

// stopWithNetworkOwner stops a container as soon as the one whose network it shares begins to exit. The agent restarts it in the new network.
func (k *keeper) stopWithNetworkOwner(in *instance) {
	w := k.watch(in.spec.OwnerStart)
	defer k.unwatch(w)
	for {
		select {
		case <-in.gone:
			return
		case <-w.wake:
		}
		if slices.ContainsFunc(k.news(w), func(s Status) bool { return s.State != Running }) {
			in.out.say("stopping, because this service uses the network of %s, which is ending", in.spec.Launch.Container.NetworkOf)
			in.stop(in.spec.Grace)
			return
		}
	}
}

// copyNetworkOwnerResolvConf copies resolv.conf from the network's owner, so that DNS queries also use the owner's VPN tunnel.
func (in *instance) copyNetworkOwnerResolvConf() error {
	const file = "/etc/resolv.conf"
	if in.joined == nil {
		return nil
	}
	var text string
	owner := in.joined.owner
	err := owner.spec.Namespace.Run([]int{owner.pid}, func() (err error) {
		text, err = confine.ReadDirectly(file)
		return err
	})
	if err == nil && text != "" {
		err = in.spec.Namespace.Run([]int{in.pid}, func() error { return confine.Edit(file, func(string) string { return text }) })
	}
	if err != nil {
		return fmt.Errorf("copy %s from %s: %w", file, owner.spec.Service, err)
	}
	return nil
}

func (in *instance) isRunning() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.state == Running
}

// isExiting reports whether all threads of a process have begun to exit. That is so before the kernel closes their files, which
// removes a tunnel, and well before the keeper can reap the process.
func isExiting(pid int) bool {
	const flagsField, exitingFlag = 6, 0x4 // the index of the flags after the command's name in proc_pid_stat(5), and the flag PF_EXITING
	exits := func(thread string) bool {
		stat, _ := os.ReadFile(procPath(pid, "task/"+thread+"/stat")) // empty if the thread is gone
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		if len(fields) <= flagsField {
			return true
		}
		flags, err := strconv.ParseUint(string(fields[flagsField]), 10, 64)
		return err != nil || flags&exitingFlag != 0
	}
	if !exits(strconv.Itoa(pid)) {
		return false
	}
	threads, _ := os.ReadDir(procPath(pid, "task"))
	return !slices.ContainsFunc(threads, func(thread os.DirEntry) bool { return !exits(thread.Name()) })
}
